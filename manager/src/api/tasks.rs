//! Tasks. The control loops create and stop them; here they are shown, and can be removed.

use std::sync::Arc;

use proto::model::{Slot, Task, TaskId, TaskState};
use proto::wire::{
    self, GetTaskRequest, GetTaskResponse, ListTasksRequest, ListTasksResponse, RemoveTaskRequest,
    RemoveTaskResponse,
};
use raft_store::Tables;
use tonic::Status;

use super::filter::{common, matches_any};
use super::legacy::Client;
use super::services::{RUNTIME, is_up_to_date};
use super::{Control, page};
use crate::error::{Error, status};
use crate::rules::tasks::wait_reason::wait_reasons_of;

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
    let page = request.page.unwrap_or_default();
    let tasks = candidates(&view, &filters, parse_position(&page.start)?)
        .filter(|task| matches(&view, &filters, task));
    let (tasks, next_page) = page::take(&page, tasks, |task| format!("{}.{}", task.slot.0, task.id));
    Ok(ListTasksResponse { tasks: with_wait_reasons(api, client, &view, &tasks), next_page })
}

/// Copies only the tasks that are held back, to say what they wait for.
pub(super) fn share(api: &Control, request: ListTasksRequest) -> Vec<Arc<Task>> {
    let view = api.store.view();
    let filters = request.filters.unwrap_or_default();
    let tasks = candidates(&view, &filters, (Slot(0), "".into()));
    let tasks = Vec::from_iter(tasks.filter(|task| matches(&view, &filters, task)));

    let mut reasons = wait_reasons_of(&view, &tasks, api.store.clock().now());
    let with_reason = |task: &Arc<Task>| {
        let mut task = Arc::clone(task);
        if let Some(reason) = reasons.remove(&task.id) {
            Arc::make_mut(&mut task).status.message = reason;
        }
        task
    };
    tasks.into_iter().map(with_reason).collect()
}

/// Reads the start of a page: `<slot>.<id>`, or nothing.
fn parse_position(start: &str) -> Result<(Slot, TaskId), Error> {
    if start.is_empty() {
        return Ok((Slot(0), "".into()));
    }
    let position = start.split_once('.').and_then(|(slot, id)| Some((Slot(slot.parse().ok()?), id.into())));
    position.ok_or_else(|| Error::invalid("page.start", start, "use the next_page of the last answer"))
}

/// Converts the tasks. The message of one that is held back says what it waits for.
fn with_wait_reasons(api: &Control, client: Client, view: &Tables, tasks: &[&Arc<Task>]) -> Vec<wire::Task> {
    let mut reasons = wait_reasons_of(view, tasks, api.store.clock().now());
    let convert = |task: &Task| {
        let mut shown = wire::Task::from(task);
        if let Some((status, reason)) = shown.status.as_mut().zip(reasons.remove(&task.id)) {
            status.message = reason;
            status.set_cause(wire::task_status::Cause::HeldBack);
        }
        client.task(shown)
    };
    tasks.iter().copied().map(Arc::as_ref).map(convert).collect()
}

/// The tasks among which the matching ones are, from the index that narrows them down most.
fn candidates<'a>(
    tables: &'a Tables,
    filters: &'a wire::list_tasks_request::Filters,
    (slot, start): (Slot, TaskId),
) -> Box<dyn Iterator<Item = &'a Arc<Task>> + 'a> {
    match (&filters.service_ids[..], &filters.node_ids[..]) {
        ([service], _) => Box::new(tables.tasks().by_service_from(&service.as_str().into(), (slot, start))),
        (_, [node]) => {
            Box::new(tables.tasks().by_node(&node.as_str().into()).skip_while(move |task| task.id < start))
        }
        _ => Box::new(tables.tasks().iter_from(start)),
    }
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
    let removed = api.store.update(&api.actor, |tx| {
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
