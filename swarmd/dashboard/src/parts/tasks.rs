//! The table of a service's or a node's tasks.

use maud::{Markup, html};
use proto::stats::{Query, Resources, Severity, TaskList, TaskSummary};
use proto::units::rounded_bytes;

use super::list::{ROWS, paged, table};
use super::{NONE, ago, image, link, meter, section, sentence, state, text};
use crate::address::Address;
use crate::api::Result;
use crate::visit::Visit;

/// The share of its limit from which a task's bar changes colour.
const NEAR_LIMIT: f32 = 0.9;

/// `id` names a service or a node.
pub async fn list(visit: &Visit, id: &str) -> Result<TaskList> {
    let query = Query { ids: vec![id.into()], search: String::new(), ..visit.query(ROWS) };
    Ok(visit.api.summaries().list_tasks(query).await?.into_inner())
}

pub fn render(visit: &Visit, list: &TaskList) -> Markup {
    let rows = list.tasks.iter().map(|task| {
        let reason = task.condition.as_ref().map_or("", |condition| &condition.reason);
        let logs = Address::new(&["logs"]).with("service", &task.service).with("task", &task.id);
        let has_node = !task.node_id.is_empty();
        let state_name = task.condition.as_ref().map_or("", |condition| &condition.state);
        let offers_exec = visit.user.grant.allows_exec() && matches!(state_name, "starting" | "running");
        [
            html! { (link("services", &task.service, &task.name)) @if !reason.is_empty() { small { (sentence(reason)) } } },
            state(task.condition.as_ref()),
            html! { @if !has_node { (NONE) } @else if visit.sees_nodes() { (link("nodes", &task.node_id, &task.node)) } @else { (text(&task.node)) } },
            image(&task.image),
            load(task, |it| it.cpus, |cpus| format!("{cpus:.2}")),
            load(task, |it| it.memory_bytes, rounded_bytes),
            ago(task.since.unwrap_or_default()),
            html! {
                @if has_node { a href=(logs) { "Logs" } }
                @if offers_exec { " · " (link("tasks", &task.id, "Shell")) }
            },
        ]
    });
    let table = table(["Task", "State", "Node", "Image", "CPUs", "Memory", "Since", "Output"], rows);
    section(
        "Tasks",
        &paged(
            visit,
            ROWS,
            list.total,
            &table,
            ("No tasks", "Tasks appear here as soon as they are created."),
        ),
    )
}

/// One figure of a task's load, with a bar if the task has a limit for it.
fn load(task: &TaskSummary, figure: fn(Resources) -> f32, format: fn(f32) -> String) -> Markup {
    let Some(used) = task.load.map(figure) else { return html! { span.muted { (NONE) } } };
    let limit = task.limit.map(figure).filter(|limit| *limit > 0.0);

    html! {
        (format(used))
        @if let Some(limit) = limit {
            span.muted { " / " (format(limit)) }
            (meter(used / limit, if used / limit < NEAR_LIMIT { Severity::Changing } else { Severity::Warning }))
        }
    }
}
