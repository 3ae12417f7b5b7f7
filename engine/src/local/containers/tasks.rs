//! The swarm's tasks as users of this machine see them. They may look at them and signal them; all else is up to the swarm.

use std::sync::Arc;

use ipnet::IpNet;
use netdriver::SandboxKey;
use proto::model::Network;

use super::stop::GRACE;
use super::{Container, Error, Spec, State, Status, StopOptions};
use crate::Owner;
use crate::local::networks::{Attached, ContainerState, EndpointConfig, EndpointState, Lease};
use crate::network::Networks;
use crate::network_config::Attachment;
use crate::runtime::containerd::{Containerd, ProcessId};
use crate::runtime::{self, ContainerConfig, ContainerDetails, Runtime, Signal};

pub(crate) const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";

#[derive(Clone)]
pub struct SwarmTasks {
    runtime: Arc<Containerd>,
    networks: Networks,
}

impl SwarmTasks {
    pub(in crate::local) fn new(runtime: Arc<Containerd>, networks: Networks) -> Self {
        Self { runtime, networks }
    }

    pub async fn list(&self) -> Result<Vec<Container>, Error> {
        Ok(tasks_among(self.runtime.list_details().await?))
    }

    /// Finds a task's container by its name or the beginning of its id.
    pub async fn find(&self, wanted: &str) -> Result<Container, Error> {
        // The name of a task ends with its id.
        let id = wanted.rsplit('.').next().unwrap_or_default();
        if id.is_empty() {
            return Err(Error::NotFound(wanted.to_owned()));
        }
        let mut found = tasks_among(self.runtime.find_details(id).await?);
        found.retain(|task| task.name == wanted.trim_start_matches('/') || task.id.starts_with(wanted));
        if found.len() > 1 {
            return Err(Error::Ambiguous(wanted.to_owned()));
        }
        found.pop().ok_or_else(|| Error::NotFound(wanted.to_owned()))
    }

    /// The overlay networks of a task, with its addresses.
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
        ContainerState { sandbox: Some(self.networks.sandbox_path(&key)), endpoints, ports: Vec::new() }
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
            Status::Running => self.runtime.exit_code(ProcessId { container: &task.id, exec: "" }).await,
            _ => task.state.exit_code,
        }
    }

    pub async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error> {
        Ok(self.runtime.kill(id, signal).await?)
    }

    /// The swarm sees a task that has ended, and replaces it as the service's restart policy says.
    pub async fn stop(&self, id: &str, options: StopOptions) -> Result<(), Error> {
        // `Runtime::stop` would also free the container, which the task's runner does at the same time.
        let ended = || self.runtime.exit_code(ProcessId { container: id, exec: "" });
        let stop = async {
            let signal =
                if let Some(signal) = options.signal { signal } else { self.runtime.stop_signal(id).await? };
            self.runtime.kill(id, signal).await?;
            if tokio::time::timeout(options.grace.unwrap_or(GRACE), ended()).await.is_err() {
                self.runtime.kill(id, Signal::KILL).await?;
                ended().await;
            }
            Ok(())
        };
        match stop.await {
            Ok(()) | Err(runtime::Error::NoSuchContainer { .. } | runtime::Error::NotRunning { .. }) => {
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }
}

fn lease(addresses: &[IpNet]) -> Lease {
    let mac = ethernet::interface_mac(addresses.iter().map(IpNet::addr));
    Lease { addresses: addresses.to_vec(), mac, ..Lease::default() }
}

fn tasks_among(containers: Vec<ContainerDetails>) -> Vec<Container> {
    containers.into_iter().filter(|details| Owner::SwarmTask.has(&details.state.id)).map(container).collect()
}

fn container(details: ContainerDetails) -> Container {
    let ContainerDetails {
        state: runtime::ContainerState { id, image, labels, status },
        created,
        args,
        env,
        tty,
        open_stdin,
        log_driver,
        log_options,
    } = details;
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
    let name = labels.get(TASK_NAME_LABEL).unwrap_or(&id).clone();
    let config = ContainerConfig {
        id: id.clone(),
        args,
        env,
        tty,
        open_stdin,
        labels,
        log_driver,
        log_options,
        ..ContainerConfig::default()
    };
    Container { id, name, created, spec: Arc::new(Spec { config, image, ..Spec::default() }), state }
}
