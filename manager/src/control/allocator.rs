//! Gives networks their VXLAN identifier and subnets, services their virtual addresses, and tasks their addresses.
//! It also attaches nodes to the ingress network.
//!
//! The allocator has no state: the store keeps an index of what is in use, and refuses an address that is taken. A task
//! that got all the addresses it needs goes from NEW to PENDING. Otherwise its status says why it waits, and it is
//! planned again when something that it may need is released.
//!
//! Networks are planned before the services on them, a service's virtual addresses before its tasks, and tasks in the
//! order of their creation. So a task waits until its service has its virtual addresses: a service that says why it
//! does not start is better than one that runs and cannot be reached by its name.

mod mesh;
mod networks;
mod plan;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use ipnet::IpNet;
use proto::model::{
    Attachment, Endpoint, Network, NetworkId, NetworkState, Node, NodeId, Service, ServiceId, Task,
    TaskCause, TaskId, TaskState,
};
use raft_store::{Change, Object, Tables, Transaction};

use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::rules::tasks::allocation::set_allocated;
use crate::rules::tasks::pending_task;

/// The state in which the allocator takes tasks on.
const INPUT_STATE: TaskState = TaskState::New;

pub struct Allocator;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// The network, and the services and tasks on it.
    Network(NetworkId),
    /// The service and its tasks.
    Service(ServiceId),
    Task(TaskId),
    /// The nodes of the ingress network.
    Mesh,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    AllocateNetwork {
        network: NetworkId,
        state: NetworkState,
    },
    SetEndpoint {
        service: ServiceId,
        spec_version: u64,
        endpoint: Endpoint,
    },
    AttachTask {
        task: TaskId,
        attachments: Vec<Attachment>,
        endpoint: Endpoint,
    },
    /// Replaces the attachments of the node.
    AttachNode {
        node: NodeId,
        attachments: Vec<Attachment>,
    },
    /// The task still waits, for another reason than its status says.
    SetReason {
        task: TaskId,
        reason: String,
    },
}

impl Reconciler for Allocator {
    const NAME: &'static str = "allocator";
    type Item = Item;
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<Item> {
        let mut items = match change.object() {
            Object::Network(network) if change.after.is_some() => vec![Item::Network(network.id.clone())],
            // The removed network has released a subnet and an identifier.
            Object::Network(_) => unallocated_networks(view),
            Object::Service(_) => affected_by_service(change),
            Object::Task(_) => affected_by_task(change),
            // The address pools may have changed.
            Object::Cluster(_) => unallocated_networks(view),
            Object::Node(_) => affected_by_node(change, view),
            _ => Vec::new(),
        };
        items.extend(mesh::is_affected(change, view).then_some(Item::Mesh));
        items
    }

    fn plan(&self, view: &Tables, items: &WorkItems<Item>, _: SystemTime) -> Plan<Item, Action> {
        Plan { actions: plan::plan(view, items), ..Plan::default() }
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        match action {
            Action::AllocateNetwork { network, state } => {
                let unallocated = tx.networks().get(network).filter(|network| network.state.is_none());
                let Some(mut network) = unallocated.map(|network| Network::clone(network)) else { return };
                network.state = Some(state.clone());
                tx.update(network);
            }
            Action::SetEndpoint { service, spec_version, endpoint } => {
                let planned = tx.service(service).filter(|service| service.spec_version == *spec_version);
                let Some(mut service) = planned.map(|service| Service::clone(service)) else { return };
                service.endpoint = endpoint.clone();
                tx.update(service);
            }
            Action::AttachTask { task, attachments, endpoint } => {
                let Some(mut task) = pending_task::find(tx, task, INPUT_STATE) else { return };
                task.attachments.clone_from(attachments);
                set_allocated(&mut task, endpoint.clone(), now);
                tx.update(task);
            }
            Action::AttachNode { node, attachments } => {
                let Some(node) = tx.node(node) else { return };
                tx.update(Node { attachments: attachments.clone(), ..Node::clone(node) });
            }
            Action::SetReason { task, reason } => {
                pending_task::set_reason(tx, task, INPUT_STATE, TaskCause::Other, reason);
            }
        }
    }
}

fn is_waiting(task: &Task) -> bool {
    pending_task::is_waiting(task, INPUT_STATE)
}

fn unallocated_networks(view: &Tables) -> Vec<Item> {
    view.networks()
        .iter()
        .filter(|network| network.state.is_none() && !network.spec.is_config_only())
        .map(|network| Item::Network(network.id.clone()))
        .collect()
}

/// The networks on which the node has released an address, and those whose subnets have to avoid its routes.
fn affected_by_node(change: &Change, view: &Tables) -> Vec<Item> {
    let (before, after) = versions(change, Object::as_node);
    let held = |node: Option<&Arc<Node>>| {
        let attachments = node.into_iter().flat_map(|node| node.all_attachments());
        BTreeSet::from_iter(attachments.map(|held| (held.network.clone(), held.addresses.clone())))
    };
    let (before, after) = (held(before), held(after));
    let mut items =
        Vec::from_iter(before.difference(&after).map(|(network, _)| Item::Network(network.clone())));
    if routes_differ(change) {
        items.extend(unallocated_networks(view));
    }
    items
}

fn routes_differ(change: &Change) -> bool {
    let (before, after) = versions(change, Object::as_node);
    let routes = |node: Option<&Arc<Node>>| -> Vec<IpNet> {
        node.into_iter().flat_map(|node| node.routes()).collect()
    };
    routes(before) != routes(after)
}

/// The networks on which the service has released a virtual address, and the service itself if it needs others now.
fn affected_by_service(change: &Change) -> Vec<Item> {
    let (before, after) = versions(change, Object::as_service);
    let is_kept = |network: &NetworkId, addr: &IpNet| {
        after.is_some_and(|service| {
            service.endpoint.virtual_ips.iter().any(|vip| vip.network == *network && vip.addr == *addr)
        })
    };
    let held = before.into_iter().flat_map(|service| &service.endpoint.virtual_ips);
    let released =
        held.filter(|vip| !is_kept(&vip.network, &vip.addr)).map(|vip| Item::Network(vip.network.clone()));
    let changed = after.filter(|after| {
        !before.is_some_and(|before| {
            before.spec_version == after.spec_version && before.endpoint == after.endpoint
        })
    });
    released.chain(changed.map(|service| Item::Service(service.id.clone()))).collect()
}

/// A new task needs addresses; one that has ended has released its own.
fn affected_by_task(change: &Change) -> Vec<Item> {
    let (before, after) = versions(change, Object::as_task);
    if let (None, Some(task)) = (before, after) {
        return if is_waiting(task) { vec![Item::Task(task.id.clone())] } else { Vec::new() };
    }
    let holds_addresses = |task: &&Arc<Task>| !task.status.state.is_terminal();
    match (before.filter(holds_addresses), after.filter(holds_addresses)) {
        (Some(task), None) => task.attachments.iter().map(|a| Item::Network(a.network.clone())).collect(),
        _ => Vec::new(),
    }
}
