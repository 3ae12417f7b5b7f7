//! Reads the tasks of either swarm through Docker's API, and waits for them to end.

use anyhow::Result;
use serde_json::{Value, json};

use super::{Import, text};
use crate::client::engine_api::EngineApi;

const ENDED: [&str; 6] = ["complete", "shutdown", "failed", "rejected", "orphaned", "remove"];

/// `label` is `KEY` or `KEY=VALUE`.
pub async fn services_with_label(api: &EngineApi, label: &str) -> Result<Vec<Value>> {
    api.get(&["services"]).query("filters", json!({ "label": { label: true } })).json().await
}

pub async fn of_services(api: &EngineApi, ids: &[&str]) -> Result<Vec<Value>> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }

    let services = Value::from_iter(ids.iter().map(|id| (*id, true)));
    api.get(&["tasks"]).query("filters", json!({ "service": services })).json().await
}

/// Removes services of this swarm, and waits until their tasks have ended.
pub async fn remove_services(import: &Import, ids: &[String]) -> Result<()> {
    let api = import.client.engine();
    for id in ids {
        api.delete(&["services", id]).call().await?;
    }

    let have_ended = async || {
        // A filter cannot name a removed service.
        let tasks: Vec<Value> = api.get(&["tasks"]).json().await?;
        Ok(all_ended(tasks.iter().filter(|task| ids.iter().any(|id| task["ServiceID"] == *id))))
    };
    import.until(have_ended).await
}

/// The error names a task that may still run.
pub fn all_ended<'a>(mut tasks: impl Iterator<Item = &'a Value>) -> Result<(), String> {
    let may_run =
        |task: &&Value| !text(&task["NodeID"]).is_empty() && !ENDED.contains(&text(&task["Status"]["State"]));

    match tasks.find(may_run) {
        Some(task) => Err(format!("task {} has not stopped", text(&task["ID"]))),
        None => Ok(()),
    }
}

pub fn is_running(task: &Value) -> bool {
    task["Status"]["State"] == "running" && task["DesiredState"] == "running"
}

/// Returns the id of the container that a task has or had.
pub fn container(task: &Value) -> Option<&str> {
    task["Status"]["ContainerStatus"]["ContainerID"].as_str().filter(|id| !id.is_empty())
}

/// Says why the newest of the tasks that has a reason does not run.
pub fn trouble<'a>(tasks: impl Iterator<Item = &'a Value>) -> String {
    let failed = tasks.filter(|task| !text(&task["Status"]["Err"]).is_empty());
    let newest = failed.max_by_key(|task| text(&task["CreatedAt"]));
    newest.map(|task| format!(": {}", text(&task["Status"]["Err"]))).unwrap_or_default()
}
