//! The table of a service's or a node's tasks.

use maud::{Markup, html};
use proto::stats::{Query, TaskList};

use super::list::{ROWS, paged, table};
use super::{NONE, ago, image, link, section, sentence, state, text};
use crate::address::Address;
use crate::api::Result;
use crate::visit::Visit;

/// `id` is that of a service or a node.
pub async fn list(visit: &Visit, id: &str) -> Result<TaskList> {
    let query = Query { ids: vec![id.into()], search: String::new(), ..visit.query(ROWS) };
    Ok(visit.api.summaries().list_tasks(query).await?.into_inner())
}

pub fn render(visit: &Visit, list: &TaskList) -> Markup {
    let rows = list.tasks.iter().map(|task| {
        let reason = task.condition.as_ref().map_or("", |condition| &condition.reason);
        let logs = Address::new(&["logs"]).with("service", &task.service).with("task", &task.id);
        let has_node = !task.node_id.is_empty();
        [
            html! { (link("services", &task.service, &task.name)) @if !reason.is_empty() { small { (sentence(reason)) } } },
            state(task.condition.as_ref()),
            html! { @if !has_node { (NONE) } @else if visit.sees_nodes() { (link("nodes", &task.node_id, &task.node)) } @else { (text(&task.node)) } },
            image(&task.image),
            ago(task.since.unwrap_or_default()),
            html! { @if has_node { a href=(logs) { "Logs" } } },
        ]
    });
    let table = table(["Task", "State", "Node", "Image", "Since", "Output"], rows);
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
