//! A policy fails closed when another program flushes nftables.

use std::net::{IpAddr, UdpSocket};

use e2e::{Host, Lab, TaskProcess};

use super::connects;
use crate::networks::tasks::{SILENCE, addresses, addresses_on, bind, create, wait_until};

/// A frozen daemon must not count as down.
const PATIENT: &str = "--dispatcher-heartbeat 60s";

/// Runs `work` while no daemon can repair what `damage` has done to its host.
fn while_damaged(lab: &Lab, damage: impl Fn(&Host), work: impl FnOnce()) {
    lab.hosts().iter().for_each(Host::freeze);
    lab.hosts().iter().for_each(damage);
    work();
    lab.hosts().iter().for_each(Host::resume);
}

/// Returns whether a datagram arrives that `from` sends by this route, without the rules in its own namespace.
fn arrives_by(route: &str, from: TaskProcess, (server, address): (&UdpSocket, IpAddr)) -> bool {
    from.net("sh", &["-ec", &format!("nft flush ruleset; ip route add {address} {route}")]).ok();
    bind(from, [0; 4].into(), 0).send_to(&[0], (address, server.local_addr().unwrap().port())).unwrap();
    let has_arrived = server.recv(&mut [0]).is_ok();
    from.net("ip", &["route", "delete", &address.to_string()]).ok();
    has_arrived
}

fn ports_answer(lab: &Lab, ports: &[(usize, u16)]) -> bool {
    ports.iter().all(|(host, port)| {
        lab.bridge_sh(&format!("curl -fsm 2 --noproxy '*' {}:{port}", lab.hosts()[host - 1].addr()))
            .succeeded()
    })
}

#[test]
fn a_flushed_host_is_no_way_around_a_policy() {
    let lab = Lab::swarm_with("policy flushed host", 1, 1, PATIENT);
    lab.expect_repairs();
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.create_network("back", "10.0.9.0/24");
    let ports = |mesh, host| format!("--network back -p {mesh}:80 -p mode=host,published={host},target=80");
    let (near, far) = (create(&lab, "near", "h1", &ports(8082, 8083)), create(&lab, "far", "h2", ""));
    let db = create(&lab, "db", "h1", &ports(8080, 8081));
    let works =
        || ports_answer(&lab, &[(1, 8080), (2, 8080), (1, 8081)]) && connects(far, h1.addr().into(), 2377);
    let server = bind(db, [0; 4].into(), 53);
    let [nat, mesh, link] = ["eth1", "ingress", "published"].map(|name| (&server, addresses_on(db, name)[0]));
    let node = h1.bind_udp((&h1.addr().to_string(), 0));
    node.set_read_timeout(Some(SILENCE)).unwrap();
    let of_device =
        |name: &str, field: &str| h1.sh(&format!("ip -j address show {name} | jq -r '.[0].{field}'")).ok();
    let gateway = format!("via {}", of_device("swarm_gwbridge", "addr_info[0].local"));
    let to_node_by = |interface: &str, device: &str| {
        let mac = of_device(device, "address");
        near.net("ip", &["neighbour", "replace", &h1.addr().to_string(), "lladdr", &mac, "dev", interface])
            .ok();
        arrives_by(&format!("dev {interface}"), near, (&node, h1.addr().into()))
    };
    let open_paths = || {
        [
            arrives_by(&gateway, near, nat),
            arrives_by(&gateway, near, link),
            arrives_by(&gateway, far, mesh),
            to_node_by("ingress", "swarm_in_mesh"),
            to_node_by("published", "swarm_in_2"),
        ]
    };
    let flush = |host: &Host| drop(host.sh("nft flush ruleset").ok());
    let has_barriers = |host: &Host| host.sh("tc filter show dev swarm_in_mesh egress").ok().contains("bpf");

    h1.sh("swarmctl service update -d --allow-from none db").ok();
    wait_until("the barriers", || has_barriers(h1) && has_barriers(h2) && works());
    while_damaged(&lab, flush, || assert_eq!(open_paths(), [false; 5]));
    wait_until("the repair", works);

    h1.kill();
    flush(h1);
    h1.start();
    h1.wait_nodes(2);
    wait_until("a new daemon to repair the flush", works);

    // The same packets arrive without a policy, so it was the barriers that stopped them.
    h1.sh("swarmctl service update -d --allow-from-rm none db").ok();
    for host in lab.hosts() {
        wait_until("the barriers to go", || !host.sh("nft list tables").ok().contains("swarmd_barriers"));
    }
    wait_until("the ports without barriers", works);
    while_damaged(&lab, flush, || wait_until("open paths", || open_paths() == [true; 5]));
}

#[test]
fn a_flushed_network_is_closed_until_it_is_repaired() {
    let lab = Lab::swarm_with("policy flushed network", 1, 1, PATIENT);
    lab.expect_repairs();
    lab.host(1).create_network("back", "10.0.9.0/24");
    let db = create(&lab, "db", "h1", "--network back -p 8080:80 --allow-from api");
    let near = create(&lab, "near", "h1", "--network back -p 8081:80");
    let [api, far] = ["api", "far"].map(|name| create(&lab, name, "h2", "--network back"));
    let server = bind(db, [0; 4].into(), 53);
    let [overlay, mesh] = ["eth0", "ingress"].map(|name| (&server, addresses_on(db, name)[0]));
    let works = || connects(api, addresses(db)[0], 80) && ports_answer(&lab, &[(1, 8080), (2, 8080)]);
    wait_until("allowed connections", works);

    let flush = |host: &Host| {
        let namespaces = host.exec_root().join("netns/n-*");
        host.sh(&format!(
            "for path in {}; do nsenter --net=$path nft flush ruleset; done",
            namespaces.display()
        ))
        .ok();
    };
    while_damaged(&lab, flush, || {
        assert!(!arrives_by("dev eth0", near, overlay) && !arrives_by("dev eth0", far, overlay));
        assert!(!arrives_by("dev ingress", near, mesh));
    });
    wait_until("the repair", works);
    assert!(!connects(far, addresses(db)[0], 80));
}
