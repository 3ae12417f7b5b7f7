//! Converts tasks.

use std::sync::Arc;
use std::time::SystemTime;

use super::enums::enum_in;
use super::scalar::{
    annotations_in, annotations_out, each, id, meta_in, meta_out, optional_id, parse, required, time_in,
    time_out, version_in, version_out,
};
use super::{Error, Within};
use crate::model::{
    Attachment, ContainerStatus, Endpoint, Health, MountFacts, Slot, Task, TaskId, TaskSpec, TaskState,
    TaskStatus,
};
use crate::{legacy, wire};

impl TryFrom<wire::Task> for Task {
    type Error = Error;

    fn try_from(task: wire::Task) -> Result<Self, Error> {
        Self::from_wire(task, None)
    }
}

impl Task {
    /// A `known_spec` replaces the message's own, for callers that decode a shared spec only once.
    pub fn from_wire(task: wire::Task, known_spec: Option<Arc<TaskSpec>>) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", task.id)?,
            meta: meta_in(task.meta)?,
            spec: match known_spec {
                Some(spec) => spec,
                None => Arc::new(required("spec", task.spec)?.try_into().within("spec")?),
            },
            spec_version: version_in(task.spec_version),
            service: id("service_id", task.service_id)?,
            slot: Slot(task.slot),
            node: optional_id(task.node_id),
            annotations: annotations_in(task.annotations),
            service_annotations: annotations_in(task.service_annotations),
            status: required("status", task.status)?.try_into().within("status")?,
            desired: enum_in::<wire::TaskState, _>("desired_state", task.desired_state)?,
            attachments: each("networks", task.networks, Attachment::try_from)?,
            endpoint: task.endpoint.map(Endpoint::try_from).transpose().within("endpoint")?,
            log_driver: task.log_driver.map(Into::into),
            job_iteration: version_in(task.job_iteration),
            namespace_owner: optional_id(task.network_owner_id),
            swarm_image: optional_id(task.swarm_image_digest),
            healthy_dependencies: task.healthy_dependency_ids.into_iter().map(Into::into).collect(),
            generic_resources: each(
                "assigned_generic_resources",
                task.assigned_generic_resources,
                TryInto::try_into,
            )?,
        })
    }
}

/// Writes only the ids of the networks. The dispatcher adds the parts that a node needs.
impl From<&Task> for wire::Task {
    fn from(task: &Task) -> Self {
        Self { spec: Some(task.spec.as_ref().into()), ..Self::without_spec(task) }
    }
}

impl wire::Task {
    /// Converts all other fields, for callers that encode a shared spec only once.
    pub fn without_spec(task: &Task) -> Self {
        Self {
            id: task.id.as_str().into(),
            meta: meta_out(&task.meta),
            spec: None,
            spec_version: version_out(task.spec_version),
            service_id: task.service.as_str().into(),
            slot: task.slot.0,
            node_id: task.node.clone().map(String::from).unwrap_or_default(),
            annotations: annotations_out(&task.annotations),
            service_annotations: annotations_out(&task.service_annotations),
            status: Some(wire::TaskStatus { port_status: port_status(task), ..(&task.status).into() }),
            desired_state: wire::TaskState::from(task.desired).into(),
            networks: task.attachments.iter().map(Into::into).collect(),
            endpoint: task.endpoint.as_ref().map(Into::into),
            log_driver: task.log_driver.as_ref().map(Into::into),
            job_iteration: version_out(task.job_iteration).filter(|_| task.job_iteration > 0),
            healthy_dependency_ids: task.healthy_dependencies.iter().map(ToString::to_string).collect(),
            swarm_image_digest: task.swarm_image.as_ref().map(ToString::to_string).unwrap_or_default(),
            network_owner_id: task.namespace_owner.as_ref().map(ToString::to_string).unwrap_or_default(),
            assigned_generic_resources: task.generic_resources.iter().map(Into::into).collect(),
        }
    }
}

fn port_status(task: &Task) -> Option<wire::PortStatus> {
    let ports: Vec<_> =
        task.host_ports().filter(|_| task.status.state == TaskState::Running).map(Into::into).collect();
    (!ports.is_empty()).then_some(wire::PortStatus { ports })
}

