//! Lets nodes download an image before a deploy needs it, so that the service is down for a shorter time.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use docker_json::answer::image::Message;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use proto::model::{Node, NodeState, Service};
use proto::wire::list_tasks_request::Filters;

use crate::client::{Client, resolve};
use crate::command::image::swarm;
use crate::command::stack::images::lookup::Login;
use crate::image_name;

/// The number of nodes that download at a time.
const CONCURRENT_NODES: usize = 16;

pub struct Downloads<'a> {
    client: &'a Client,
    /// The nodes that are ready. It is empty if this client may not make requests to nodes.
    nodes: Vec<Node>,
}

impl<'a> Downloads<'a> {
    pub async fn new(client: &'a Client) -> Result<Self> {
        let mut nodes = if client.is_admin().await? { resolve::nodes(client).await? } else { Vec::new() };
        nodes.retain(|node| node.status.state == NodeState::Ready);
        Ok(Self { client, nodes })
    }

    /// Downloads `image`, which has a digest, to the nodes on which the service runs. Returns their names.
    pub async fn run(&self, service: Option<&Service>, image: &str, login: &Login) -> Result<Vec<&str>> {
        // A worker may read an image of the swarm only for a task.
        if swarm::find(self.client, image).await?.is_some() {
            return Ok(Vec::new());
        }
        let nodes = self.nodes_of(service).await?;

        let downloads = nodes.into_iter().map(async |node| {
            let downloaded = Box::pin(self.download(node, image, login)).await;
            downloaded.with_context(|| format!("node {} cannot download {image}", node.name()))?;
            anyhow::Ok(node.name())
        });
        stream::iter(downloads).buffered(CONCURRENT_NODES).try_collect().await
    }

    async fn nodes_of(&self, service: Option<&Service>) -> Result<Vec<&Node>> {
        // The only node of a swarm will also run the services that have no task yet.
        if self.nodes.len() <= 1 {
            return Ok(Vec::from_iter(&self.nodes));
        }
        let Some(service) = service else { return Ok(Vec::new()) };

        let filters = Filters { service_ids: vec![service.id.to_string()], ..Filters::default() };
        let mut tasks = resolve::tasks(self.client, filters).await?;
        tasks.retain(|task| !task.status.state.is_terminal());
        let used = BTreeSet::from_iter(tasks.into_iter().filter_map(|task| task.node));
        Ok(self.nodes.iter().filter(|node| used.contains(&node.id)).collect())
    }

    async fn download(&self, node: &Node, image: &str, login: &Login) -> Result<()> {
        let (repository, digest) = image_name::split(image);
        let api = self.client.engine_of(&node.id);
        let request = api.post(&["images", "create"]).query("fromImage", repository).query("tag", digest);

        let check = |message: Message| {
            ensure!(message.error.is_empty(), "{}", message.error);
            Ok(())
        };
        request.header("X-Registry-Auth", login.text()).send().await?.for_each_line(check).await
    }
}
