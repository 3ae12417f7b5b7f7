//! The table behind `SECURITY.md`: each kind of sender against each kind of network and each way in.
//!
//! The first host runs the target. The second one is on the same networks, so the first accepts its address. The third is a
//! worker without those networks, and the fourth is no node. `encryption` and `wireguard` add their rows in a guest.

pub mod frames;
pub mod outsiders;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;

use netdriver::{
    Desired, Frontend, HostPort, Mesh, MeshMember, MeshPorts, Overlay, Peer, Port, Restriction, Sandbox,
    Scope, Transport,
};

use self::frames::{Frame, PORT, TARGET};
use self::outsiders::{Sender, Target, add_sandboxes};
use crate::lab::*;
use crate::local_ports::{SILENCE, TIMEOUT};

const INGRESS: u8 = 8;
const PLAIN: u8 = 9;
const INTERNAL: u8 = 10;
const MULTICAST: u8 = 11;
const NETWORKS: [u8; 4] = [INGRESS, PLAIN, INTERNAL, MULTICAST];
/// Both lead to the target, and admit only the stranger.
const PUBLISHED: [u16; 2] = [8080, 8081];
const NOBODY: BTreeSet<String> = BTreeSet::new();

struct Swarm {
    hosts: Vec<Host>,
    desired: Vec<Desired>,
    target: Target,
    senders: Vec<Sender>,
    _switch: Switch,
}

impl Swarm {
    async fn new(is_underlay_ipv6: bool) -> Self {
        let (mut hosts, switch) = hosts(4).await;
        for (host, number) in hosts.iter_mut().zip(1..) {
            // Whoever can route at all sends the overlays' subnets to the target's host.
            let router = if number == 1 { 4 } else { 1 };
            succeeded(&host.inside(&format!("ip route add default via 192.168.77.{router}")));
            succeeded(&host.inside(&format!("ip route add default via fd77::{router}")));
            host.restart().await;
            if is_underlay_ipv6 {
                host.vtep = format!("fd77::{number}").parse().unwrap();
            }
        }

        let mut desired = vec![member(&hosts, 0), member(&hosts, 1), Desired::default()];
        publish(&mut desired[0]);
        let mut senders = vec![Sender::program(&hosts[3], "stranger")];
        for (number, place) in (1..).zip(["its node", "a node of the network", "another worker"]) {
            let index = usize::from(number - 1);
            add_sandboxes(&mut desired[index], &hosts[index], number + 1);
            ensure_all(&hosts[index], &desired[index]).await;
            senders.extend(Sender::all_on(&hosts[index], place));
        }

        let target = Target::new((&hosts[0], "member"), (&hosts[1], "member"), PLAIN);
        Self { hosts, desired, target, senders, _switch: switch }
    }

    /// Sends to each address of the target's host, since its VXLAN socket listens on all of them.
    fn send_frames(&self, frames: &[Frame]) -> BTreeSet<String> {
        let addresses = [
            "192.168.77.1",
            "fd77::1",
            "127.0.0.1",
            "::1",
            "172.18.0.1",
            "10.1.0.1",
            "10.2.0.1",
            "fd00:2::1",
        ];
        let addresses = addresses.map(|text| text.parse::<IpAddr>().unwrap());
        for address in
            addresses.into_iter().filter(|address| address.is_ipv6() == self.hosts[0].vtep.is_ipv6())
        {
            self.senders.iter().for_each(|sender| sender.send_frames(address, frames));
        }
        self.target.senders()
    }

    async fn restore_rules(&self) {
        for host in &self.hosts[..3] {
            assert!(host.driver.restore_rules().await.errors.is_empty());
        }
    }
}

/// One of the first two hosts, with a sandbox on all networks.
fn member(hosts: &[Host], index: u16) -> Desired {
    let mut desired = Desired::default();
    let mut sandbox = Sandbox { outbound: true, ..Sandbox::default() };

    for vni in NETWORKS {
        let name = format!("net{vni}");
        let overlay = Overlay {
            ingress: vni == INGRESS,
            internal: vni == INTERNAL,
            multicast: vni == MULTICAST,
            peers: (0..2).map(|other| peer(vni, TARGET + other, hosts[usize::from(other)].vtep)).collect(),
            ..overlay(vni, hosts[usize::from(index)].vtep)
        };
        desired.networks.insert(name.as_str().into(), overlay.into());

        let attachment = attachment(&name, vni, TARGET + index);
        if vni == INGRESS {
            sandbox.ingress = Some(attachment);
        } else {
            sandbox.attachments.push(attachment);
        }
    }
    desired.sandboxes.insert("member".into(), sandbox);
    desired
}

