//! Creates, rotates and removes the keys of encrypted networks.
//!
//! The key manager decides which keys there are and which one nodes send with. `directory` gives the keys to the nodes,
//! and the nodes apply them. A rotation has three phases: nodes also accept the new key, then they send with it, then
//! they drop the old one. Each phase is an epoch of the replicated keyring, so a new leader continues where the old one
//! stopped.
//!
//! Invariant: an epoch ends only when every node that is up has confirmed it, or `CONFIRMATION_TIMEOUT` has passed
//! under one leader: without a leader nodes get no updates, so that time does not count. After the last phase no node
//! uses a security association with a dropped key, also if a node was taking on another incarnation meanwhile.

mod plan;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::model::{
    Attachment, Keyring, KeyringId, NetworkId, NetworkKey, NodeId, SECRET_BYTES, Sensitive, Task,
};
use raft_store::{Change, Object, Tables, Transaction};

use self::plan::Action;
use crate::features::network::directory;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};

/// The age at which a key is replaced, as in Docker.
pub const KEY_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// A phase waits this long for nodes that do not confirm it.
pub const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(30);

pub struct KeyManager {
    leading_since: SystemTime,
}

impl KeyManager {
    pub fn new(leading_since: SystemTime) -> Self {
        Self { leading_since }
    }
}

impl Reconciler for KeyManager {
    const NAME: &'static str = "key manager";
    type Item = NetworkId;
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<NetworkId> {
        match change.object() {
            Object::Network(network) => vec![network.id.clone()],
            Object::Keyring(keyring) => vec![NetworkId::of(&keyring.id)],
            // Other nodes may have to confirm now.
            Object::Task(task) if changes_members(change) => {
                let networks = task.attachments.iter().map(|attachment| &attachment.network);
                networks.filter(|network| view.keyrings().by_network(network).is_some()).cloned().collect()
            }
            Object::Node(_) => {
                let rotating = view.keyrings().iter().filter(|keyring| keyring.is_rotating());
                let rotating = rotating.map(|keyring| NetworkId::of(&keyring.id));
                rotating.chain(left_networks(change)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<NetworkId>, now: SystemTime) -> Plan<NetworkId, Action> {
        let time = plan::Time { now, leading_since: self.leading_since };
        match items {
            WorkItems::All => plan::all(view, time),
            WorkItems::Only(networks) => plan::networks(view, networks, time),
        }
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        match action {
            Action::CreateKeyring(network) => {
                let is_encrypted = tx.networks().get(network).is_some_and(|network| network.is_encrypted());
                if is_encrypted && tx.keyrings().by_network(network).is_none() {
                    tx.create(new_keyring(network, now));
                }
            }
            Action::RemoveKeyring(network) => {
                if tx.networks().get(network).is_none() && tx.keyrings().by_network(network).is_some() {
                    tx.remove(KeyringId::of(network));
                }
            }
            Action::AddKey { network, epoch } => next_epoch(tx, network, *epoch, now, |keyring| {
                let generation = keyring.newest() + 1;
                keyring.keys.push(new_key(generation));
            }),
            Action::SendWithNewest { network, epoch } => next_epoch(tx, network, *epoch, now, |keyring| {
                keyring.sending = keyring.newest();
            }),
            // If a node has reported another incarnation meanwhile, its hand-over is awaited first.
            Action::DropOldKeys { network, epoch, roster }
                if tx.keyrings().by_network(network).is_some_and(|keyring| keyring.roster == *roster) =>
            {
                next_epoch(tx, network, *epoch, now, |keyring| {
                    let sending = keyring.sending;
                    keyring.keys.retain(|key| key.generation == sending);
                    keyring.settled = keyring.roster;
                });
            }
            Action::DropOldKeys { .. } => {}
            Action::RemoveMembers { network, nodes } => {
                let Some(mut keyring) =
                    tx.keyrings().by_network(network).map(|keyring| Keyring::clone(keyring))
                else {
                    return;
                };
                let members = directory::members(tx, network);
                keyring.members.retain(|node, _| !nodes.contains(node) || members.contains(node));
                tx.update(keyring);
            }
        }
    }
}

/// Returns whether the task makes another node, or its node on other networks, a member than before.
fn changes_members(change: &Change) -> bool {
    let (before, after) = versions(change, Object::as_task);
    placement(before) != placement(after)
}

/// The networks from which the node, or its last container, was detached.
fn left_networks(change: &Change) -> impl Iterator<Item = NetworkId> {
    let (before, after) = versions(change, Object::as_node);
    let kept = after.map(|node| node.networks()).unwrap_or_default();
    before
        .into_iter()
        .flat_map(|node| node.networks())
        .filter(move |network| !kept.contains(network))
        .cloned()
}

fn placement(task: Option<&Arc<Task>>) -> Option<(&Option<NodeId>, &Vec<Attachment>)> {
    task.filter(|task| task.is_placed()).map(|task| (&task.node, &task.attachments))
}

fn new_keyring(network: &NetworkId, now: SystemTime) -> Keyring {
    Keyring {
        id: KeyringId::of(network),
        meta: Default::default(),
        keys: vec![new_key(1)],
        sending: 1,
        epoch: 1,
        since: now,
        wanted: 0,
        members: Default::default(),
        roster: 0,
        settled: 0,
    }
}

fn new_key(generation: u64) -> NetworkKey {
    NetworkKey { generation, secret: Sensitive::new(rand::random::<[u8; SECRET_BYTES]>().to_vec()) }
}

/// Changes the keyring and begins its next epoch, if `epoch` is still the current one.
fn next_epoch(
    tx: &mut Transaction,
    network: &NetworkId,
    epoch: u64,
    now: SystemTime,
    change: impl FnOnce(&mut Keyring),
) {
    let Some(keyring) = tx.keyrings().by_network(network).filter(|keyring| keyring.epoch == epoch) else {
        return;
    };
    let mut keyring = Keyring::clone(keyring);
    change(&mut keyring);
    keyring.epoch += 1;
    keyring.since = now;
    tracing::info!(%network, epoch = keyring.epoch, sending = keyring.sending, "the keys of a network have changed");
    tx.update(keyring);
}
