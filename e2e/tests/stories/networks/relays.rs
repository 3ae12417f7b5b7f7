//! A WireGuard swarm with several managers loses the one that relays: `make relays`.

use std::time::Instant;

use e2e::{Host, Lab, TIMEOUT, guest, wait};

use super::tasks::{create, launch_observed, wait_until};
use super::wireguard::{SLOW, block, show, wait_reaches};

#[test]
#[ignore = "takes minutes: make relays"]
fn another_manager_takes_over_from_a_dead_relay_over_ipv6() {
    if guest::run_self(&["--ignored", "--nocapture", "networks::relays::"]) {
        return;
    }
    let lab = Lab::new("wireguard relays", 4);
    let address = |host: &Host| format!("2001:db8:77::{}", host.addr().octets()[3]);
    for host in lab.hosts() {
        host.sh(&format!("ip address add {}/64 dev eth0 nodad", address(host))).ok();
        launch_observed(host);
    }
    lab.hosts().iter().for_each(Host::wait_ready);
    let (first, worker) = (lab.host(1), lab.host(4));
    first
        .sh(&format!("swarmctl swarm init --advertise-addr {} --underlay wireguard {SLOW}", address(first)))
        .ok();
    for (host, role) in lab.hosts()[1..].iter().zip(["manager", "manager", "worker"]) {
        let token = first.sh(&format!("swarmctl swarm join-token -q {role}")).ok();
        host.sh(&format!("swarmctl swarm join --token {token} [{}]:2377", address(first))).ok();
    }
    block(worker, &format!("ip6 saddr {} udp dport 2377", address(first)));
    first.create_network("net", "10.0.9.0/24");
    let [one, two] =
        [("one", "h1"), ("two", "h4")].map(|(name, node)| create(&lab, name, node, "--network net"));
    wait_reaches(one, two, 1370);
    assert!(show(worker, "endpoints").contains("[2001:db8:77::12]:2377"));

    let is_relay =
        |host: &Host| first.sh("swarmctl node ls").ok().contains(&format!("h1 via {}", host.name()));
    let [relay, spare] = wait("a relay", TIMEOUT, || {
        let orders = [[2, 3], [3, 2]].map(|order| order.map(|number| lab.host(number)));
        orders.into_iter().find(|[relay, _]| is_relay(relay)).ok_or("none yet")
    });
    relay.sh("ip link set eth0 down").ok();
    let died = Instant::now();
    wait_reaches(one, two, 1370);
    eprintln!("back {:.1?} after the relay died", died.elapsed());
    wait_until("the new path to be shown", || is_relay(spare));
}
