//! Reads all objects of a swarm through Docker's API. They stay JSON, so that a changed spec loses no field that swarmd lacks.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::client::engine_api::EngineApi;
use crate::import::{helper, items, text};

/// The label of a service that holds on to unnamed volumes. Its value is the id of the service that had them.
pub(super) const KEEPER_LABEL: &str = "swarmd.import-keeper";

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

        for label in [helper::LABEL, KEEPER_LABEL] {
            snapshot.services.retain(|service| service["Spec"]["Labels"][label].is_null());
        }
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

    pub fn node_of(&self, task: &Value) -> Option<&Value> {
        self.nodes.iter().find(|node| node["ID"] == task["NodeID"])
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

pub(super) fn mounts(spec: &Value) -> &[Value] {
    items(&spec["TaskTemplate"]["ContainerSpec"]["Mounts"])
}

pub(super) fn is_global(spec: &Value) -> bool {
    spec["Mode"]["Global"].is_object()
}

pub(super) fn has_target(mount: &Value, path: &str) -> bool {
    Path::new(text(&mount["Target"])) == Path::new(path)
}