fn publish(desired: &mut Desired) {
    let [in_mesh, on_host] = PUBLISHED.map(|number| Port { number, transport: Transport::Udp });
    let restriction = Restriction { host_ip: None, allow: vec![net("192.168.77.4/32"), net("fd77::4/128")] };
    let tasks = Vec::from_iter(addresses(INGRESS, TARGET).iter().map(|address| address.addr()));

    let mut ports = MeshPorts::default();
    let backends = tasks.iter().map(|address| SocketAddr::new(*address, PORT)).collect();
    ports.insert(in_mesh, Frontend { restriction: restriction.clone(), backends });
    ports.tasks.extend(tasks);

    let network = format!("net{INGRESS}").into();
    desired.mesh = Mesh::Member(MeshMember { network, address: [169, 254, 192, 1].into(), ports });
    desired.sandboxes.get_mut(&"member".into()).unwrap().host_ports =
        vec![HostPort { port: on_host, target: PORT, restriction }];
}

async fn vxlan_gets_nobody_in(is_underlay_ipv6: bool) {
    let mut swarm = Swarm::new(is_underlay_ipv6).await;
    let frames = Vec::from_iter(NETWORKS.into_iter().flat_map(Frame::all));

    // Without the table the frames arrive, so they are valid. Each sender also learns its neighbours.
    for host in &swarm.hosts[..3] {
        succeeded(&host.inside("nft delete table inet swarmd_data_path"));
    }
    let names = ["stranger", "task on its node", "internal on its node", "bridge on a node of the network"];
    let to_plain = Vec::from_iter(Frame::all(PLAIN).take(1));
    wait_until("the frames", || {
        let senders = swarm.send_frames(&to_plain);
        names.iter().all(|name| senders.contains(*name))
    })
    .await;
    for frame in frames.iter().filter(|frame| frame.vni != INGRESS) {
        swarm.senders[0].send_frames(swarm.hosts[0].vtep, &[*frame]);
        assert!(swarm.target.senders().contains("stranger"), "{frame:?}");
    }

    swarm.restore_rules().await;
    assert_eq!(swarm.send_frames(&frames), NOBODY);

    // A daemon without a manager restores the table after a firewall has reloaded.
    for host in &mut swarm.hosts[..3] {
        host.restart().await;
        succeeded(&host.inside("nft delete table inet swarmd_data_path"));
    }
    swarm.restore_rules().await;
    assert_eq!(swarm.send_frames(&frames), NOBODY);

    // Root on a worker can remove its own table, and is no sender of these networks all the same.
    succeeded(&swarm.hosts[2].inside("nft delete table inet swarmd_data_path"));
    assert_eq!(swarm.send_frames(&frames), NOBODY);
    assert_eq!(ensure_all(&swarm.hosts[0], &swarm.desired[0]).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vxlan_over_ipv4_gets_nobody_in() {
    vxlan_gets_nobody_in(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vxlan_over_ipv6_gets_nobody_in() {
    vxlan_gets_nobody_in(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routing_gets_nobody_in_and_a_port_only_its_clients() {
    let swarm = Swarm::new(false).await;
    let from_all = |send: &dyn Fn(&Sender)| {
        swarm.senders.iter().for_each(send);
        swarm.target.senders()
    };

    for node in ["192.168.77.1", "fd77::1"].map(|text| text.parse::<IpAddr>().unwrap()) {
        for port in PUBLISHED {
            let send = |sender: &Sender| sender.send((node, port).into(), sender.name.as_bytes());
            wait_until("the stranger's datagram", || {
                let senders = from_all(&send);
                assert!(senders.iter().all(|name| name == "stranger"), "{senders:?} at {node}, port {port}");
                !senders.is_empty()
            })
            .await;
        }
    }

    for address in [PLAIN, INTERNAL, MULTICAST].into_iter().flat_map(|vni| addresses(vni, TARGET)) {
        assert_eq!(from_all(&|sender| sender.send_routed(address.addr())), NOBODY, "{address}");
    }

    // The task's interfaces for the mesh and for egress are links to its own node.
    let egress = swarm.hosts[0].driver.gateway.outbound_address(&"member".into()).await.unwrap();
    for address in addresses(INGRESS, TARGET).iter().map(|net| net.addr()).chain([egress.into()]) {
        let mut senders = from_all(&|sender| sender.send_routed(address));
        senders.remove("user on its node");
        assert_eq!(senders, NOBODY, "{address}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_a_sender_while_the_directory_names_one_of_its_addresses() {
    let (hosts, _switch) = hosts(3).await;
    let mut desired = joined(&hosts[..2], "red", PLAIN);
    ensure_all(&hosts[0], &desired[0]).await;
    ensure_all(&hosts[1], &desired[1]).await;
    let target = Target::new((&hosts[0], "t0"), (&hosts[1], "t1"), PLAIN);
    let third = Sender::program(&hosts[2], "third");

    let (key, behind_nat) = peer(PLAIN, 12, [192, 168, 77, 33].into());
    let with_source = Arc::new(Peer { sources: vec![hosts[2].vtep], ..Peer::clone(&behind_nat) });
    for (peer, is_sender) in [(Some(behind_nat), false), (Some(with_source), true), (None, false)] {
        let peers = &mut overlay_mut(&mut desired[0], "red").peers;
        peers.remove(&key);
        peers.extend(peer.map(|peer| (key.clone(), peer)));
        ensure(&hosts[0], &desired[0], Scope::network("red")).await;

        third.send_frames(hosts[0].vtep, &Vec::from_iter(Frame::all(PLAIN)));
        assert_eq!(target.senders().contains("third"), is_sender);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn others_keep_their_use_of_the_data_path_port() {
    let (hosts, _switch) = hosts(2).await;
    let mut desired = joined(&hosts[..1], "red", PLAIN).remove(0);
    desired.sandboxes.values_mut().for_each(|sandbox| sandbox.outbound = true);
    ensure_all(&hosts[0], &desired).await;

    // A client whose source port is that port gets its answer.
    let server = hosts[0].bind_udp("0.0.0.0:53");
    let client = hosts[1].bind_udp("0.0.0.0:4789");
    [&server, &client].iter().for_each(|socket| socket.set_read_timeout(Some(TIMEOUT)).unwrap());
    client.send_to(b"?", "192.168.77.1:53").unwrap();
    server.send_to(b"!", server.recv_from(&mut [0]).unwrap().1).unwrap();
    client.recv(&mut [0]).unwrap();
    drop(client);

    // So does a VXLAN network of the machine's owner.
    for (host, (own, other)) in hosts.iter().zip([(1, 2), (2, 1)]) {
        let device = format!("ip link add own up type vxlan id 77 dstport 4789 remote 192.168.77.{other}");
        succeeded(&host.inside(&device));
        succeeded(&host.inside(&format!("ip addr add 10.77.0.{own}/24 dev own")));
    }
    succeeded(&hosts[0].inside("ping -c 1 -w 10 10.77.0.2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_sandbox_with_a_grant_reaches_the_metadata_service() {
    let (mut hosts, _switch) = hosts(2).await;
    succeeded(&hosts[0].inside("ip route add default via fd77::2"));
    succeeded(&hosts[1].inside(&format!("ip addr add {}/24 dev up0", METADATA[0])));
    succeeded(&hosts[1].inside(&format!("ip addr add {}/64 dev up0 nodad", METADATA[1])));
    let _service = hosts[1].run_inside(|| TcpListener::bind("[::]:80").unwrap());
    hosts[0].restart().await;

    let sandbox = |reaches_metadata| Sandbox { outbound: true, reaches_metadata, ..Sandbox::default() };
    let sandboxes = [("granted".into(), sandbox(true)), ("plain".into(), sandbox(false))].into();
    let mut desired = Desired { sandboxes, ..Desired::default() };
    ensure_all(&hosts[0], &desired).await;

    hosts[0].restart().await;
    succeeded(&hosts[0].inside("nft delete table bridge swarmd_metadata"));
    assert!(hosts[0].driver.restore_rules().await.errors.is_empty());

    for address in METADATA.map(|text| text.parse::<IpAddr>().unwrap()) {
        let connects = |key, timeout| {
            hosts[0].run_in_sandbox(key, move || {
                TcpStream::connect_timeout(&(address, 80).into(), timeout).is_ok()
            })
        };
        assert!(connects("granted", TIMEOUT), "{address}");
        assert!(!connects("plain", SILENCE), "{address}");

        for port in [53, 123] {
            let server = hosts[1].run_inside(move || UdpSocket::bind((address, port)).unwrap());
            server.set_read_timeout(Some(TIMEOUT)).unwrap();
            let any = if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
            hosts[0].run_in_sandbox("plain", move || {
                UdpSocket::bind(any).unwrap().send_to(b"?", (address, port)).unwrap()
            });
            server.recv(&mut [0]).unwrap();
        }
    }

    desired.sandboxes.remove(&"granted".into());
    ensure(&hosts[0], &desired, Scope::sandbox("granted")).await;
    assert!(!hosts[0].traces().contains("swarmd_metadata"));
}
