//! The table of tasks that `task ls`, `service ps` and `node ps` print.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use docker_json::{capitalized, port};
use proto::model::{Node, NodeId, NodeState, Service, Slot, Task, TaskCause, TaskState};
use proto::wire::list_tasks_request::Filters;
use serde_json::{Value, json};

use crate::client::Client;
use crate::client::consistency::ReadOptions;
use crate::client::resolve::{self, Named as _};
use crate::filter::{self, Conditions};
use crate::image_name::without_digest;
use crate::output::format::{Column, ListFormat};
use crate::units;

// Options of the commands that print a table of tasks.
#[derive(Debug, Args)]
pub struct TaskTable {
    #[command(flatten)]
    filters: filter::Filters,
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    read_options: ReadOptions,
    /// Print ids instead of names
    #[arg(long)]
    no_resolve: bool,
    /// Print ids, images and errors in full
    #[arg(long)]
    no_trunc: bool,
}

/// Docker's columns in Docker's order, then `ADDRESSES`, which Docker does not have.
const COLUMNS: [Column; 9] = [
    ("ID", "ID"),
    ("NAME", "Name"),
    ("IMAGE", "Image"),
    ("NODE", "Node"),
    ("DESIRED STATE", "DesiredState"),
    ("CURRENT STATE", "CurrentState"),
    ("ERROR", "Error"),
    ("PORTS", "Ports"),
    ("ADDRESSES", "Addresses"),
];

const FILTERS: [&str; 7] = ["desired-state", "id", "label", "name", "node", "runtime", "service"];
const DESIRED_STATES: [&str; 6] = ["accepted", "ready", "running", "complete", "shutdown", "remove"];

/// Length to which ids are shortened in the table, as in Docker.
const SHORT_ID: usize = 12;
/// Length to which errors are shortened in the table: enough to recognise the error.
const SHORT_ERROR: usize = 80;
/// Length of the longest cause that is shown after a shortened error: enough for errors of the system.
const SHORT_CAUSE: usize = 45;

impl TaskTable {
    /// Returns the connection with the consistency that the user wants.
    pub fn client(&self, client: &Client) -> Client {
        client.for_reads(self.read_options)
    }

    /// Prints the tasks that match `filters` and the user's conditions.
    pub async fn print(&self, client: &Client, filters: Filters) -> Result<()> {
        let mut tasks = Box::pin(matching_tasks(client, filters, self.filters.conditions(&FILTERS)?)).await?;
        let names = Names::read(client).await?;
        sort(&mut tasks, &names);
        let now = SystemTime::now();
        let rows: Vec<Value> = tasks.iter().map(|task| self.row(task, &names, now)).collect();
        self.format.print(&COLUMNS, &rows)
    }

    fn row(&self, task: &Task, names: &Names, now: SystemTime) -> Value {
        let node = task.node.as_ref().map_or("", |node| node.as_str());
        let addresses = task.requested_attachments().flat_map(|attachment| &attachment.addresses);
        let state = capitalized(task.status.state.name());
        let image = task.spec.container.image.as_str();
        json!({
            "ID": self.shortened(task.id.as_str(), SHORT_ID),
            "Name": if self.no_resolve { task.annotations.name.clone() } else { short_name(names.service(task), task) },
            "Image": if self.no_trunc { image } else { without_digest(image) },
            "Node": if self.no_resolve { node } else { names.node(node) },
            "DesiredState": capitalized(task.desired.name()),
            "CurrentState": format!("{state} {}", units::ago(task.status.timestamp, now).to_lowercase()),
            "Error": self.error(task, names),
            "Addresses": addresses.map(ToString::to_string).collect::<Vec<_>>().join(", "),
            "Ports": port::list(task.host_ports().filter(|_| task.status.state == TaskState::Running)).join(","),
            "TaskID": task.id.as_str(),
            "ServiceID": task.service.as_str(),
            "NodeID": node,
            "Slot": task.slot.0,
            "State": task.status.state.name(),
            "Message": task.status.message,
        })
    }

    /// Only tables show remarks here, since programs take any error for a failure.
    fn error(&self, task: &Task, names: &Names) -> String {
        let error = self.shortened(&task.status.err, SHORT_ERROR);
        let Some(remark) = remark(task, names).filter(|_| self.format.is_table()) else { return error };
        let separator = if error.is_empty() { "" } else { "; " };
        format!("{error}{separator}{remark}")
    }

    /// Shortens `text` in tables. JSON and templates are for programs, which need all of it.
    fn shortened(&self, text: &str, length: usize) -> String {
        if self.no_trunc || !self.format.is_table() || text.chars().count() <= length {
            return text.into();
        }
        let cut: String = text.chars().take(length).collect();
        if length == SHORT_ID { cut } else { with_cause(&cut, text) }
    }
}

/// Returns the reason why a task waits, or why its state may be out of date.
fn remark<'a>(task: &'a Task, names: &Names) -> Option<&'a str> {
    let is_on_down_node = task.node.as_ref().is_some_and(|node| names.down_nodes.contains(node));
    if is_on_down_node && !task.status.state.is_terminal() {
        return Some("its node is down; this is the last known state");
    }
    (task.status.cause == TaskCause::HeldBack).then_some(&task.status.message)
}

