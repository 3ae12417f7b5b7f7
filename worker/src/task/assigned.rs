//! A task as a manager assigned it to this node, checked once.

use crate::task_network;
use engine::Owner;
use engine::network_config::NetworkConfig;
use ipnet::Ipv4Net;
use netdriver::HostPort;
use proto::convert::{Error, Within};
use proto::model::{Mount, NetworkMode, Task, TaskId, TaskState};
use proto::wire;

#[derive(Debug, Clone)]
pub struct AssignedTask {
    pub task: Task,
    pub network: NetworkConfig,
}

impl AssignedTask {
    pub fn id(&self) -> &TaskId {
        &self.task.id
    }

    /// Returns whether the task has a network namespace of its own.
    pub fn has_sandbox(&self) -> bool {
        self.task.spec.network_mode != NetworkMode::Host && self.network_owner().is_none()
    }

    /// The task whose network namespace this one joins.
    pub fn network_owner(&self) -> Option<&TaskId> {
        self.task.namespace_owner.as_ref().filter(|_| self.task.spec.network_owner.is_some())
    }

    /// The task whose PID or IPC namespace this one joins.
    pub fn process_owner(&self) -> Option<&TaskId> {
        let container = &self.task.spec.container;
        let joins = container.pid.service().or(container.ipc.service()).is_some();
        self.task.namespace_owner.as_ref().filter(|_| joins)
    }

    /// Returns whether the task is on no network but reaches the outside. Its host name then stands for the address that it has for this.
    pub fn is_only_outbound(&self) -> bool {
        self.has_sandbox() && self.network.attachments.is_empty() && self.network.has_outbound_access()
    }

    /// Returns whether all of the task's traffic crosses devices that this node can fence.
    pub fn can_be_fenced(&self) -> bool {
        self.has_sandbox()
            && self.network.attachments.iter().all(|attachment| attachment.network.is_overlay())
    }

    pub fn goal(&self) -> Goal {
        Goal::new(self.task.desired, self.task.status.state)
    }

    /// Returns whether the task needs something that its predecessor holds until it has stopped, or a
    /// process that may have ended by then.
    pub fn has_exclusive_resources(&self) -> bool {
        !self.network.host_ports.is_empty()
            || self.process_owner().is_some()
            || self.task.spec.has_volume_of_plugin()
            || self.network.attachments.iter().any(|attachment| !attachment.network.is_overlay())
    }

    /// Returns whether mounting its volumes depends on another program or machine.
    pub fn has_remote_volume(&self) -> bool {
        let mut drivers = self.task.spec.container.mounts.iter().filter_map(Mount::volume_driver);
        self.task.spec.has_volume_of_plugin() || drivers.any(|driver| !driver.options.is_empty())
    }
}

impl TryFrom<wire::Task> for AssignedTask {
    type Error = Error;

    fn try_from(task: wire::Task) -> Result<Self, Error> {
        if !Owner::SwarmTask.has(&task.id) {
            return Err(Error::invalid("task.id", &task.id, "an id that no container of a user can have"));
        }
        let mut network = task_network::from_task(&task)?;
        let task = Task::try_from(task).within("task")?;
        if task.disables_ipv6() {
            restrict_to_ipv4(&mut network.host_ports);
        }
        Ok(Self { task, network })
    }
}

/// The node then refuses clients of IPv6, which would otherwise wait for an answer.
fn restrict_to_ipv4(ports: &mut Vec<HostPort>) {
    ports.retain_mut(|port| {
        port.restriction.host_ip.get_or_insert(Ipv4Net::default().into()).addr().is_ipv4()
    });
}

/// The state that the managers want for a task of this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Goal {
    /// The task may start. Otherwise it is prepared and waits.
    pub run: bool,
    /// The task must end.
    pub stop: bool,
    /// The task is no longer assigned to this node: it must end, and everything that belongs to it is removed.
    pub remove: bool,
}

impl Goal {
    /// Reads only the states of the task, since the networks of an ended task may not exist any more.
    pub fn from_wire(task: &wire::Task) -> Self {
        let known = task.status.as_ref().map_or(TaskState::New, |status| status.state().into());
        Self::new(task.desired_state().into(), known)
    }

    /// `known` is the state that the managers have of the task. If they consider it ended, its addresses may belong to
    /// another task already, so it must stop whatever is desired.
    fn new(desired: TaskState, known: TaskState) -> Self {
        let run = matches!(desired, TaskState::Running | TaskState::Complete);
        Self { run, stop: known.is_terminal() || desired > TaskState::Complete, remove: false }
    }

    pub fn ends(self) -> bool {
        self.stop || self.remove
    }
}
