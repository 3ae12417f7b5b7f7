//! Multicast and broadcast between the tasks of a network.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use e2e::Capture;

use super::tasks::{bind, create, metrics, observed_swarm, wait_until};

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 1, 2, 3);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff05, 0, 0, 0, 0, 0, 0, 0x123);

#[test]
fn groups_and_broadcasts_reach_the_nodes_of_the_network_and_no_others() {
    let lab = observed_swarm("multicast", 4);
    let manager = lab.host(1);
    manager.sh("swarmctl network create -d overlay --opt multicast=often lan").fails("true or false");
    manager.sh("swarmctl network create -d overlay --opt multicast --ipv6 --subnet 10.0.9.0/24 lan").ok();
    manager.create_network("plain", "10.0.8.0/24");
    let [sender, receivers @ ..] =
        ["h1", "h2", "h3"].map(|node| create(&lab, &format!("on-{node}"), node, "--network lan"));
    create(&lab, "apart", "h4", "--network plain");
    let capture = Capture::start(&lab);

    let destinations: [IpAddr; 4] =
        [GROUP.into(), GROUP_V6.into(), Ipv4Addr::BROADCAST.into(), [10, 0, 9, 255].into()];
    for (port, to) in (5000..).zip(destinations) {
        let any: IpAddr =
            if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let from = bind(sender, any, 0);
        from.set_broadcast(true).unwrap();
        for socket in receivers.map(|task| bind(task, any, port)) {
            match any {
                IpAddr::V4(any) => socket.join_multicast_v4(&GROUP, &any).unwrap(),
                IpAddr::V6(_) => socket.join_multicast_v6(&GROUP_V6, 0).unwrap(),
            }
            wait_until(&format!("a datagram to {to}"), || {
                from.send_to(b"hello", (to, port)).and_then(|_| socket.recv(&mut [0])).is_ok()
            });
        }
    }
    let sent_to = |number| capture.count(&format!("udp port 4789 and dst host {}", lab.host(number).addr()));
    wait_until("the capture to have the copies", || sent_to(3) >= destinations.len());
    assert_eq!(sent_to(4), 0);
    metrics(manager).prints(r#"swarm_network_multicast_nodes{network="lan"} 3"#);
    manager.sh("swarmctl network trace on-h1 239.1.2.3").prints("lan carries 239.1.2.3 to h1, h2");
    assert!(manager.sh("swarmctl network trace apart 239.1.2.3").to_string().contains("--opt multicast"));

    manager.sh("swarmctl service rm on-h3").ok();
    let entries = format!(
        "nsenter --net=$(echo {}/netns/n-*) bridge fdb | grep -c ^00:00:00:00:00:00",
        manager.exec_root().display()
    );
    wait_until("h3 to leave the flood list", || manager.sh(&entries).ok() == "1");
}
