//! Local networks: who reaches whom, changes of a running sandbox, restarts, and other packet filters.

use netdriver::{
    Desired, HostChange, IpvlanMode, LocalAttachment, LocalDriver, LocalNetwork, MacvlanMode, Sandbox, Scope,
};

use crate::lab::*;
use crate::local_lab::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sandboxes_reach_their_bridge_and_the_outside_and_nothing_else() {
    let (hosts, switch) = hosts(1).await;
    let (host, before) = (&hosts[0], hosts[0].traces());
    let (open, closed) = (LocalNetwork { mtu: Some(1400), ..bridge(1, true) }, bridge(2, false));
    let internal = LocalNetwork { internal: true, ..bridge(3, true) };
    let mut desired = local(&[
        ("a", &[on(&open, 0, 2)]),
        ("b", &[on(&open, 0, 3)]),
        ("c", &[on(&closed, 0, 2)]),
        ("d", &[on(&closed, 0, 3)]),
        ("e", &[on(&internal, 0, 2)]),
        ("f", &[on(&internal, 0, 3)]),
        ("none", &[]),
    ]);
    desired.sandboxes.insert("task".into(), Sandbox { outbound: true, ..Sandbox::default() });
    ensure_all(host, &desired).await;
    ip(&format!("-n {} addr add fd77::254/64 dev sw nodad", switch.netns));
    let within = [("a", "10.1.0.3"), ("a", "fd00:1::3"), ("e", "10.3.0.3")];
    wait_reached(host, &[&within[..], &[("a", OUTSIDE), ("a", "fd77::254"), ("c", OUTSIDE)]].concat()).await;
    assert!(succeeded(&host.in_sandbox("a", "ip link show eth0")).contains("mtu 1400"));
    assert_eq!(succeeded(&host.in_sandbox("none", "ip -o link")).lines().count(), 1);

    // With these routes, only the rules keep packets out.
    succeeded(&switch.inside("ip route add 10.0.0.0/8 via 192.168.77.1"));
    succeeded(&host.in_sandbox("d", "ip route add 10.2.0.2/32 via 10.2.0.1"));
    succeeded(&host.in_sandbox("c", "ip route add 10.2.0.3/32 via 10.2.0.1"));
    let between =
        [("a", "10.2.0.2"), ("a", "fd00:2::2"), ("a", "10.3.0.2"), ("a", "172.18.0.2"), ("task", "10.1.0.2")];
    let closed = [("c", "10.2.0.3"), ("c", "fd00:2::3"), ("e", OUTSIDE), ("e", "10.1.0.2")];
    assert_eq!(answered(host, &[&between[..], &closed].concat()), []);
    assert!(!switch.inside("ping -c 1 -W 0.3 10.1.0.2").status.success(), "from the LAN");

    assert_eq!(ensure_all(host, &desired).await, [""; 0]);
    ensure_all(host, &local(&[])).await;
    assert_eq!(host.traces(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sandbox_changes_its_networks_and_survives_a_restart() {
    let (mut hosts, _switch) = hosts(1).await;
    let (one, two) = (bridge(1, true), bridge(2, true));
    let change = async |host: &Host, attachments: &[LocalAttachment]| {
        ensure(host, &local(&[("a", attachments)]), Scope::sandbox("a")).await;
        let routes =
            ["-4", "-6"].map(|of| succeeded(&host.in_sandbox("a", &format!("ip {of} route show default"))));
        routes.map(|route| route.split_whitespace().skip(2).take(3).collect::<Vec<_>>().join(" "))
    };
    assert_eq!(change(&hosts[0], &[on(&one, 0, 2)]).await, ["10.1.0.1 dev eth0", "fd00:1::1 dev eth0"]);
    let mut pings = hosts[0].start_pings("a", "10.1.0.1");
    pings.wait_for_answers();
    let preferred = LocalAttachment { interface: "eth1".to_owned(), ..on(&two, 0, 2) };
    let both = [LocalAttachment { gateways: Vec::new(), ..on(&one, 0, 2) }, preferred.clone()];
    assert_eq!(change(&hosts[0], &both).await, ["10.2.0.1 dev eth1", "fd00:2::1 dev eth1"]);

    hosts[0].restart().await;
    let host = &hosts[0];
    let spared = host.driver.namespaces.existing_netns().unwrap().into_iter().collect();
    assert_eq!(
        ensure(host, &Desired::default(), Scope::AllExcept(spared)).await,
        [""; 0],
        "before the adoption"
    );
    assert_eq!(ensure_all(host, &local(&[("a", &both)])).await, [""; 0]);
    pings.assert_none_lost();

    change(host, std::slice::from_ref(&preferred)).await;
    assert!(!host.in_sandbox("a", "ip link show eth0").status.success());
    assert!(!host.inside("ip link show br-1").status.success());
    succeeded(&host.inside("ip link delete br-2"));
    succeeded(&host.in_sandbox("a", "ip -6 route delete default"));
    assert_eq!(change(host, &[preferred]).await, ["10.2.0.1 dev eth1", ""], "the container's change stays");
    wait_reached(host, &[("a", OUTSIDE)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridges_pass_a_filter_that_drops_by_default_also_after_a_flush() {
    let (hosts, _switch) = hosts(1).await;
    let (host, network) = (&hosts[0], bridge(1, true));
    ensure_all(host, &local(&[("a", &[on(&network, 0, 2)]), ("b", &[on(&network, 0, 3)])])).await;
    let subnets = [net("10.1.0.0/16"), net("fd00:1::/64")].into();
    assert!(host.driver.routes().await.unwrap().is_disjoint(&subnets));
    assert!(host.driver.host.bridge_subnets().await.unwrap().is_superset(&subnets));
    let mut reports = host.driver.host_changes().await.unwrap();
    succeeded(&host.inside(
        "nft flush ruleset; add table ip filter; add chain ip filter DOCKER-USER; \
         add chain ip filter FORWARD { type filter hook forward priority 0; policy drop; }; \
         add rule ip filter FORWARD jump DOCKER-USER",
    ));
    wait_reported(&mut reports, HostChange::Ports).await;
    assert!(host.driver.restore_ports().await.errors.is_empty());
    wait_reached(host, &[("a", OUTSIDE), ("a", "10.1.0.3")]).await;
    assert_eq!(host.driver.restore_ports().await.changes, []);

    ensure_all(host, &local(&[])).await;
    assert!(!succeeded(&host.inside("nft list ruleset")).contains("br-1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn devices_of_the_host_are_used_and_left_as_they_are() {
    let (hosts, switch) = hosts(1).await;
    let host = &hosts[0];
    succeeded(&host.inside("ip link add plugin0 type veth peer name plugin1"));
    for line in ["ip addr add 10.2.0.1/16 dev plugin1", "ip link set plugin1 up"] {
        succeeded(&host.inside(line));
    }
    succeeded(&switch.inside("ip addr add 10.1.0.1/16 dev sw"));
    let macvlan =
        |parent: &str| LocalDriver::Macvlan { parent: parent.to_owned(), mode: MacvlanMode::Bridge };
    let (lan, remote) = (network(1, macvlan("up0")), network(2, LocalDriver::Remote));
    let routes = vec![(net("10.9.0.0/16"), Some([10, 2, 0, 1].into()))];
    let moved = LocalAttachment { device: Some("plugin0".to_owned()), routes, ..on(&remote, 1, 2) };
    let desired = local(&[("a", &[on(&lan, 0, 2), moved]), ("b", &[on(&lan, 0, 3)])]);
    ensure_all(host, &desired).await;
    wait_reached(host, &[("a", "10.1.0.1"), ("a", "10.1.0.3"), ("a", "10.2.0.1")]).await;
    assert!(succeeded(&host.in_sandbox("a", "ip route")).contains("10.9.0.0/16 via 10.2.0.1 dev eth1"));
    assert_eq!(ensure_all(host, &desired).await, [""; 0]);

    let misnamed = LocalDriver::Bridge {
        device: "up0".to_owned(),
        masquerade: true,
        icc: true,
        modes: Default::default(),
    };
    let wrong =
        local(&[("c", &[on(&network(3, misnamed), 0, 2)]), ("d", &[on(&network(4, macvlan("up7")), 0, 2)])]);
    let report = host.driver.ensure(&wrong, Scope::All).await;
    assert!(sandbox_error(&report, "c").unwrap().to_string().contains("up0 is in use"));
    assert!(sandbox_error(&report, "d").unwrap().to_string().contains("no device up7"));
    assert_eq!(succeeded(&host.inside("nft list ruleset")), "");
    succeeded(&host.inside("ip link show plugin0"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kinds_of_devices_that_a_kernel_may_lack_work_or_are_named() {
    let (hosts, _switch) = hosts(1).await;
    let (host, before) = (&hosts[0], hosts[0].traces());
    let macvlan =
        |parent: &str| LocalDriver::Macvlan { parent: parent.to_owned(), mode: MacvlanMode::Bridge };
    let ipvlan = LocalDriver::Ipvlan { parent: "up0".to_owned(), mode: IpvlanMode::L3 };
    for (kind, driver) in [("ipvlan", ipvlan), ("vlan", macvlan("up0.10")), ("dummy", macvlan(""))] {
        let network = network(1, driver);
        let desired = local(&[("a", &[on(&network, 0, 2)]), ("b", &[on(&network, 0, 3)])]);
        match sandbox_error(&host.driver.ensure(&desired, Scope::All).await, "a") {
            Some(error) => assert!(error.to_string().contains(&format!("has no {kind} devices")), "{error}"),
            None => wait_reached(host, &[("a", "10.1.0.3")]).await,
        }
        ensure_all(host, &local(&[])).await;
        assert_eq!(host.traces(), before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_with_an_address_on_a_macvlan_network_and_its_sandboxes_reach_each_other() {
    let (hosts, switch) = hosts(1).await;
    let (host, before) = (&hosts[0], hosts[0].traces());
    succeeded(&host.inside("ip addr add 10.1.0.9/16 dev up0"));
    succeeded(&switch.inside("ip addr add 10.1.0.1/16 dev sw"));
    let host_addresses = ["10.1.0.99", "fd00:1::99"].map(|address| address.parse().unwrap()).into();
    let macvlan = LocalDriver::Macvlan { parent: "up0".to_owned(), mode: MacvlanMode::Bridge };
    let lan = LocalNetwork { host_addresses, ..network(1, macvlan) };
    let mut desired = local(&[("a", &[on(&lan, 0, 2)]), ("b", &[on(&lan, 0, 3)])]);
    ensure_all(host, &desired).await;
    wait_reached(host, &["10.1.0.9", "10.1.0.99", "fd00:1::99", "10.1.0.1"].map(|to| ("a", to))).await;
    succeeded(&host.inside("ping -c 1 -W 10 10.1.0.3"));
    succeeded(&switch.inside("ping -c 1 -W 10 10.1.0.9"));
    assert!(
        !succeeded(&switch.inside("ip neigh show 10.1.0.9")).contains("02:42:"),
        "the LAN still uses the parent"
    );

    desired.sandboxes.remove(&"b".into());
    ensure(host, &desired, Scope::sandbox("b")).await;
    assert_eq!(succeeded(&host.inside("ip route show 10.1.0.3")), "");
    assert_eq!(ensure_all(host, &desired).await, [""; 0]);
    ensure_all(host, &local(&[])).await;
    assert_eq!(host.traces(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neighbours_learn_the_new_mac_address_of_an_address() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let network = bridge(1, true);
    let neighbour = [on(&network, 0, 2)];
    let old = on(&network, 0, 3);
    let new = LocalAttachment { mac: on(&network, 0, 4).mac, ..old.clone() };
    let mac = new.mac.to_string();

    ensure_all(host, &local(&[("a", &neighbour), ("old", &[old])])).await;
    wait_reached(host, &[("a", "10.1.0.3"), ("a", "fd00:1::3")]).await;
    ensure_all(host, &local(&[("a", &neighbour)])).await;
    ensure_all(host, &local(&[("a", &neighbour), ("new", &[new])])).await;

    // Nothing is sent meanwhile, so only an announcement can change the entries.
    for address in ["10.1.0.3", "fd00:1::3"] {
        let entry = || succeeded(&host.in_sandbox("a", &format!("ip neighbour show {address}")));
        wait_until(&format!("the new entry for {address}"), || entry().contains(&mac)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ipv6_is_off_on_an_interface_without_such_an_address() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let mut ipv4_only = on(&bridge(2, true), 1, 2);
    ipv4_only.addresses.retain(|address| address.addr().is_ipv4());

    ensure_all(host, &local(&[("a", &[on(&bridge(1, true), 0, 2), ipv4_only])])).await;

    for (interface, expected) in [("eth0", "0"), ("eth1", "1")] {
        let value = host.in_sandbox("a", &format!("sysctl -n net.ipv6.conf.{interface}.disable_ipv6"));
        assert_eq!(succeeded(&value).trim(), expected, "{interface}");
    }
}
