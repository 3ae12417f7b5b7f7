//! Reads all objects of a swarm through Docker's API, except the import's own services.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use proto::model::DEFAULT_VXLAN_PORT;
use serde::de::DeserializeOwned;

use crate::client::engine_api::EngineApi;
use crate::import::api::data::DataObject;
use crate::import::api::network::Network;
use crate::import::api::node::{Info, Node};
use crate::import::api::service::Service;
use crate::import::api::task::Task;
use crate::import::helper;

/// The label of a service that holds on to unnamed volumes. Its value is the id of the service that had them.
pub(super) const KEEPER_LABEL: &str = "swarmd.import-keeper";

#[derive(Default)]
pub struct Snapshot {
    pub info: Info,
    pub nodes: Vec<Node>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    pub secrets: Vec<DataObject>,
    pub configs: Vec<DataObject>,
    /// By id: those of the swarm, and others that services use, such as `host`.
    pub networks: BTreeMap<String, Network>,
}

impl Snapshot {
    /// `owner` names the daemon in an error.
    pub async fn read(api: &EngineApi, owner: &str) -> Result<Self> {
        let info: Info = api.get(&["info"]).json().await?;
        ensure!(info.swarm.is_manager, "{owner} is not the manager of a swarm");

        let mut services: Vec<Service> = list(api, "services").await?;
        for label in [helper::LABEL, KEEPER_LABEL] {
            services.retain(|service| !service.spec.labels.contains_key(label));
        }
        services.sort_by(|a, b| a.name().cmp(b.name()));

        Ok(Self {
            info,
            networks: networks(api, &services).await?,
            services,
            nodes: list(api, "nodes").await?,
            tasks: list(api, "tasks").await?,
            secrets: list(api, "secrets").await?,
            configs: list(api, "configs").await?,
        })
    }

    pub fn network_named(&self, name: &str) -> Option<&Network> {
        self.networks.values().find(|network| network.name == name)
    }

    pub fn service_named(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name() == name)
    }

    pub fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    pub fn tasks_of<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a Task> {
        self.tasks.iter().filter(|task| task.service_id == service.id)
    }

    pub fn data_path_port(&self) -> u32 {
        match self.info.swarm.cluster.data_path_port {
            0 => DEFAULT_VXLAN_PORT.into(),
            port => port,
        }
    }
}

async fn networks(api: &EngineApi, services: &[Service]) -> Result<BTreeMap<String, Network>> {
    let mut networks = BTreeMap::new();
    for network in list::<Network>(api, "networks").await? {
        if network.scope == "swarm" {
            networks.insert(network.id.clone(), network);
        }
    }

    for attachment in services.iter().flat_map(|service| service.spec.attachments()) {
        let id = &attachment.target;
        if !networks.contains_key(id) {
            networks.insert(id.clone(), api.get(&["networks", id]).json().await?);
        }
    }
    Ok(networks)
}

async fn list<T: DeserializeOwned>(api: &EngineApi, kind: &str) -> Result<Vec<T>> {
    Box::pin(api.get(&[kind]).json()).await
}
