//! Works out which entries of the directory a commit affects, once for all nodes.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{
    ContainerAttachment, HostName, NetworkId, Node, NodeId, NodeState, Service, ServiceId, Task, TaskId,
    TaskState,
};
use raft_store::{Change, Commit, Object, Tables};

use super::entry::{Scope, is_leaving, is_ready, is_starting};
use super::handover::Recipients;
use super::routing;
use crate::infra::reconcile::versions;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct AffectedEntries {
    pub networks: BTreeMap<NetworkId, Entries>,
    /// Nodes that may need other networks than before.
    pub nodes: BTreeSet<NodeId>,
    /// A node that learns of the commit late sends no connection to a task that has stopped, and keeps no stop waiting.
    pub can_wait: bool,
}

/// Entries of a network that may have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entries {
    /// The ids of tasks, and of containers.
    pub tasks: BTreeSet<TaskId>,
    pub services: BTreeSet<ServiceId>,
    pub nodes: BTreeSet<NodeId>,
    /// The nodes for which the keys or members of the network have changed.
    pub encryption: Recipients,
    pub policies: BTreeSet<ServiceId>,
    pub has_default_policy: bool,
    pub has_proxy_settings: bool,
}

impl Entries {
    /// Adds the changes within the node's scope. Returns whether the node needs an update.
    pub fn merge(&mut self, other: &Self, node: &NodeId, scope: Scope) -> bool {
        if scope.has_endpoints {
            self.tasks.extend(other.tasks.iter().cloned());
        }
        self.services.extend(other.services.iter().cloned());
        if scope.has_other_nodes {
            self.nodes.extend(other.nodes.iter().cloned());
        } else {
            self.nodes.extend(other.nodes.get(node).cloned());
        }
        self.policies.extend(other.policies.iter().cloned());
        self.has_default_policy |= other.has_default_policy;
        self.has_proxy_settings |= other.has_proxy_settings;
        let policy = other.has_default_policy || !other.policies.is_empty();
        let encryption = other.encryption.has(node);
        if encryption {
            self.encryption = Recipients::All;
        }
        encryption
            || policy
            || other.has_proxy_settings
            || !other.tasks.is_empty()
            || !other.services.is_empty()
            || !self.nodes.is_empty()
    }
}

impl AffectedEntries {
    pub fn by(commit: &Commit) -> Self {
        let mut affected = Self::default();
        for change in &commit.changes {
            affected.add(change, &commit.view);
            affected.add_policy(change, &commit.view);
            affected.add_proxy_inputs(change, &commit.view);
        }
        affected.add_members(commit);
        affected.can_wait =
            !affected.is_empty() && commit.changes.iter().all(|change| can_wait(change, &commit.view));
        affected
    }

    pub fn is_empty(&self) -> bool {
        self.networks.is_empty() && self.nodes.is_empty()
    }

    fn add(&mut self, Change { before, after }: &Change, tables: &Tables) {
        match (before, after) {
            (Some(Object::Task(task)), None) | (None, Some(Object::Task(task))) => {
                self.add_task(task);
            }
            (Some(Object::Task(before)), Some(Object::Task(after)))
                if properties(before) != properties(after) =>
            {
                self.add_task(before);
                self.add_task(after);
            }
            (Some(Object::Service(before)), Some(Object::Service(after)))
                if addresses(before) != addresses(after) =>
            {
                self.add_service(before, tables);
                self.add_service(after, tables);
            }
            (Some(Object::Service(service)), None) | (None, Some(Object::Service(service))) => {
                self.add_service(service, tables);
            }
            (Some(Object::Node(before)), Some(Object::Node(after)))
                if location(before) == location(after) =>
            {
                if before.attachments != after.attachments {
                    self.add_attachments(before, tables);
                    self.add_attachments(after, tables);
                }
                self.add_changed_containers(before, after, tables);
            }
            (_, Some(Object::Node(node))) | (Some(Object::Node(node)), None) => {
                self.add_node(&node.id, tables);
                let versions = before.iter().chain(after).filter_map(Object::as_node);
                versions.for_each(|node| self.add_attachments(node, tables));
            }
            (Some(Object::Keyring(before)), Some(Object::Keyring(after))) => {
                self.add_encryption(NetworkId::of(&after.id), &Recipients::of_change(before, after));
            }
            (_, Some(Object::HostCertificate(certificate))) => self.add_routes(&certificate.id, tables),
            (None, Some(Object::Keyring(keyring))) => {
                self.add_encryption(NetworkId::of(&keyring.id), &Recipients::All);
            }
            _ => {}
        }
    }

