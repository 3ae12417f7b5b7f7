//! The swarm's tasks as users of this machine see them. They may look at them and signal them; all else is up to the swarm.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use metrics::Scrape;
use netdriver::{HostPort, SandboxKey};
use proto::model::Network;

use super::model::GRACE;
use super::{Container, Containers, Error, Spec, State, Status, StopOptions, task_metrics};
use crate::blocking::blocking;
use crate::health::HealthCheck;
use crate::network::Networks;
use crate::network::local::{Attached, ContainerState, EndpointConfig, EndpointState, Lease, Sandbox};
use crate::network_config::{Attachment, PortForward};
use crate::owner::TASK_NAME_LABEL;
use crate::runtime::containerd::Containerd;
use crate::runtime::{self, ContainerDetails, ProcessId, Runtime, Signal};
use crate::{Owner, dns};

/// Asking for it is the cheapest question to containerd.
const NO_CONTAINER: &str = "none";

#[derive(Clone)]
pub struct SwarmTasks {
    runtime: Arc<Containerd>,
    containers: Containers,
    networks: Networks,
}

impl SwarmTasks {
    pub(crate) fn new(runtime: Arc<Containerd>, containers: Containers, networks: Networks) -> Self {
        Self { runtime, containers, networks }
    }

    pub async fn list(&self) -> Result<Vec<Container>, Error> {
        Ok(self.tasks_among(self.runtime.inventory.list_details().await?))
    }

    /// Fails if containerd does not answer. The figures are collected before that.
    pub async fn collect_metrics(&self, scrape: &Scrape) -> Result<(), Error> {
        let (tasks, runtime, scrape) =
            (self.containers.measure_tasks().await, self.runtime.clone(), scrape.clone());
        blocking(move || task_metrics::collect(&scrape, tasks, |id| runtime.control.details(id))).await;
        self.runtime.inspect(NO_CONTAINER).await?;
        Ok(())
    }

    /// Finds a task's container by its name or the beginning of its id.
    pub async fn find(&self, wanted: &str) -> Result<Container, Error> {
        // The name of a task ends with its id.
        let id = wanted.rsplit('.').next().unwrap_or_default();
        if id.is_empty() {
            return Err(Error::NotFound(wanted.to_owned()));
        }
        let mut found = self.tasks_among(self.runtime.inventory.find_details(id).await?);
        found.retain(|task| task.name == wanted.trim_start_matches('/') || task.id.starts_with(wanted));
        if found.len() > 1 {
            return Err(Error::Ambiguous(wanted.to_owned()));
        }
        found.pop().ok_or_else(|| Error::NotFound(wanted.to_owned()))
    }

    fn tasks_among(&self, containers: Vec<ContainerDetails>) -> Vec<Container> {
        let details = containers.into_iter().filter(|details| Owner::SwarmTask.has(&details.state.id));
        let mut tasks = Vec::from_iter(details.map(container));
        for task in &mut tasks {
            task.state.health = self.containers.published_health(&task.id);
        }
        tasks
    }

    /// The check that the task runs, from its service and its image.
    pub async fn health_check(&self, id: &str) -> Result<Option<HealthCheck>, Error> {
        Ok(self.containers.health_check(id).await?)
    }

    /// The networks of a task with its addresses, and its ports in host mode.
    pub async fn networks(&self, id: &str) -> ContainerState {
        let key = SandboxKey::new(id);
        let Some(sandbox) = self.networks.sandbox_state(&key, None).await else {
            return ContainerState::default();
        };
        let endpoint = |Attachment { network, addresses }: &Attachment| EndpointState {
            config: EndpointConfig { network: network.name.clone(), ..EndpointConfig::default() },
            network_id: network.id.to_string(),
            lease: Some(lease(addresses)),
            dns_names: Vec::new(),
        };
        let endpoints = sandbox.network.all_attachments().map(endpoint).collect();
        let ports = sandbox.network.host_ports.iter().flat_map(forwards).collect();
        ContainerState { sandbox: Some(self.networks.sandbox_path(&key)), endpoints, ports }
    }

