//! The tasks of a service or a node: those that do not run yet, then those that run, then those that have ended.

use std::cmp::Reverse;
use std::sync::Arc;

use proto::model::{Slot, Task, TaskState};
use proto::stats::{Query, Severity, TaskList, TaskSummary};

use super::query::{Selection, window};
use super::resources;
use crate::error::Error;
use crate::features::monitoring::problems::Snapshot;
use crate::rules::condition::explained;
use crate::rules::tasks::wait_reason::wait_reasons_of;

pub(super) fn list(snapshot: &Snapshot, query: &Query) -> Result<TaskList, Error> {
    let (tables, selection) = (&snapshot.tables, Selection::new(query)?);
    let ([id], "") = (&query.ids[..], &*query.search) else {
        return Err(Error::Refused {
            field: "ids".into(),
            reason: "give the id of one service or node, and no search".into(),
        });
    };
    let service = tables
        .service(&id.as_str().into())
        .filter(|service| selection.has_stack_of(&service.spec.annotations));
    let mut tasks = match service {
        Some(service) => Vec::from_iter(tables.tasks().by_service(&service.id)),
        None => {
            Vec::from_iter(tables.tasks().by_node(&id.as_str().into()).filter(|_| selection.is_whole_swarm()))
        }
    };
    if service.is_none() {
        tasks.sort_by_key(|task| (&task.service_annotations.name, task.slot));
    }
    let mut up_to_date = 0;
    let [mut waiting, mut running, mut ended] = [const { Vec::new() }; 3];
    for task in tasks {
        match severity(task) {
            Severity::Changing | Severity::Warning => waiting.push(task),
            Severity::Healthy => {
                up_to_date += u64::from(service.is_some_and(|service| task.is_current_for(service)));
                running.push(task);
            }
            Severity::Idle | Severity::Critical => ended.push(task),
        }
    }
    ended.sort_by_cached_key(|task| Reverse(task.status.since()));
    let tasks = [waiting, running, ended].concat();
    let total = tasks.len() as u32;
    let shown = Vec::from_iter(window(tasks, query.offset, query.limit));
    let mut reasons = wait_reasons_of(tables, &shown, snapshot.now);
    let tasks = shown.iter().map(|task| summary(snapshot, task, reasons.remove(&task.id))).collect();
    Ok(TaskList { tasks, total, up_to_date })
}

fn severity(task: &Task) -> Severity {
    match task.status.state {
        TaskState::Failed | TaskState::Rejected => Severity::Critical,
        state if state.is_terminal() || task.desired >= TaskState::Shutdown => Severity::Idle,
        TaskState::Running => Severity::Healthy,
        _ if task.status.err.is_empty() => Severity::Changing,
        _ => Severity::Warning,
    }
}

fn summary(snapshot: &Snapshot, task: &Arc<Task>, wait_reason: Option<String>) -> TaskSummary {
    let (status, service) = (&task.status, &task.service_annotations.name);
    let node = task.node.as_ref().and_then(|id| snapshot.tables.node(id));
    let progress =
        Some(&status.message).filter(|_| status.state == TaskState::Preparing && status.err.is_empty());
    let is_stopping = task.desired >= TaskState::Shutdown && !status.state.is_terminal();
    let state = if is_stopping { "stopping" } else { status.state.name() };
    TaskSummary {
        id: task.id.to_string(),
        name: match (task.slot, node) {
            (Slot(0), Some(node)) => format!("{service}.{}", node.name()),
            (Slot(slot), _) => format!("{service}.{slot}"),
        },
        condition: Some(explained(
            severity(task),
            state,
            wait_reason.as_ref().or(progress).unwrap_or(&status.err),
        )),
        service: service.clone(),
        node_id: node.map(|node| node.id.to_string()).unwrap_or_default(),
        node: node.map(|node| node.name().to_owned()).unwrap_or_default(),
        image: task.spec.container.image.clone(),
        since: Some(status.since().into()),
        load: snapshot.stats.task_load(task, snapshot.now),
        limit: Some(resources(task.spec.limits, 1)),
    }
}
