//! Lists, changes and removes nodes.

use std::sync::Arc;

use proto::convert::Within;
use proto::model::{Availability, Membership, Node, NodeId, NodeSpec, NodeState, Reachability, Role};
use proto::wire::{
    self, GetNodeRequest, GetNodeResponse, ListNodesRequest, ListNodesResponse, ReadmitNodeRequest,
    ReadmitNodeResponse, RemoveNodeRequest, RemoveNodeResponse, UpdateNodeRequest, UpdateNodeResponse,
};
use raft_store::{Member, Tables, Transaction, UpdateError};
use tonic::Status;

use super::filter::{common, has_labels, matches_any};
use super::{Control, network_keys, page, quorum};
use crate::error::{Error, status};
use crate::features::ca::Ca;
use crate::features::copies::operations::drain;
use crate::rules::capabilities;
use crate::rules::tasks::orphaned_task::orphan_all;
use crate::rules::validate::{self, limits};
use crate::rules::volumes::losses;

pub(super) async fn get(api: &Control, request: GetNodeRequest) -> Result<GetNodeResponse, Status> {
    let members = api.managers.status().await;
    let view = api.store.view();
    let node = find(&view, &request.node_id)?;
    Ok(GetNodeResponse { node: Some(with_status(&members, node)) })
}

pub(super) async fn list(api: &Control, request: ListNodesRequest) -> Result<ListNodesResponse, Status> {
    let members = api.managers.status().await;
    let view = api.store.view();
    let filters = request.filters.unwrap_or_default();
    let page = request.page.unwrap_or_default();
    let nodes = view.nodes().iter_from(page.start.as_str().into()).filter(|node| matches(&filters, node));
    let (nodes, next_page) = page::take(&page, nodes, |node| node.id.to_string());
    Ok(ListNodesResponse { nodes: nodes.iter().map(|node| with_status(&members, node)).collect(), next_page })
}

/// The name of a node is its host name. `labels` are those of its engine, `node_labels` those that the operator has
/// set.
fn matches(filters: &wire::list_nodes_request::Filters, node: &Node) -> bool {
    let none = Default::default();
    let engine_labels = node.description.as_ref().map_or(&none, |description| &description.engine.labels);
    let membership = i32::from(wire::node_spec::Membership::from(node.spec.membership));
    let role = i32::from(wire::NodeRole::from(node.role));
    common!(filters).matches(node.id.as_str(), node.hostname(), engine_labels)
        && has_labels(&node.spec.annotations.labels, &filters.node_labels)
        && matches_any(&filters.memberships, |wanted| *wanted == membership)
        && matches_any(&filters.roles, |wanted| *wanted == role)
}

/// Adds the current status of a manager, which is not stored: whether it leads and is reachable, and how far it is
/// behind.
fn with_status(members: &[Member], node: &Node) -> wire::Node {
    let mut node = wire::Node::from(node);
    if let Some(status) = &mut node.manager_status {
        let member = members.iter().find(|member| member.raft_id == status.raft_id);
        // A manager that is not in the group any more is not reachable for the others.
        let reachability = member.map_or(Reachability::Unreachable, |member| member.reachability);
        status.lag = member.and_then(|member| member.lag);
        status.leader = member.is_some_and(|member| member.leader);
        status.reachability = wire::raft_member_status::Reachability::from(reachability).into();
    }
    node
}

pub(super) async fn update(api: &Control, request: UpdateNodeRequest) -> Result<UpdateNodeResponse, Status> {
    let version = request.node_version.unwrap_or_default().index;
    let spec = request.spec.ok_or_else(|| Error::from(proto::convert::Error::missing("spec")))?;
    limits::spec_size("spec", &spec).map_err(Status::from)?;
    let spec = NodeSpec::try_from(spec).within("spec").map_err(Error::from)?;
    check_spec(&spec)?;
    let id = NodeId::from(request.node_id);
    let members = api.managers.status().await;
    let updated = api.store.update(&api.actor, |tx| {
        let current = find(tx, id.as_str())?;
        if current.meta.version != version {
            return Err(Error::OutOfSequence { kind: "node", id: id.to_string() });
        }
        let node = Node { spec: spec.clone(), ..Node::clone(current) };
        let is_promoted = current.spec.desired_role == Role::Worker && spec.desired_role == Role::Manager;
        if is_promoted {
            capabilities::check_new_manager(tx, current.hostname(), current.capabilities())?;
        }
        if current.spec.desired_role == Role::Manager && spec.desired_role == Role::Worker {
            quorum::check_demotion(tx, current, &members)?;
            // Otherwise two concurrent demotions could each count the other manager towards the quorum.
            managers(tx).for_each(|manager| tx.expect_unchanged(manager));
        }
        if spec.availability != Availability::Drain {
            drain::cancel(tx, &id, "the node is no longer drained");
        }
        tx.update(node);
        Ok(())
    });
    updated.await.map_err(status)?;
    let view = api.store.view();
    Ok(UpdateNodeResponse { node: view.node(&id).map(|node| with_status(&members, node)) })
}

fn managers(tables: &Tables) -> impl Iterator<Item = NodeId> + use<> {
    let managers = tables.nodes().iter().filter(|node| node.spec.desired_role == Role::Manager);
    managers.map(|node| node.id.clone()).collect::<Vec<_>>().into_iter()
}

fn check_spec(spec: &NodeSpec) -> Result<(), Error> {
    if !spec.annotations.name.is_empty() {
        validate::object_name("spec.annotations.name", &spec.annotations.name)?;
    }
    validate::labels("spec.annotations", &spec.annotations)?;
    if spec.membership == Membership::Accepted {
        return Ok(());
    }
    Err(Error::invalid("spec.membership", "pending", "a node stays accepted: remove it instead"))
}

