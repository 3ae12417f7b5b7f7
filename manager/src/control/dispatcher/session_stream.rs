//! The messages of a session: the node as the managers see it, the images that it holds, the list of managers, and the root
//! certificate.

use std::collections::BTreeSet;

use futures_util::Stream;
use proto::model::{Holder, Node, NodeId, NodeState};
use proto::wire::{self, SessionMessage};
use raft_store::{Commit, Object, Tables};
use tonic::Status;

use crate::features::copies::standbys::failover::service::{assignments, partner};
use crate::features::network::underlay;
use crate::infra::managers::Managers;
use crate::infra::nodes::fanout::{NoHistory, PendingChanges, Subscription};
use crate::infra::nodes::sessions::Session;

/// Sends a message at once and whenever its content has changed. Ends with an error that says why.
///
/// `machine` is the machine that has opened the session. It ends when another one is registered as the node.
pub fn messages(
    session: Session,
    machine: Option<String>,
    changes: Subscription<NodeChanged>,
    managers: Managers,
) -> impl Stream<Item = Result<SessionMessage, Status>> + Send {
    async_stream::stream! {
        let mut last = None;
        let mut members = managers.watch();
        loop {
            members.mark_unchanged();
            let view = changes.read(|view, _, _| view);
            let registered = |node: &Node| node.description.as_ref()?.machine().map(str::to_owned);
            let message = match view.node(session.node()) {
                Some(node) if registered(node) != machine => {
                    yield Err(Status::aborted("another machine has registered as this node: register again"));
                    return;
                }
                Some(node) if node.wireguard.is_some() != underlay::admission::is_on(&view) => {
                    yield Err(Status::aborted("the swarm has changed its underlay: register again"));
                    return;
                }
                Some(node) if node.status.state != NodeState::Down => {
                    message(&view, &session, node, &managers)
                }
                Some(_) => {
                    yield Err(Status::unavailable("the node was silent and counts as down: register again"));
                    return;
                }
                None => {
                    yield Err(Status::permission_denied("the node was removed from the swarm"));
                    return;
                }
            };
            drop(view);
            let content = Some(without_metadata(message.clone()));
            if last != content {
                last = content;
                yield Ok(message);
            }
            tokio::select! {
                () = changes.changed() => {}
                Ok(()) = members.changed() => {}
                () = session.ended() => {
                    yield Err(Status::aborted("the session has ended here: register again"));
                    return;
                }
            }
        }
    }
}

fn message(tables: &Tables, session: &Session, node: &Node, managers: &Managers) -> SessionMessage {
    let held = tables.swarm_images().by_holder(&node.id);
    let held = held.map(|it| (format!("{}@{}", it.repository, it.id), it.holders[&node.id] == Holder::Has));
    let (held_images, mut node) = (held.collect(), wire::Node::from(node));
    // The port is a setting of the cluster. Workers look for it in the node.
    node.vxlan_udp_port = tables.cluster().map_or(0, |cluster| cluster.vxlan_port.into());
    SessionMessage {
        session_id: session.id().to_owned(),
        node: Some(node),
        managers: managers.weighted_peers(),
        network_bootstrap_keys: Vec::new(),
        held_images,
        can_stream_heartbeats: true,
        leases: assignments(tables, session.node()),
        root_ca: tables.cluster().map(|cluster| cluster.root_ca.cert.clone()).unwrap_or_default(),
    }
}

/// The metadata changes with every write to the node, so it alone causes no message. But a manager needs the version,
/// to tell its demotion from an earlier one.
fn without_metadata(mut message: SessionMessage) -> SessionMessage {
    message.node.iter_mut().for_each(|node| node.meta = None);
    message
}

/// Notes that the content of a session's message may have changed. The message itself is made from the store each time.
#[derive(Debug)]
pub struct NodeChanged;

pub struct AffectedNodes {
    nodes: BTreeSet<NodeId>,
    /// The cluster has changed, whose root certificate is sent to every node.
    all: bool,
}

impl PendingChanges for NodeChanged {
    type Affected = AffectedNodes;
    type History = NoHistory<AffectedNodes>;

    fn affected(commit: &Commit) -> Option<AffectedNodes> {
        let mut affected = AffectedNodes { nodes: BTreeSet::new(), all: false };
        for change in &commit.changes {
            match change.object() {
                Object::Node(node) => {
                    affected.nodes.insert(node.id.clone());
                    // Their grants have the node's addresses.
                    let partners = commit.view.leases().iter().filter_map(|lease| partner(lease, &node.id));
                    affected.nodes.extend(partners.cloned());
                }
                Object::Lease(lease) => affected.nodes.extend([lease.holder.clone(), lease.standby.clone()]),
                Object::SwarmImage(image) => {
                    affected.nodes.extend(image.holders.keys().cloned());
                    if let Some(Object::SwarmImage(before)) = &change.before {
                        affected.nodes.extend(before.holders.keys().cloned());
                    }
                }
                Object::Cluster(_) => affected.all = true,
                _ => {}
            }
        }
        (affected.all || !affected.nodes.is_empty()).then_some(affected)
    }

    fn nodes<'a>(
        affected: &'a AffectedNodes,
        _: &'a Self::History,
    ) -> Option<impl Iterator<Item = &'a NodeId>> {
        (!affected.all).then(|| affected.nodes.iter())
    }

    fn note(&mut self, node: &NodeId, affected: &AffectedNodes) -> bool {
        affected.all || affected.nodes.contains(node)
    }

    fn resync(&mut self) {}
}
