//! Creates objects in each of the compared systems, one at a time, with payloads of the same size.
//!
//! An object is a config or a service without replicas, a key of etcd or a config of Docker. The service is the largest
//! of them, and the only one that control loops process. All members are called over their unix socket,
//! without TLS, by HTTP/2 (gRPC) or, in Docker's case, HTTP/1.1.

#![allow(dead_code, reason = "no bench uses all of it")]

mod engine;
mod etcd;
mod swarmd;

use e2e::bench::etcd::Etcd;
use e2e::docker::DockerSwarm;
use e2e::{Host, Lab, cpu_ticks};
use tonic::transport::{Channel, Endpoint};

/// The size of a service's label, a key's value or a config.
const PAYLOAD_BYTES: usize = 256;

/// The members of one of the compared clusters.
#[derive(Clone, Debug)]
pub struct Members {
    pub name: &'static str,
    protocol: Protocol,
    /// The path of each member's socket.
    pub sockets: Vec<String>,
    pids: Vec<i32>,
}

#[derive(Clone, Copy, Debug)]
enum Protocol {
    Control,
    KeyValue,
    Engine,
}

impl Members {
    pub fn of_swarmd(lab: &Lab) -> Self {
        Self::of_hosts(lab.hosts())
    }

    /// The managers of one swarm, on these hosts.
    pub fn of_hosts(hosts: &[Host]) -> Self {
        let socket = |host: &Host| host.socket().trim_start_matches("unix://").to_owned();
        let sockets = hosts.iter().map(socket).collect();
        let pids = hosts.iter().map(Host::pid).collect();
        Self { name: "swarmd", protocol: Protocol::Control, sockets, pids }
    }

    pub fn of_etcd(etcd: &Etcd<'_>) -> Self {
        Self { name: "etcd", protocol: Protocol::KeyValue, sockets: etcd.sockets(), pids: etcd.pids() }
    }

    pub fn of_docker(docker: &DockerSwarm<'_>) -> Self {
        let sockets = docker.daemons().iter().map(|daemon| daemon.socket_path()).collect();
        let pids = docker.daemons().iter().map(|daemon| daemon.pid()).collect();
        Self { name: "docker", protocol: Protocol::Engine, sockets, pids }
    }

    /// Returns the CPU time of all members so far.
    pub fn cpu_seconds(&self) -> f64 {
        self.pids.iter().filter_map(|pid| cpu_ticks(*pid)).sum::<u64>() as f64 / 100.0
    }

    /// Returns which member of etcd is the leader, counted from 0; none for the other systems.
    pub async fn etcd_leader(&self) -> Option<usize> {
        for number in 0..self.sockets.len() {
            if let Ok(Connection::Etcd(mut client)) = self.connect(number).await
                && client.is_leader().await == Ok(true)
            {
                return Some(number);
            }
        }
        None
    }

    /// Returns the size of a snapshot that etcd sends.
    pub async fn snapshot_bytes(&self) -> usize {
        match self.connect(0).await {
            Ok(Connection::Etcd(mut client)) => client.snapshot_bytes().await.unwrap_or_default(),
            _ => 0,
        }
    }

    /// Opens a connection to member `number`, counted from 0.
    pub async fn connect(&self, number: usize) -> Result<Connection, String> {
        let socket = &self.sockets[number];
        Ok(match self.protocol {
            Protocol::Control => Connection::Swarmd(swarmd::Client::new(channel(socket).await?)),
            Protocol::KeyValue => Connection::Etcd(etcd::Client::new(channel(socket).await?)),
            Protocol::Engine => Connection::Docker(engine::Client::connect(socket).await?),
        })
    }
}

async fn channel(socket: &str) -> Result<Channel, String> {
    let endpoint = Endpoint::try_from(format!("unix://{socket}")).map_err(|error| error.to_string())?;
    endpoint.connect().await.map_err(|error| format!("cannot connect to {socket}: {error:?}"))
}

#[derive(Debug)]
pub enum Connection {
    Swarmd(swarmd::Client),
    Etcd(etcd::Client),
    Docker(engine::Client),
}

impl Connection {
    /// Creates an object that does not exist yet. The error is the member's message.
    pub async fn create(&mut self, name: &str) -> Result<(), String> {
        match self {
            Self::Swarmd(client) => client.create_service(name).await,
            Self::Etcd(client) => client.put(name).await,
            Self::Docker(client) => client.create_config(name).await,
        }
    }

    /// Like `create`, but the object of swarmd is a config.
    pub async fn create_config(&mut self, name: &str) -> Result<(), String> {
        match self {
            Self::Swarmd(client) => client.create_config(name).await,
            other => other.create(name).await,
        }
    }
}

/// Returns text that differs from name to name.
fn payload(name: &str) -> String {
    name.chars().chain(std::iter::once('-')).cycle().take(PAYLOAD_BYTES).collect()
}
