//! The JSON of a task, as `task inspect` prints it.

use proto::model::{Health, Task, TaskState};
use serde_json::{Value, json};

use super::{generic_resource, members, object, port, service};
use crate::timestamp;

pub fn inspect(task: &Task) -> Value {
    let mut json = object(task.id.as_str(), &task.meta);
    let attachments = task.attachments.iter().map(|attachment| {
        json!({
            "Network": { "ID": attachment.network.as_str() },
            "Addresses": attachment.addresses.iter().map(ToString::to_string).collect::<Vec<_>>(),
        })
    });
    json.append(&mut members([
        ("Name", task.annotations.name.as_str().into()),
        ("Labels", json!(task.annotations.labels)),
        ("Spec", service::task_template(&task.spec)),
        ("ServiceID", task.service.as_str().into()),
        ("Slot", task.slot.0.into()),
        ("NodeID", task.node.as_ref().map_or("", |node| node.as_str()).into()),
        ("Status", status(task)),
        ("DesiredState", task.desired.name().into()),
        ("NetworksAttachments", attachments.collect()),
    ]));
    if task.job_iteration > 0 {
        json.insert("JobIteration".into(), json!({ "Index": task.job_iteration }));
    }
    if !task.generic_resources.is_empty() {
        json.insert(
            "AssignedGenericResources".into(),
            task.generic_resources.iter().map(generic_resource).collect(),
        );
    }
    json.into()
}

fn status(task: &Task) -> Value {
    let mut status = json!({
        "Timestamp": timestamp(task.status.timestamp),
        "State": task.status.state.name(),
        "Message": task.status.message,
    });
    if !task.status.err.is_empty() {
        status["Err"] = task.status.err.clone().into();
    }
    let ports = port::inspect(task.host_ports().filter(|_| task.status.state == TaskState::Running));
    if !ports.is_empty() {
        status["PortStatus"] = json!({ "Ports": ports });
    }
    if let Some(container) = &task.status.container {
        status["ContainerStatus"] = json!({
            "ContainerID": container.container_id, "PID": container.pid, "ExitCode": container.exit_code,
        });
        if let Some(health) = &container.health {
            status["ContainerStatus"]["Health"] = self::health(health);
        }
    }
    status
}

/// The health of the container, with the fields that `docker container inspect` has.
fn health(health: &Health) -> Value {
    let log = health.probes.iter().map(|probe| {
        json!({
            "Start": timestamp(probe.started),
            "End": timestamp(probe.ended),
            "ExitCode": probe.exit_code,
            "Output": probe.output,
        })
    });
    json!({
        "Status": health.state.name(),
        "FailingStreak": health.failing_streak,
        "Log": log.collect::<Vec<_>>(),
    })
}
