//! The JSON of a task, as `task inspect` prints it.

use proto::model::{Attachment, Health, Task, TaskState};

use crate::answer::{common, task as json};
use crate::units::timestamp;
use crate::{parts, port, service};

pub fn inspect(task: &Task) -> json::Task {
    json::Task {
        id: task.id.to_string(),
        meta: parts::meta(&task.meta),
        annotations: parts::annotations(&task.annotations),
        spec: service::task_template(&task.spec),
        service_id: task.service.to_string(),
        slot: task.slot.0,
        node_id: task.node.as_ref().map(ToString::to_string).unwrap_or_default(),
        status: status(task),
        desired_state: task.desired.name().into(),
        networks_attachments: task.attachments.iter().map(attachment).collect(),
        job_iteration: common::Version { index: task.job_iteration },
        assigned_generic_resources: task.generic_resources.iter().map(parts::generic_resource).collect(),
    }
}

fn attachment(attachment: &Attachment) -> json::Attachment {
    json::Attachment {
        network: json::Network { id: attachment.network.to_string(), details: None },
        addresses: parts::texts(&attachment.addresses),
    }
}

fn status(task: &Task) -> json::TaskStatus {
    let status = &task.status;
    json::TaskStatus {
        timestamp: timestamp(status.timestamp),
        state: status.state.name().into(),
        message: status.message.clone(),
        error: status.err.clone(),
        container_status: status.container.as_ref().map(|container| json::ContainerStatus {
            container_id: container.container_id.clone(),
            pid: container.pid,
            exit_code: container.exit_code,
            health: container.health.as_ref().map(health),
        }),
        port_status: json::PortStatus {
            ports: port::inspect(task.host_ports().filter(|_| status.state == TaskState::Running)),
        },
    }
}

fn health(health: &Health) -> common::Health {
    let log = health.probes.iter().map(|probe| common::Probe {
        start: timestamp(probe.started),
        end: timestamp(probe.ended),
        exit_code: probe.exit_code.into(),
        output: probe.output.clone(),
    });
    common::Health {
        status: health.state.name().into(),
        failing_streak: health.failing_streak,
        log: log.collect(),
    }
}
