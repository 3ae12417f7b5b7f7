//! ipvlan networks, and macvlan networks on a VLAN or without a parent, on a kernel that has these devices.
//!
//! The test runs in a virtual machine: see `guest`.

use netdriver::{IpvlanMode, LocalDriver, MacvlanMode};

use crate::lab::*;
use crate::local_lab::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ipvlan, VLAN and dummy devices"]
async fn ipvlan_vlan_and_dummy_devices_carry_packets_and_leave_nothing() {
    let (hosts, switch) = hosts(1).await;
    let (host, before) = (&hosts[0], hosts[0].traces());
    for line in [
        "link add link sw name sw.10 up type vlan id 10",
        "addr add 10.1.0.1/16 dev sw",
        "addr add 10.2.0.1/16 dev sw.10",
    ] {
        ip(&format!("-n {} {line}", switch.netns));
    }
    let macvlan =
        |parent: &str| LocalDriver::Macvlan { parent: parent.to_owned(), mode: MacvlanMode::Bridge };
    let ipvlan = |parent: &str, mode| LocalDriver::Ipvlan { parent: parent.to_owned(), mode };
    // All ipvlan devices of one parent have the same mode.
    let [l2, tagged, alone, l3] = [
        network(1, ipvlan("up0", IpvlanMode::L2)),
        network(2, macvlan("up0.10")),
        network(3, macvlan("")),
        network(4, ipvlan("", IpvlanMode::L3)),
    ];
    let desired = local(&[
        ("a", &[on(&l2, 0, 2), on(&tagged, 1, 2), on(&alone, 2, 2), on(&l3, 3, 2)]),
        ("b", &[on(&l3, 0, 3), on(&alone, 1, 3)]),
    ]);
    ensure_all(host, &desired).await;
    wait_reached(host, &["10.1.0.1", "10.2.0.1", "10.3.0.3", "10.4.0.3", "fd00:4::3"].map(|to| ("a", to)))
        .await;
    assert!(succeeded(&host.in_sandbox("b", "ip route")).starts_with("default dev eth0"));
    assert_eq!(ensure_all(host, &desired).await, [""; 0]);

    ensure_all(host, &local(&[])).await;
    assert_eq!(host.traces(), before);
}