async fn matching_tasks(client: &Client, mut filters: Filters, conditions: Conditions) -> Result<Vec<Task>> {
    conditions.check_words("desired-state", &DESIRED_STATES)?;
    let (mut nodes, mut services) = (Vec::new(), Vec::new());
    for name in conditions.values("node") {
        nodes.push(resolve::node(client, name).await?.id);
    }
    for name in conditions.values("service") {
        services.push(resolve::find::<Service>(client, name).await?.id);
    }
    // The managers have an index for each of these.
    if filters.node_ids.is_empty() {
        filters.node_ids.extend(nodes.iter().map(ToString::to_string));
    }
    if filters.service_ids.is_empty() {
        filters.service_ids.extend(services.iter().map(ToString::to_string));
    }
    let mut tasks = resolve::tasks(client, filters).await?;
    tasks.retain(|task| {
        let labels = [&task.annotations.labels, &task.service_annotations.labels];
        (nodes.is_empty() || task.node.as_ref().is_some_and(|node| nodes.contains(node)))
            && (services.is_empty() || services.contains(&task.service))
            && conditions.has_text("id", task.id.as_str())
            && conditions.any("name", |wanted| has_name(&task.annotations.name, wanted))
            && conditions.has_word("desired-state", task.desired.name())
            && conditions.has_word("runtime", "container")
            && labels.into_iter().any(|labels| conditions.has_labels("label", labels))
    });
    Ok(tasks)
}

/// A task such as `web.1.<id>` has exactly the names `web`, `web.1` and `web.1.<id>`.
fn has_name(name: &str, wanted: &str) -> bool {
    match wanted.strip_prefix('=') {
        Some(whole) => name.strip_prefix(whole).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')),
        None => name.starts_with(wanted),
    }
}

/// The name of a task in tables: `web.1`, or `web.<node>` for a global service.
pub fn short_name(service: &str, task: &Task) -> String {
    match (task.slot, &task.node) {
        (Slot(0), Some(node)) => format!("{service}.{node}"),
        (Slot(slot), _) => format!("{service}.{slot}"),
    }
}

/// Adds the last cause of `error` to its beginning `cut`, since a long path or name may have pushed it out.
fn with_cause(cut: &str, error: &str) -> String {
    match error.rfind(": ").filter(|at| error.len() - at <= SHORT_CAUSE) {
        Some(at) if at > cut.len() => format!("{cut}…{}", &error[at..]),
        Some(_) => error.into(),
        None => format!("{cut}…"),
    }
}

/// The names of all nodes and services, by id.
struct Names {
    nodes: BTreeMap<String, String>,
    services: BTreeMap<String, String>,
    down_nodes: BTreeSet<NodeId>,
}

impl Names {
    async fn read(client: &Client) -> Result<Self> {
        let nodes = Node::list(client, vec![], vec![]).await?;
        let services = Service::list(client, vec![], vec![]).await?;
        let down = nodes.iter().filter(|node| node.status.state == NodeState::Down);
        Ok(Self {
            down_nodes: down.map(|node| node.id.clone()).collect(),
            nodes: nodes.iter().map(|node| (node.id.to_string(), node.hostname().to_owned())).collect(),
            services: services
                .iter()
                .map(|service| (service.id.to_string(), service.name().to_owned()))
                .collect(),
        })
    }

    fn node<'a>(&'a self, id: &'a str) -> &'a str {
        self.nodes.get(id).map_or(id, String::as_str)
    }

    /// The name of the task's service. If the service was removed, it is only known from the task.
    fn service<'a>(&'a self, task: &'a Task) -> &'a str {
        self.services.get(task.service.as_str()).unwrap_or(&task.service_annotations.name)
    }
}

/// Sorts by service and slot; within a slot the newest task comes first.
fn sort(tasks: &mut [Task], names: &Names) {
    tasks.sort_by_cached_key(|task| {
        let newest_first = std::cmp::Reverse(task.meta.created_at);
        (names.service(task).to_owned(), task.slot, newest_first, task.id.clone())
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exact_name_ends_at_a_dot() {
        let found = |wanted| ["web.1.abc", "web.10.abd", "web2.1.abe"].map(|name| has_name(name, wanted));
        assert_eq!(found("web"), [true, true, true]);
        assert_eq!(found("web.1"), [true, true, false]);
        assert_eq!(found("=web"), [true, true, false]);
        assert_eq!(found("=web.1"), [true, false, false]);
        assert_eq!(found("=web.1.ab"), [false, false, false]);
    }

    #[test]
    fn a_shortened_error_keeps_its_cause() {
        let error = "cannot write /a/b: no space";
        assert_eq!(with_cause("cannot write /a", error), "cannot write /a…: no space");
        assert_eq!(with_cause("cannot write /a/b: no", error), error);
        assert_eq!(with_cause("cannot", "cannot write"), "cannot…");
    }
}
