//! Multicast and broadcast between the tasks of a network.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use e2e::{Capture, TaskProcess};

use super::tasks::{bind, create, metrics, observed_swarm, wait_until};

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 1, 2, 3);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff05, 0, 0, 0, 0, 0, 0, 0x123);
const DESTINATIONS: [IpAddr; 4] = [
    IpAddr::V4(GROUP),
    IpAddr::V6(GROUP_V6),
    IpAddr::V4(Ipv4Addr::BROADCAST),
    IpAddr::V4(Ipv4Addr::new(10, 0, 9, 255)),
];

/// Waits until each receiver gets a datagram for each destination, which has a port of its own.
fn wait_received(sender: TaskProcess, receivers: &[TaskProcess], first_port: u16) {
    for (port, to) in (first_port..).zip(DESTINATIONS) {
        let any: IpAddr =
            if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let from = bind(sender, any, 0);
        from.set_broadcast(true).unwrap();
        for socket in receivers.iter().map(|task| bind(*task, any, port)) {
            match any {
                IpAddr::V4(any) => socket.join_multicast_v4(&GROUP, &any).unwrap(),
                IpAddr::V6(_) => socket.join_multicast_v6(&GROUP_V6, 0).unwrap(),
            }
            wait_until(&format!("a datagram to {to}"), || {
                from.send_to(b"hello", (to, port)).and_then(|_| socket.recv(&mut [0])).is_ok()
            });
        }
    }
}

#[test]
fn groups_and_broadcasts_reach_the_nodes_of_the_network_and_no_others() {
    let lab = observed_swarm("multicast", 3);
    let manager = lab.host(1);
    manager.sh("swarmctl network create -d overlay --opt multicast=often lan").fails("true or false");
    manager.sh("swarmctl network create -d overlay --opt multicast --ipv6 --subnet 10.0.9.0/24 lan").ok();
    manager.create_network("plain", "10.0.8.0/24");
    let [sender, second] =
        ["h1", "h2"].map(|node| create(&lab, &format!("on-{node}"), node, "--network lan"));
    create(&lab, "apart", "h3", "--network plain");

    let capture = Capture::start(&lab);
    let sent_to = |number| capture.count(&format!("udp port 4789 and dst host {}", lab.host(number).addr()));
    wait_received(sender, &[second], 5000);
    wait_until("the capture to have the copies", || sent_to(2) >= DESTINATIONS.len());
    assert_eq!(sent_to(3), 0);

    let third = create(&lab, "on-h3", "h3", "--network lan");
    wait_received(sender, &[third, second], 6000);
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
