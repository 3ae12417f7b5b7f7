//! Two hosts with four tasks on the network `red`, whose desired state a test changes step by step.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use ethernet::mac_for;
use netdriver::{
    AllowedPorts, Desired, Flow, Frontend, Guard, HostPort, Member, Mesh, MeshMember, MeshPorts, Netns,
    NetworkPolicy, Overlay, Peer, PeerKey, Port, Sandbox, Tag, Transport,
};
use socket2::Socket;

use super::traffic::tcp_socket;
use crate::lab::*;

const RED_VNI: u8 = 9;
const MESH_VNI: u8 = 8;

/// The task that the tests protect.
pub const DB: Task = Task { name: "db", host: 0, number: 10 };
/// Its client, on the other host.
pub const API: Task = Task { name: "api", host: 1, number: 11 };
/// A task without rights on the host of [`DB`].
pub const NEAR: Task = Task { name: "near", host: 0, number: 12 };
/// A task without rights on the other host.
pub const FAR: Task = Task { name: "far", host: 1, number: 13 };
const TASKS: [Task; 4] = [DB, API, NEAR, FAR];

pub const ANY: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

#[derive(Clone, Copy)]
pub struct Task {
    pub name: &'static str,
    host: usize,
    number: u16,
}

impl Task {
    pub fn ipv4(self) -> IpAddr {
        addresses(RED_VNI, self.number)[0].addr()
    }

    pub fn ipv6(self) -> IpAddr {
        addresses(RED_VNI, self.number)[1].addr()
    }

    pub fn on_mesh(self) -> IpAddr {
        addresses(MESH_VNI, self.number)[0].addr()
    }
}

pub fn only_port(port: u16) -> AllowedPorts {
    AllowedPorts::Only([(Transport::Tcp, port, port), (Transport::Udp, port, port)].into())
}

pub fn allowing(client: Task, ports: AllowedPorts) -> Guard {
    let mut guard = Guard::default();
    guard.clients.insert(Tag::of(client.name), Arc::new(ports));
    guard
}

pub struct Cluster {
    pub hosts: Vec<Host>,
    pub desired: Vec<Desired>,
    _switch: Switch,
}

impl Cluster {
    /// Starts without any policy.
    pub async fn new() -> Self {
        let (hosts, switch) = hosts(2).await;
        let mut cluster = Self { hosts, desired: vec![Desired::default(); 2], _switch: switch };
        for host in 0..2 {
            let red = cluster.overlay(host, RED_VNI);
            cluster.desired[host].networks.insert("red".into(), red.into());
        }

        // One at a time, so that each task has the same address on the NAT bridge in every run.
        for task in TASKS {
            let sandbox = cluster.sandbox(task);
            sandbox.attachments.push(attachment("red", RED_VNI, task.number));
            sandbox.outbound = true;
            ensure_all(&cluster.hosts[task.host], &cluster.desired[task.host]).await;
        }
        cluster
    }

    /// Publishes port 80 of [`DB`] as 8080 in the mesh and as 8081 in host mode. [`NEAR`] gets such links.
    pub async fn with_published_ports() -> Self {
        let mut cluster = Self::new().await;
        let tcp = |number| Port { number, transport: Transport::Tcp };
        for (task, port) in [(DB, 8081), (NEAR, 8082)] {
            let sandbox = cluster.sandbox(task);
            sandbox.ingress = Some(attachment("mesh", MESH_VNI, task.number));
            sandbox.host_ports.push(HostPort {
                port: tcp(port),
                target: 80,
                restriction: Default::default(),
            });
        }

        let mut frontend = Frontend::default();
        frontend.backends.insert(SocketAddr::new(DB.on_mesh(), 80));
        let mut ports = MeshPorts::default();
        ports.insert(tcp(8080), frontend);
        ports.tasks.insert(DB.on_mesh());

        let host_addresses = [1, 2].map(|number| Ipv4Addr::new(169, 254, 192, number));
        for (host, other) in [(0, 1), (1, 0)] {
            let address = IpAddr::V4(host_addresses[other]);
            let peer = Peer {
                mac: mac_for(address),
                addresses: vec![address],
                vtep: cluster.hosts[other].vtep,
                sources: Vec::new(),
            };
            let mut mesh = Overlay { ingress: true, ..cluster.overlay(host, MESH_VNI) };
            mesh.peers.insert(PeerKey::new("host"), Arc::new(peer));

            let member =
                MeshMember { network: "mesh".into(), address: host_addresses[host], ports: ports.clone() };
            cluster.desired[host].networks.insert("mesh".into(), mesh.into());
            cluster.desired[host].mesh = Mesh::Member(member);
        }

        cluster.apply().await;
        cluster
    }

    fn overlay(&self, host: usize, vni: u8) -> Overlay {
        let peers = TASKS.iter().map(|task| peer(vni, task.number, self.hosts[task.host].vtep)).collect();
        Overlay { peers, ..overlay(vni, self.hosts[host].vtep) }
    }

    pub async fn apply(&self) {
        for (host, desired) in self.hosts.iter().zip(&self.desired) {
            ensure_all(host, desired).await;
        }
    }

    /// Applies a policy in which only [`DB`] has a guard.
    pub async fn protect_db(&mut self, guard: Guard) {
        for overlay in self.desired.iter_mut().flat_map(overlays) {
            overlay.policy = Some(NetworkPolicy::new());
        }
        for task in TASKS {
            let member =
                Member { tag: Tag::of(task.name), addresses: vec![task.ipv4(), task.ipv6()], guard: None };
            self.policy(task).insert(task.name.into(), member);
        }

        self.member(DB).guard = Some(guard);
        self.apply().await;
    }

    /// The policy on the task's host.
    pub fn policy(&mut self, task: Task) -> &mut NetworkPolicy {
        overlay_mut(&mut self.desired[task.host], "red").policy.as_mut().unwrap()
    }

    pub fn member(&mut self, task: Task) -> &mut Member {
        self.policy(task).get_mut(&netdriver::SandboxKey::new(task.name)).unwrap()
    }

    pub fn sandbox(&mut self, task: Task) -> &mut Sandbox {
        self.desired[task.host].sandboxes.entry(task.name.into()).or_default()
    }

    pub fn run(&self, task: Task, line: &str) -> String {
        succeeded(&self.hosts[task.host].in_sandbox(task.name, line))
    }

    pub fn udp(&self, task: Task, address: IpAddr, port: u16) -> UdpSocket {
        self.hosts[task.host].run_in_sandbox(task.name, move || UdpSocket::bind((address, port)).unwrap())
    }

    pub fn tcp(&self, task: Task) -> Socket {
        self.hosts[task.host].run_in_sandbox(task.name, tcp_socket)
    }

    /// Returns whether the host of [`DB`] has counted the flow.
    pub async fn has_counted(&self, netns: &Netns, flow: &Flow) -> bool {
        let flows = self.hosts[DB.host].driver.namespaces.read_flows(netns).await.unwrap();
        flows.iter().any(|(found, count)| found == flow && *count > 0)
    }
}