    /// Each task of this machine, once for each of its networks.
    pub async fn attachments(&self) -> Result<Vec<(Arc<Network>, Attached)>, Error> {
        let mut found = Vec::new();
        // A node without an underlay is in no swarm, and need not ask containerd.
        let tasks = if self.networks.underlay().is_some() { self.list().await? } else { Vec::new() };
        for Container { id, name, .. } in tasks {
            let Some(sandbox) = self.networks.sandbox_state(&SandboxKey::new(&*id), None).await else {
                continue;
            };
            for Attachment { network, addresses } in sandbox.network.all_attachments() {
                let attached = Attached { id: id.clone(), name: name.clone(), lease: lease(addresses) };
                found.extend(network.object.clone().map(|network| (network, attached)));
            }
        }
        Ok(found)
    }

    /// Returns the exit code when the task has ended.
    pub async fn wait(&self, task: &Container) -> u32 {
        match task.state.status {
            Status::Running => {
                self.runtime.control.exit_code(ProcessId { container: &task.id, exec: "" }).await
            }
            _ => task.state.exit_code,
        }
    }

    pub async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error> {
        Ok(self.runtime.kill(id, signal).await?)
    }

    /// The swarm sees a task that has ended, and replaces it as the service's restart policy says.
    pub async fn stop(&self, id: &str, options: StopOptions) -> Result<(), Error> {
        // `Runtime::stop` would also free the container, which the task's runner does at the same time.
        let ended = || self.runtime.control.exit_code(ProcessId { container: id, exec: "" });
        let stop = async {
            let signal = if let Some(signal) = options.signal {
                signal
            } else {
                self.runtime.inventory.stop_signal(id).await?
            };
            self.runtime.kill(id, signal).await?;
            if tokio::time::timeout(options.grace.unwrap_or(GRACE), ended()).await.is_err() {
                self.runtime.kill(id, Signal::KILL).await?;
                ended().await;
            }
            Ok(())
        };
        match stop.await {
            Ok(()) | Err(crate::Error::NoSuchContainer { .. } | crate::Error::NotRunning { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// The sandbox of a task, for a container that shares it.
pub(super) fn sandbox_of(task: &Container) -> Sandbox {
    let config = &task.spec.config;
    let own = config.hosts.iter().filter(|entry| entry.names.contains(&config.hostname));
    Sandbox {
        netns: (!config.host_network).then(|| config.netns.clone()),
        addresses: own.map(|entry| entry.address).collect(),
        nameservers: config.nameservers.clone().unwrap_or_else(|| vec![dns::ADDRESS.into()]),
        host_address: config.host_network.then_some(Ipv4Addr::LOCALHOST.into()),
        default_bridge_address: None,
    }
}

/// Docker's API cannot say that a port is restricted to a subnet, so such a port has the whole family.
fn forwards(HostPort { port, target, restriction }: &HostPort) -> Vec<PortForward> {
    let all: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let addresses = match restriction.host_ip {
        Some(net) if net.prefix_len() == net.max_prefix_len() => vec![net.addr()],
        Some(net) => vec![all[usize::from(net.addr().is_ipv6())]],
        None => all.into_iter().filter(|address| address.is_ipv4() || netdriver::has_ipv6()).collect(),
    };
    let forward = |host_address| PortForward {
        protocol: port.transport,
        host_address,
        host_port: port.number,
        container_port: *target,
    };
    addresses.into_iter().map(forward).collect()
}

fn lease(addresses: &[IpNet]) -> Lease {
    let mac = ethernet::interface_mac(addresses.iter().map(IpNet::addr));
    Lease { addresses: addresses.to_vec(), mac, ..Lease::default() }
}

fn container(details: ContainerDetails) -> Container {
    let ContainerDetails { state: runtime::ContainerState { id, status, .. }, created, config } = details;
    let state = match status {
        runtime::Status::Created => State::default(),
        runtime::Status::Running { pid } => {
            State { status: Status::Running, pid, started: Some(created), ..State::default() }
        }
        runtime::Status::Exited(exit) => State {
            status: Status::Exited,
            exit_code: exit.code,
            oom_killed: exit.oom,
            started: Some(created),
            finished: Some(exit.at),
            ..State::default()
        },
    };
    let name = config.labels.get(TASK_NAME_LABEL).unwrap_or(&id).clone();
    let image = if config.image_name.is_empty() { &config.image } else { &config.image_name }.clone();
    // The id of an image is its digest.
    let image_id = config.image.split_once('@').map(|(_, digest)| digest.to_owned()).unwrap_or_default();
    Container {
        id,
        name,
        created,
        spec: Arc::new(Spec { config, image, image_id, ..Spec::default() }),
        state,
    }
}
