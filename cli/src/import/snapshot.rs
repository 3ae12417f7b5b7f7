//! Reads all objects of a swarm through Docker's API. They stay JSON, so that a changed spec loses no field that swarmd lacks.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{items, text};
use crate::client::engine_api::EngineApi;

#[derive(Default)]
pub struct Snapshot {
    pub info: Value,
    pub nodes: Vec<Value>,
    pub services: Vec<Value>,
    pub tasks: Vec<Value>,
    pub secrets: Vec<Value>,
    pub configs: Vec<Value>,
    /// By id: those of the swarm, and others that services use, such as `host`.
    pub networks: BTreeMap<String, Value>,
}

impl Snapshot {
    /// `owner` names the daemon in an error.
    pub async fn read(api: &EngineApi, owner: &str) -> Result<Self> {
        let info: Value = api.get(&["info"]).json().await?;
        ensure!(info["Swarm"]["ControlAvailable"] == true, "{owner} is not the manager of a swarm");
        let list = async |kind| Box::pin(api.get(&[kind]).json::<Vec<Value>>()).await;
        let networks = list("networks").await?.into_iter().filter(|network| network["Scope"] == "swarm");
        let mut snapshot = Self {
            info,
            networks: networks.map(|network| (text(&network["Id"]).into(), network)).collect(),
            nodes: list("nodes").await?,
            services: list("services").await?,
            tasks: list("tasks").await?,
            secrets: list("secrets").await?,
            configs: list("configs").await?,
        };
        snapshot.services.retain(|service| service["Spec"]["Labels"][super::helper::LABEL].is_null());
        snapshot.services.sort_by(|a, b| name(a).cmp(name(b)));
        for attachment in snapshot.services.iter().flat_map(|service| attachments(&service["Spec"])) {
            let id = text(&attachment["Target"]);
            if !snapshot.networks.contains_key(id) {
                snapshot.networks.insert(id.into(), api.get(&["networks", id]).json().await?);
            }
        }
        Ok(snapshot)
    }

    pub fn network_named(&self, name: &str) -> Option<&Value> {
        self.networks.values().find(|network| network["Name"] == name)
    }

    pub fn service_named(&self, wanted: &str) -> Option<&Value> {
        self.services.iter().find(|service| name(service) == wanted)
    }

    pub fn tasks_of<'a>(&'a self, service: &'a Value) -> impl Iterator<Item = &'a Value> {
        self.tasks.iter().filter(|task| task["ServiceID"] == service["ID"])
    }

    pub fn data_path_port(&self) -> u64 {
        let port = self.info["Swarm"]["Cluster"]["DataPathPort"].as_u64().filter(|port| *port != 0);
        port.unwrap_or(proto::model::DEFAULT_VXLAN_PORT.into())
    }
}

/// The name of a service, a secret or a config.
pub fn name(object: &Value) -> &str {
    text(&object["Spec"]["Name"])
}

/// Older clients name the networks beside the task.
pub(super) fn attachments(spec: &Value) -> &[Value] {
    match items(&spec["TaskTemplate"]["Networks"]) {
        [] => items(&spec["Networks"]),
        of_task => of_task,
    }
}

pub(super) async fn tasks(api: &EngineApi, services: &[&str]) -> Result<Vec<Value>> {
    if services.is_empty() {
        return Ok(Vec::new());
    }
    let services = Value::from_iter(services.iter().map(|id| (*id, true)));
    api.get(&["tasks"]).query("filters", json!({ "service": services })).json().await
}

pub(super) fn is_running(task: &Value) -> bool {
    task["Status"]["State"] == "running" && task["DesiredState"] == "running"
}

/// Says why the newest of the tasks that has a reason does not run.
pub(super) fn trouble<'a>(tasks: impl Iterator<Item = &'a Value>) -> String {
    let failed = tasks.filter(|task| !text(&task["Status"]["Err"]).is_empty());
    let newest = failed.max_by_key(|task| text(&task["CreatedAt"]));
    newest.map(|task| format!(": {}", text(&task["Status"]["Err"]))).unwrap_or_default()
}
