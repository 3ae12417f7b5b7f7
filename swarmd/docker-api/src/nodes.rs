//! Lists, changes and removes the nodes of the swarm.

use docker_json::{answer, read};
use http::StatusCode;
use proto::model::Node;
use proto::wire::node_spec::Membership;
use proto::wire::{RemoveNodeRequest, UpdateNodeRequest, list_nodes_request};
use swarm_client::Filters;

use crate::daemon::Daemon;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::swarm;

const FILTERS: [&str; 6] = ["id", "name", "label", "node.label", "role", "membership"];
const MEMBERSHIPS: [(&str, Membership); 2] =
    [("accepted", Membership::Accepted), ("pending", Membership::Pending)];

pub async fn list(daemon: &Daemon, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &FILTERS)?;
    let wanted = list_nodes_request::Filters {
        id_prefixes: filters.values("id").to_vec(),
        name_prefixes: filters.name_prefixes(),
        roles: filters.choices("role", &read::ROLES)?.into_iter().map(Into::into).collect(),
        memberships: filters.choices("membership", &MEMBERSHIPS)?.into_iter().map(Into::into).collect(),
        ..Default::default()
    };
    let matches = |node: &&Node| {
        let of_engine = node.description.as_ref().map(|description| &description.engine.labels);
        filters.has_text("name", node.hostname())
            && filters.has_labels("label", of_engine.unwrap_or(&Default::default()))
            && filters.has_labels("node.label", &node.spec.annotations.labels)
    };
    Ok(response::list(daemon.list::<Node>(wanted).await?.iter().filter(matches).map(describe)))
}

pub async fn inspect(daemon: &Daemon, name: &str) -> Answer {
    Ok(response::json(&describe(&daemon.find(name).await?)))
}

fn describe(node: &Node) -> answer::node::Node {
    let mut shown = docker_json::node::inspect(node);
    let tls = node.description.as_ref().and_then(|description| description.tls.as_ref());
    shown.description.tls_info = tls.map(swarm::tls_info);
    shown
}

pub async fn update(daemon: &Daemon, name: &str, mut request: Request) -> Answer {
    let node: Node = daemon.find(name).await?;
    let spec = read::node_spec(&read::Object::new(&request.json().await?)?)?;
    let update = UpdateNodeRequest {
        node_id: node.id.into(),
        node_version: Some(request.object_version()?),
        spec: Some(spec),
    };
    daemon.control().update_node(update).await?;
    Ok(response::empty(StatusCode::OK))
}

pub async fn remove(daemon: &Daemon, name: &str, request: Request) -> Answer {
    let node: Node = daemon.find(name).await?;
    daemon
        .control()
        .remove_node(RemoveNodeRequest { node_id: node.id.into(), force: request.flag("force") })
        .await?;
    Ok(response::empty(StatusCode::OK))
}