pub(super) async fn readmit(
    api: &Control,
    request: ReadmitNodeRequest,
) -> Result<ReadmitNodeResponse, Status> {
    let ca = Ca::new(api.store.clone(), api.clock.clone(), Arc::clone(&api.signers));
    ca.readmit(&api.actor, &request.node_id.into()).await?;
    Ok(ReadmitNodeResponse {})
}

pub(super) async fn remove(api: &Control, request: RemoveNodeRequest) -> Result<RemoveNodeResponse, Status> {
    let members = api.managers.status().await;
    match remove_with(api, &request, &members, release).await {
        // The tasks and keys do not fit into one entry of the log. The reaper then orphans the tasks.
        Err(UpdateError::TooLarge { .. }) => {
            remove_with(api, &request, &members, |_, _| {}).await.map_err(status)?;
            network_keys::rotate_each(api).await.map_err(status)?;
        }
        removed => removed.map_err(status)?,
    }
    api.managers.remove_from_group(&request.node_id.into()).await;
    Ok(RemoveNodeResponse {})
}

async fn remove_with(
    api: &Control,
    request: &RemoveNodeRequest,
    members: &[Member],
    release: fn(&mut Transaction, &NodeId),
) -> Result<(), UpdateError<Error>> {
    let removed = api.store.update(&api.actor, |tx| {
        let node = Arc::clone(find(tx, &request.node_id)?);
        losses::check_removal(tx, &node)?;
        if node.spec.desired_role == Role::Manager {
            check_manager_removable(tx, &node, request.force, members)?;
            // As for a demotion: two removals must not count on each other's manager.
            managers(tx).for_each(|manager| tx.expect_unchanged(manager));
        } else {
            check_removable(tx, &node, request.force, members)?;
        }
        drain::cancel(tx, &node.id, "the node was removed");
        release(tx, &node.id);
        tx.remove(&node.id);
        Ok(())
    });
    removed.await
}

/// A manager that is lost can be removed by force, if the others have a majority without it.
fn check_manager_removable(
    tables: &Tables,
    node: &Node,
    force: bool,
    members: &[Member],
) -> Result<(), Error> {
    let may_work =
        |member: &Member| member.node_id == node.id && member.reachability != Reachability::Unreachable;
    // A node that was promoted while it was away has never become a manager.
    let is_only_promoted = node.manager.is_none() && node.status.state == NodeState::Down;

    let remedy = match (members.iter().any(may_work), force || is_only_promoted) {
        (false, true) => return quorum::check_demotion(tables, node, members),
        (false, false) => "demote it first, or remove it with --force if it is lost for good",
        (true, _) => "demote it first with \"swarmctl node demote\", then remove it",
    };
    Err(Error::Precondition(format!("node {} ({}) is a manager: {remedy}", node.hostname(), node.id)))
}

fn check_removable(tables: &Tables, node: &Node, force: bool, members: &[Member]) -> Result<(), Error> {
    let name = format!("node {} ({})", node.hostname(), node.id);
    if node.status.state == NodeState::Down || force {
        // A node that was demoted may still have its vote, and the others may have come to need it since.
        let has_vote = members.iter().any(|member| member.voter && member.node_id == node.id);
        return if has_vote { quorum::check_demotion(tables, node, members) } else { Ok(()) };
    }
    Err(Error::Precondition(format!(
        "{name} is not down: run \"swarmctl swarm leave\" on it, which stops its tasks, or remove it with --force"
    )))
}

/// Gives up the node's tasks, and the keys that it may know. Those include the keys of networks that it has left.
fn release(tx: &mut Transaction, node: &NodeId) {
    orphan_all(tx, node, "the task's node was removed from the swarm");
    network_keys::rotate_all(tx);
}

fn find<'a>(tables: &'a Tables, id: &str) -> Result<&'a Arc<Node>, Error> {
    tables.node(&id.into()).ok_or_else(|| Error::not_found("node", id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{manager, node_id, put, store};

    fn member(number: u8, reachability: Reachability) -> Member {
        Member {
            raft_id: number.into(),
            node_id: node_id(number),
            addr: format!("192.0.2.{number}:2377"),
            voter: true,
            leader: number == 1,
            reachability,
            lag: None,
        }
    }

    #[tokio::test]
    async fn a_node_that_was_promoted_while_down_is_removed_without_force() {
        let store = store().await;
        put(&store, [manager(1, "192.0.2.1:2377")]).await;
        let members = [member(1, Reachability::Reachable)];
        let mut lost = manager(2, "192.0.2.2:2377");
        lost.status.state = NodeState::Down;
        check_manager_removable(&store.view(), &lost, false, &members).unwrap_err();

        let promoted = Node { manager: None, ..lost };
        check_manager_removable(&store.view(), &promoted, false, &members).unwrap();
    }

    #[tokio::test]
    async fn a_demoted_manager_stays_as_long_as_the_others_need_its_vote() {
        let store = store().await;
        let mut demoted = manager(3, "192.0.2.3:2377");
        demoted.spec.desired_role = Role::Worker;
        let others = [1, 2].map(|number| manager(number, &format!("192.0.2.{number}:2377")));
        put(&store, others).await;
        put(&store, [demoted.clone()]).await;
        for (second, is_removable) in [(Reachability::Reachable, true), (Reachability::Unreachable, false)] {
            let members =
                [member(1, Reachability::Reachable), member(2, second), member(3, Reachability::Reachable)];
            let checked = check_removable(&store.view(), &demoted, true, &members);
            assert_eq!(checked.is_ok(), is_removable, "{checked:?}");
        }
    }
}
