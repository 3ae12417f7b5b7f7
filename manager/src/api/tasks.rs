//! Tasks. The control loops create and stop them; here they are shown, and can be removed.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use proto::model::{Task, TaskState};
use proto::wire::{
    self, GetTaskRequest, GetTaskResponse, ListTasksRequest, ListTasksResponse, RemoveTaskRequest,
    RemoveTaskResponse,
};
use raft_store::Tables;
use tonic::Status;

use super::Control;
use super::clients::Client;
use super::filter::{common, matches_any};
use super::services::{RUNTIME, is_up_to_date};
use crate::error::{Error, status};
use crate::loops::orchestrator::wait_reasons;

pub(super) async fn get(
    api: &Control,
    client: Client,
    request: GetTaskRequest,
) -> Result<GetTaskResponse, Status> {
    let view = api.store.view();
    let task = find(&view, &request.task_id)?;
    Ok(GetTaskResponse { task: with_wait_reasons(api, client, &view, &[task]).pop() })
}

pub(super) async fn list(
    api: &Control,
    client: Client,
    request: ListTasksRequest,
) -> Result<ListTasksResponse, Status> {
    let view = api.store.view();
    let filters = request.filters.unwrap_or_default();
    let tasks = candidates(&view, &filters).into_iter().filter(|task| matches(&view, &filters, task));
    Ok(ListTasksResponse { tasks: with_wait_reasons(api, client, &view, &tasks.collect::<Vec<_>>()) })
}

/// Converts the tasks. The message of one that is held back says what it waits for.
fn with_wait_reasons(api: &Control, client: Client, view: &Tables, tasks: &[&Arc<Task>]) -> Vec<wire::Task> {
    let now = api.store.clock().now();
    let services: HashSet<_> = tasks.iter().map(|task| &task.service).collect();
    let services = services.into_iter().filter_map(|id| view.service(id));
    let mut reasons: HashMap<_, _> = services.flat_map(|service| wait_reasons(view, service, now)).collect();
    let convert = |task: &Task| {
        let mut shown = wire::Task::from(task);
        if let Some((status, reason)) = shown.status.as_mut().zip(reasons.remove(&task.id)) {
            status.message = reason;
        }
        client.task(shown)
    };
    tasks.iter().copied().map(Arc::as_ref).map(convert).collect()
}

/// The tasks among which the matching ones are, from the index that narrows them down most.
fn candidates<'a>(tables: &'a Tables, filters: &wire::list_tasks_request::Filters) -> Vec<&'a Arc<Task>> {
    if let [service] = filters.service_ids.as_slice() {
        return tables.tasks_by_service(&service.as_str().into()).collect();
    }
    if let [node] = filters.node_ids.as_slice() {
        return tables.tasks_by_node(&node.as_str().into()).collect();
    }
    tables.tasks().collect()
}

fn matches(tables: &Tables, filters: &wire::list_tasks_request::Filters, task: &Task) -> bool {
    let desired = i32::from(wire::TaskState::from(task.desired));
    common!(filters).matches(task.id.as_str(), &task.annotations.name, &task.annotations.labels)
        && matches_any(&filters.service_ids, |service| service == task.service.as_str())
        && matches_any(&filters.node_ids, |node| task.node.as_ref().is_some_and(|id| id.as_str() == node))
        && matches_any(&filters.desired_states, |state| *state == desired)
        && matches_any(&filters.runtimes, |runtime| runtime == RUNTIME)
        && (!filters.up_to_date || is_up_to_date(tables, task))
}

/// A task that may still run keeps its addresses until its node has stopped it, so it is removed only then.
pub(super) async fn remove(api: &Control, request: RemoveTaskRequest) -> Result<RemoveTaskResponse, Status> {
    let removed = api.store.update(|tx| {
        let task = find(tx, &request.task_id)?;
        let never_ran = task.node.is_none() || task.status.state < TaskState::Assigned;
        if never_ran || task.status.state.is_terminal() {
            let id = task.id.clone();
            tx.remove(id);
        } else {
            let mut task = Task::clone(task);
            task.desired = TaskState::Remove;
            tx.update(task);
        }
        Ok(())
    });
    removed.await.map_err(status)?;
    Ok(RemoveTaskResponse {})
}

fn find<'a>(tables: &'a Tables, id: &str) -> Result<&'a Arc<Task>, Error> {
    tables.task(&id.into()).ok_or_else(|| Error::not_found("task", id))
}