impl TryFrom<wire::TaskStatus> for TaskStatus {
    type Error = Error;

    fn try_from(status: wire::TaskStatus) -> Result<Self, Error> {
        let state = enum_in::<wire::TaskState, _>("state", status.state)?;
        let (cause, is_given_up) = match status.cause {
            // The cause of a later release counts as any other.
            Some(_) => (status.cause().into(), status.is_given_up),
            None => (
                legacy::task_cause(state, &status.message, &status.err),
                legacy::is_given_up(state, &status.err),
            ),
        };

        let container = status.runtime_status.map(|runtime| {
            let wire::task_status::RuntimeStatus::Container(container) = runtime;
            ContainerStatus::try_from(container)
        });
        Ok(Self {
            timestamp: time_in("timestamp", status.timestamp)?.unwrap_or(SystemTime::UNIX_EPOCH),
            state,
            message: status.message,
            err: status.err,
            cause,
            is_given_up,
            container: container.transpose().within("container")?,
            applied_by: status.applied_by,
            applied_at: time_in("applied_at", status.applied_at)?,
        })
    }
}

/// Reads the task that the status of a service blames. Releases up to 0.4 name it only in their `message`.
pub(super) fn failed_task_in(id: Option<String>, message: &str) -> Option<TaskId> {
    id.map_or_else(|| legacy::failed_task(message), optional_id)
}

pub(super) fn failed_task_out(task: Option<&TaskId>) -> String {
    task.map(ToString::to_string).unwrap_or_default()
}

impl TryFrom<wire::ContainerStatus> for ContainerStatus {
    type Error = Error;

    fn try_from(status: wire::ContainerStatus) -> Result<Self, Error> {
        Ok(Self {
            container_id: status.container_id,
            pid: status.pid,
            exit_code: status.exit_code,
            health: status.health.map(Health::try_from).transpose().within("health")?,
            kept_data: status.kept_data.into_iter().map(Into::into).collect(),
            mounts: MountFacts::new(status.blank_mounts, status.shared_mounts),
            restarts: status.restarts,
        })
    }
}

impl From<&TaskStatus> for wire::TaskStatus {
    fn from(status: &TaskStatus) -> Self {
        let container = status.container.as_ref().map(|container| {
            wire::task_status::RuntimeStatus::Container(wire::ContainerStatus {
                container_id: container.container_id.clone(),
                pid: container.pid,
                exit_code: container.exit_code,
                health: container.health.as_ref().map(Into::into),
                kept_data: container.kept_data.iter().map(Into::into).collect(),
                blank_mounts: container.mounts.blank().to_vec(),
                shared_mounts: container.mounts.shared().to_vec(),
                restarts: container.restarts,
            })
        });
        Self {
            timestamp: time_out(status.timestamp),
            state: wire::TaskState::from(status.state).into(),
            message: status.message.clone(),
            err: status.err.clone(),
            cause: Some(wire::task_status::Cause::from(status.cause).into()),
            is_given_up: status.is_given_up,
            applied_by: status.applied_by.clone(),
            applied_at: status.applied_at.and_then(time_out),
            runtime_status: container,
            port_status: None,
        }
    }
}

impl TryFrom<wire::NetworkAttachment> for Attachment {
    type Error = Error;

    fn try_from(attachment: wire::NetworkAttachment) -> Result<Self, Error> {
        let network = required("network", attachment.network)?;
        Ok(Self {
            network: id("network.id", network.id)?,
            addresses: each("addresses", attachment.addresses, |address| {
                parse("", &address, "an IP address with mask length")
            })?,
            aliases: attachment.aliases,
            options: attachment.driver_attachment_opts,
        })
    }
}

impl From<&Attachment> for wire::NetworkAttachment {
    fn from(attachment: &Attachment) -> Self {
        Self {
            network: Some(wire::Network { id: attachment.network.to_string(), ..Default::default() }),
            addresses: attachment.addresses.iter().map(ToString::to_string).collect(),
            aliases: attachment.aliases.clone(),
            driver_attachment_opts: attachment.options.clone(),
        }
    }
}
