//! Creates and removes services through Docker's API, reads their tasks, and waits for these to end.

use anyhow::Result;
use docker_json::answer::to_value;
use serde_json::{Value, json};

use super::api::service::{Created, Service, ServiceSpec};
use super::api::task::Task;
use super::{Import, Progress};
use crate::client::engine_api::EngineApi;

/// Returns the id.
pub async fn create_service(api: &EngineApi, spec: &ServiceSpec) -> Result<String> {
    let created: Created = api.post(&["services", "create"]).body(&to_value(spec)).json().await?;
    Ok(created.id)
}

/// `label` is `KEY` or `KEY=VALUE`.
pub async fn services_with_label(api: &EngineApi, label: &str) -> Result<Vec<Service>> {
    api.get(&["services"]).query("filters", json!({ "label": { label: true } })).json().await
}

pub async fn of_services(api: &EngineApi, ids: &[&str]) -> Result<Vec<Task>> {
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
        let tasks: Vec<Task> = api.get(&["tasks"]).json().await?;
        Ok(all_ended(tasks.iter().filter(|task| ids.contains(&task.service_id))))
    };
    import.until(have_ended).await
}

pub(super) fn all_ended<'a>(mut tasks: impl Iterator<Item = &'a Task>) -> Progress {
    match tasks.find(|task| task.may_run()) {
        Some(task) => Progress::Waiting(format!("task {} has not stopped", task.id)),
        None => Progress::Done(()),
    }
}

/// Says why the newest of the tasks that has a reason does not run.
pub fn trouble<'a>(tasks: impl Iterator<Item = &'a Task>) -> String {
    let failed = tasks.filter(|task| !task.status.error.is_empty());
    let newest = failed.max_by_key(|task| &task.created_at);
    newest.map(|task| format!(": {}", task.status.error)).unwrap_or_default()
}