    /// Adds the encrypted networks on which a node has got its first task or lost its last one: their members have
    /// changed.
    fn add_members(&mut self, commit: &Commit) {
        let mut tasks_on_nodes: BTreeMap<(&NetworkId, &NodeId), TasksOnNode<'_>> = BTreeMap::new();
        for Change { before, after } in &commit.changes {
            if let Some(task) = before.as_ref().and_then(Object::as_task) {
                for placement in task.placements() {
                    tasks_on_nodes.entry(placement).or_default().before.insert(&task.id);
                }
            }
            if let Some(task) = after.as_ref().and_then(Object::as_task) {
                for placement in task.placements() {
                    tasks_on_nodes.entry(placement).or_default().after.insert(&task.id);
                }
            }
        }
        for ((network, node), TasksOnNode { before, after }) in tasks_on_nodes {
            let tables = &commit.view;
            let stays = || tables.tasks().placed().ids_on(network, node).any(|task| !after.contains(task));
            if before.is_empty() != after.is_empty()
                && tables.keyrings().by_network(network).is_some()
                && !stays()
            {
                self.add_encryption(network.clone(), &Recipients::All);
            }
        }
    }

    fn add_encryption(&mut self, network: NetworkId, recipients: &Recipients) {
        if *recipients != Recipients::None {
            self.networks.entry(network).or_default().encryption.merge(recipients);
        }
    }

    fn add_task(&mut self, task: &Task) {
        for attachment in &task.attachments {
            let entries = self.networks.entry(attachment.network.clone()).or_default();
            entries.tasks.insert(task.id.clone());
        }
        self.nodes.extend(task.node.clone().filter(|_| !task.attachments.is_empty()));
    }

    fn add_service(&mut self, service: &Service, tables: &Tables) {
        if let Some(ingress) = &service.endpoint.ingress {
            let entries = self.networks.entry(ingress.clone()).or_default();
            entries.services.insert(service.id.clone());
            // The entry of a task names the ports for which it has another target than its service.
            entries.tasks.extend(
                tables
                    .tasks()
                    .by_service(&service.id)
                    .filter(|task| task.is_placed())
                    .map(|task| task.id.clone()),
            );
        }
        for vip in &service.endpoint.virtual_ips {
            let entries = self.networks.entry(vip.network.clone()).or_default();
            entries.services.insert(service.id.clone());
        }
    }

    fn add_policy(&mut self, change: &Change, tables: &Tables) {
        let (before, after) = versions(change, Object::as_service);
        if before.map(|it| inbound(it)) != after.map(|it| inbound(it)) {
            for service in before.into_iter().chain(after) {
                for network in service.protected_networks() {
                    self.networks.entry(network.clone()).or_default().policies.insert(service.id.clone());
                }
            }
        }
        // Rules that name a service also admit its one-off tasks.
        if let (Some(job), None) | (None, Some(job)) = (before, after)
            && job.one_off.is_some()
        {
            for network in job.spec.task.networks.iter().map(|config| &config.network) {
                for protected in tables.services().protected_on(network) {
                    self.networks.entry(network.clone()).or_default().policies.insert(protected.id.clone());
                }
            }
        }
        if let (Some(before), Some(after)) = versions(change, Object::as_network)
            && before.spec.default_policy() != after.spec.default_policy()
        {
            self.networks.entry(after.id.clone()).or_default().has_default_policy = true;
        }
        if change.before.as_ref().is_some_and(has_policy) != change.after.as_ref().is_some_and(has_policy)
            && let Some(ingress) = tables.networks().ingress()
        {
            self.networks.entry(ingress.id.clone()).or_default().has_default_policy = true;
        }
    }

    fn add_proxy_inputs(&mut self, change: &Change, tables: &Tables) {
        let Some(ingress) = tables.networks().ingress() else { return };

        for service in routing::dependents(change, tables) {
            self.networks.entry(ingress.id.clone()).or_default().services.insert(service);
        }
        if routing::changes_settings(change, tables) {
            self.networks.entry(ingress.id.clone()).or_default().has_proxy_settings = true;
        }
    }

    fn add_routes(&mut self, host: &HostName, tables: &Tables) {
        for (service, _) in tables.routes().by_host(host) {
            if let Some(ingress) = &service.endpoint.ingress {
                self.networks.entry(ingress.clone()).or_default().services.insert(service.id.clone());
            }
        }
    }

