//! Measures the mesh to a task on the same node beside simpler paths that are built by hand. Each of those adds one thing
//! that a mesh needs.

use std::net::{IpAddr, SocketAddr};

use e2e::bench::iperf::{self, Stream};
use e2e::bench::web::{Server, requests_in_turns};
use e2e::bench::{RUNS, median};
use e2e::{Host, Lab, Orchestrator, Swarmd};

const WEB_PORT: u16 = 8000;
/// The addresses of the router and of the server behind it, on each path.
const ROUTER: &str = "192.168.78.1";
const SERVER: &str = "192.168.78.2";
const VXLAN_MTU: u32 = 1450;
const ROUTER_MAC: &str = "02:00:00:00:00:01";

/// The namespace of a server, and the address to which clients connect.
type Path = (String, IpAddr);

fn main() {
    let mut lab = Lab::quiet_swarm("bench mesh floor", 1, 0);
    (0..11).for_each(|_| lab.add_host());
    let host = |number| lab.host(number);
    let paths = [
        ("a route and a veth pair", routed(host(2), host(3), host(4))),
        ("with one DNAT rule", published(host(5), host(6))),
        ("with a bridge and the way back", mesh_by_hand(host(7), host(8), host(9))),
        ("with filters", filtered_mesh(host(10), host(11), host(12))),
        ("swarmd's mesh", mesh(&lab)),
    ];
    let _servers = paths.each_ref().map(|(_, (server, _))| Server::web(&lab, server, WEB_PORT).pinned());
    let client = &*host(2).netns();
    let requests =
        requests_in_turns(&paths.each_ref().map(|(_, (_, to))| (client, SocketAddr::new(*to, WEB_PORT))));
    let streams =
        paths.each_ref().map(|(_, (server, to))| Stream { client, server, to: (*to, iperf::PORT).into() });
    let gigabits = Vec::from_iter((0..RUNS).map(|_| iperf::gigabits_in_turns(&streams, iperf::TURNS)));

    println!("\nmedians, and ratios to the first path in the same turn\n");
    println!("| {:<30} |     requests/s |       Gbit/s |", "path");
    println!("|{:-<32}|---------------:|-------------:|", "");
    for (at, (name, _)) in paths.iter().enumerate() {
        let [(requests, request_ratio), (gigabits, stream_ratio)] = [&requests, &gigabits].map(|turns| {
            let ratios = turns.iter().map(|turn| turn[at] / turn[0]);
            (median(turns.iter().map(|turn| turn[at]).collect()), median(ratios.collect()))
        });
        println!(
            "| {name:<30} | {requests:>6.0} ({request_ratio:.3}) | {gigabits:>4.1} ({stream_ratio:.3}) |"
        );
    }
}

/// No way into a network namespace costs less.
fn routed(client: &Host, router: &Host, server: &Host) -> Path {
    add_veth(router, server, "inner");
    add_routes(router, server);
    client.sh(&format!("ip route add {SERVER} via {}", router.addr())).ok();
    (server.netns(), SERVER.parse().expect("it is an address"))
}

/// Clients connect to the router's own address, as they do with a published port.
fn published(router: &Host, server: &Host) -> Path {
    add_veth(router, server, "inner");
    publish(router, server)
}

/// The server is on a bridge, which other nodes could reach too, and replies to the node from which a connection came.
/// It serves only TCP, whose sockets inherit the mark, and filters nothing.
fn mesh_by_hand(router: &Host, network: &Host, server: &Host) -> Path {
    network.sh("ip link add br0 up type bridge; sysctl --ignore net.bridge.bridge-nf-call-iptables=0").ok();
    for host in [router, server] {
        add_veth(host, network, host.name());
        network.sh(&format!("ip link set {} master br0 up", host.name())).ok();
        host.sh(&format!("ip link set inner mtu {VXLAN_MTU}")).ok();
    }
    router.sh(&format!("ip link set inner address {ROUTER_MAC}")).ok();
    let way_back = format!(
        "table ip by_hand {{
             chain arrive {{ type nat hook prerouting priority dstnat; ether saddr {ROUTER_MAC} ct mark set 1 meta mark set 1; }}
         }}
         table netdev by_hand {{
             chain egress {{ type filter hook egress device inner priority 0; meta mark 1 ether daddr set {ROUTER_MAC}; }}
         }}"
    );
    server.sh(&format!("sysctl net.ipv4.tcp_fwmark_accept=1; nft '{way_back}'")).ok();
    publish(router, server)
}

/// One rule each: the server is reached only through the published port, it cannot reach other tasks, and a client may use
/// the same port towards two nodes.
fn filtered_mesh(router: &Host, network: &Host, server: &Host) -> Path {
    let path = mesh_by_hand(router, network, server);
    let between_tasks = format!("iif != {0} oif != {0} drop", router.name());
    for (host, family, hook, rule) in [
        (router, "ip", "forward", "policy drop; ct status dnat accept"),
        (network, "bridge", "forward", &between_tasks),
        (server, "ip", "prerouting", "ct original zone set 1"),
    ] {
        let chain = format!("type filter hook {hook} priority -300; {rule};");
        host.sh(&format!("nft 'table {family} by_hand {{ chain guard {{ {chain} }}; }}'")).ok();
    }
    path
}

fn mesh(lab: &Lab) -> Path {
    let (swarm, node) = (Swarmd(lab), lab.host(1));
    swarm.create_network("net", "10.9.0.0/16");
    let ports = [WEB_PORT, iperf::PORT].map(|port| format!("-p {port}:{port}")).join(" ");
    node.sh(&format!(
        "swarmctl service create --quiet --name server --network net {ports} {}",
        lab.web_image()
    ))
    .ok();
    (swarm.endpoints("server")[0].0.netns(), node.addr().into())
}

fn add_veth(host: &Host, peer: &Host, peer_name: &str) {
    host.sh(&format!("ip link add inner type veth peer name {peer_name} netns {}", peer.netns())).ok();
}

fn add_routes(router: &Host, server: &Host) {
    let set_up = |address| format!("ip address add {address}/24 dev inner; ip link set inner up");
    router.sh(&format!("{}; sysctl net.ipv4.ip_forward=1", set_up(ROUTER))).ok();
    server.sh(&format!("ip link set eth0 down; {}; ip route add default via {ROUTER}", set_up(SERVER))).ok();
}

fn publish(router: &Host, server: &Host) -> Path {
    add_routes(router, server);
    let chain = format!("type nat hook prerouting priority dstnat; iif eth0 dnat to {SERVER};");
    router.sh(&format!("nft 'table ip by_hand {{ chain publish {{ {chain} }}; }}'")).ok();
    (server.netns(), router.addr().into())
}