    fn add_attachments(&mut self, node: &Node, tables: &Tables) {
        for network in node.attachments.iter().map(|attachment| &attachment.network) {
            self.networks.entry(network.clone()).or_default().nodes.insert(node.id.clone());
        }
        node.containers.iter().for_each(|container| self.add_container(container));
        node.networks().into_iter().for_each(|network| self.add_member(&node.id, network, tables));
    }

    fn add_changed_containers(&mut self, before: &Node, after: &Node, tables: &Tables) {
        for (one, other) in [(before, after), (after, before)] {
            let others = BTreeMap::from_iter(other.containers.iter().map(|it| ((it.network(), &it.id), it)));
            let changed = one.containers.iter().filter(|it| others.get(&(it.network(), &it.id)) != Some(it));
            changed.for_each(|container| self.add_container(container));
        }
        for network in before.networks().symmetric_difference(&after.networks()) {
            self.add_member(&after.id, network, tables);
        }
    }

    fn add_container(&mut self, container: &ContainerAttachment) {
        let entries = self.networks.entry(container.network().clone()).or_default();
        entries.tasks.insert(container.id.as_str().into());
    }

    /// The node may have joined the network, left it, or got another address.
    fn add_member(&mut self, node: &NodeId, network: &NetworkId, tables: &Tables) {
        self.nodes.insert(node.clone());
        if tables.keyrings().by_network(network).is_some() {
            self.add_encryption(network.clone(), &Recipients::All);
        }
    }

    /// The address of a node is in the entries of all its tasks.
    fn add_node(&mut self, node: &NodeId, tables: &Tables) {
        for network in BTreeSet::from_iter(tables.tasks().placed().networks_of(node)) {
            let entries = self.networks.entry(network.clone()).or_default();
            entries.tasks.extend(tables.tasks().placed().ids_on(network, node).cloned());
            // The members of an encrypted network are sent with the addresses of their tunnels, too.
            if tables.keyrings().by_network(network).is_some() {
                self.add_encryption(network.clone(), &Recipients::All);
            }
        }
    }
}

/// Returns whether the change creates an object, gives a service its first addresses, or concerns a task that serves nobody.
fn can_wait(change: &Change, tables: &Tables) -> bool {
    match &change.before {
        None | Some(Object::Network(_)) => true,
        Some(Object::Service(service)) => {
            service.endpoint.virtual_ips.is_empty() && service.endpoint.ingress.is_none()
        }
        Some(Object::Task(task)) => {
            let is_leaving =
                change.after.as_ref().and_then(Object::as_task).is_some_and(|after| is_leaving(after));
            let node = task.node.as_ref().and_then(|node| tables.node(node));
            let is_lost = node.is_some_and(|node| node.status.state == NodeState::Down);
            task.attachments.is_empty() || is_lost || task.status.state < TaskState::Running && !is_leaving
        }
        Some(_) => false,
    }
}

/// The tasks on a network and node before a commit, and after it.
#[derive(Default)]
struct TasksOnNode<'a> {
    before: BTreeSet<&'a TaskId>,
    after: BTreeSet<&'a TaskId>,
}

/// The properties of a task that the directory contains. Most changes of a task do not affect them. A task that waits
/// for confirmations waits for those of its last version, so then each version counts as a change.
fn properties(task: &Task) -> impl PartialEq + use<'_> {
    (task.is_placed() && !task.attachments.is_empty()).then(|| {
        let names =
            (&task.annotations.name, &task.service_annotations.name, task.service_annotations.stack());
        let awaited = is_leaving(task).then_some(task.meta.version);
        (&task.node, &task.attachments, names, is_ready(task), is_starting(task), awaited)
    })
}

fn addresses(service: &Service) -> impl PartialEq + use<'_> {
    (
        &service.endpoint,
        (&service.spec.routes, routing::wants_tasks(service)),
        &service.spec.task.networks,
        service.spec.prefer_local,
        service.name(),
        service.spec.annotations.stack(),
    )
}

/// The properties of a node that the endpoints on it contain, or that decide what the node is told.
fn location(node: &Node) -> impl PartialEq + use<'_> {
    (node.vtep(), node.tunnel_sources(), node.stays_out_of_routes(), node.status.state == NodeState::Down)
}

fn inbound(service: &Service) -> impl PartialEq + use<'_> {
    (&service.spec.inbound, Vec::from_iter(service.protected_networks()))
}

fn has_policy(object: &Object) -> bool {
    match object {
        Object::Service(service) => service.has_policy(),
        Object::Network(network) => network.spec.has_policy(),
        _ => false,
    }
}
