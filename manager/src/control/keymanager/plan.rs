//! Plans the next step for the keys of each encrypted network.

use std::collections::BTreeSet;
use std::time::SystemTime;

use proto::model::{Keyring, NetworkId, NodeId, NodeState};
use raft_store::Tables;

use super::{CONFIRMATION_TIMEOUT, KEY_LIFETIME};
use crate::features::network::directory;
use crate::infra::reconcile::Plan;

/// `epoch` is the one that the action ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    CreateKeyring(NetworkId),
    RemoveKeyring(NetworkId),
    /// Adds a new key, which nodes accept but do not send with yet.
    AddKey {
        network: NetworkId,
        epoch: u64,
    },
    /// Lets nodes send with the newest key.
    SendWithNewest {
        network: NetworkId,
        epoch: u64,
    },
    DropOldKeys {
        network: NetworkId,
        epoch: u64,
        /// The roster up to which every hand-over between incarnations of a node is done, or given up.
        roster: u64,
    },
    /// Removes nodes that have no task on the network any more.
    RemoveMembers {
        network: NetworkId,
        nodes: Vec<NodeId>,
    },
}

type KeyPlan = Plan<NetworkId, Action>;

#[derive(Clone, Copy)]
pub(super) struct Time {
    pub now: SystemTime,
    pub leading_since: SystemTime,
}

pub(super) fn all(view: &Tables, time: Time) -> KeyPlan {
    let encrypted =
        view.networks().iter().filter(|network| network.is_encrypted()).map(|network| network.id.clone());
    let with_keyring = view.keyrings().iter().map(|keyring| NetworkId::of(&keyring.id));
    networks(view, &encrypted.chain(with_keyring).collect(), time)
}

pub(super) fn networks(view: &Tables, networks: &BTreeSet<NetworkId>, time: Time) -> KeyPlan {
    let mut plan = KeyPlan::default();
    for network in networks {
        let is_encrypted = view.networks().get(network).is_some_and(|network| network.is_encrypted());
        match view.keyrings().by_network(network) {
            None if is_encrypted => plan.actions.push(Action::CreateKeyring(network.clone())),
            None => {}
            Some(_) if !is_encrypted => plan.actions.push(Action::RemoveKeyring(network.clone())),
            Some(keyring) => plan_keyring(view, network, keyring, time, &mut plan),
        }
    }
    plan
}

fn plan_keyring(view: &Tables, network: &NetworkId, keyring: &Keyring, time: Time, plan: &mut KeyPlan) {
    let members = directory::members(view, network);
    let former: Vec<NodeId> =
        keyring.members.keys().filter(|node| !members.contains(*node)).cloned().collect();
    if !former.is_empty() {
        plan.actions.push(Action::RemoveMembers { network: network.clone(), nodes: former });
    }
    let (network, epoch) = (network.clone(), keyring.epoch);
    let ends_at = match keyring.is_rotating() {
        true => keyring.since.max(time.leading_since) + CONFIRMATION_TIMEOUT,
        false => keyring.since + KEY_LIFETIME,
    };
    let ends_now = time.now >= ends_at
        || if keyring.is_rotating() {
            is_confirmed(view, keyring, &members)
        } else {
            is_rotation_requested(keyring)
        };
    if !ends_now {
        plan.wake_ups.push((ends_at, network));
        return;
    }
    plan.actions.push(match keyring.is_rotating() {
        false => Action::AddKey { network, epoch },
        true if keyring.sending != keyring.newest() => Action::SendWithNewest { network, epoch },
        true => Action::DropOldKeys { network, epoch, roster: keyring.roster },
    });
}

fn is_rotation_requested(keyring: &Keyring) -> bool {
    keyring.wanted > keyring.newest()
}

/// Returns whether every node that is up has applied the current epoch. Before the old key is dropped, hand-overs
/// between incarnations of these nodes must be done, too.
fn is_confirmed(view: &Tables, keyring: &Keyring, members: &BTreeSet<NodeId>) -> bool {
    let is_up = |node: &&NodeId| view.node(node).is_some_and(|node| node.status.state != NodeState::Down);
    let up: BTreeSet<&NodeId> = members.iter().filter(is_up).collect();
    let has_confirmed =
        |node: &NodeId| keyring.members.get(node).is_some_and(|member| member.confirmed >= keyring.epoch);
    let drops_old_key = keyring.sending == keyring.newest();
    up.iter().all(|node| has_confirmed(node)) && (!drops_old_key || directory::is_over(keyring, &up))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::model::{ENCRYPTED, KeyringMember, Network, TaskState};
    use raft_store::{Actor, Store};

    use super::super::KeyManager;
    use super::*;
    use crate::fixtures::{in_state, network, network_id, node, node_id, put, remove, service, store, task};
    use crate::infra::reconcile::{Reconciler as _, WorkItems};

    const START: SystemTime = SystemTime::UNIX_EPOCH;

    fn encrypted() -> Network {
        let mut network = network(1);
        network.spec.driver.options.insert(ENCRYPTED.into(), "true".into());
        network
    }

    /// An encrypted network with a task on each of two nodes.
    async fn two_members() -> Store {
        let store = store().await;
        put(&store, [node(1), node(2)]).await;
        put(&store, [encrypted()]).await;
        let web = service(1, &[1]);
        put(&store, [web.clone()]).await;
        put(&store, [task(1, &web, 1, &[1]), task(2, &web, 2, &[1])]).await;
        store
    }

    /// Plans and commits once, `s` seconds after the start, and returns the actions.
    async fn pass(store: &Store, s: u64) -> Vec<Action> {
        let now = START + Duration::from_secs(s);
        let manager = KeyManager::new(START);
        let plan = manager.plan(&store.view(), &WorkItems::All, now);
        let written = store.update(&Actor::System, |tx| {
            plan.actions.iter().for_each(|action| manager.apply(action, now, tx));
            Ok::<_, ()>(())
        });
        written.await.unwrap();
        plan.actions
    }

    fn keyring(store: &Store) -> Keyring {
        Keyring::clone(store.view().keyrings().by_network(&network_id(1)).unwrap())
    }

    async fn confirm(store: &Store, number: u8) {
        let mut keyring = keyring(store);
        let before = keyring.members.get(&node_id(number)).copied().unwrap_or_default();
        let (incarnation, confirmed, roster) = ([number; 16], keyring.epoch, keyring.roster);
        let member = KeyringMember { incarnation, confirmed, receives: roster, sends: roster, ..before };
        keyring.members.insert(node_id(number), member);
        put(store, [keyring]).await;
    }

    async fn request_rotation(store: &Store) {
        let mut keyring = keyring(store);
        keyring.wanted = keyring.newest() + 1;
        put(store, [keyring]).await;
    }

    /// The generations of the keys, and the one that nodes send with.
    fn generations(store: &Store) -> (Vec<u64>, u64) {
        let keyring = keyring(store);
        (keyring.keys.iter().map(|key| key.generation).collect(), keyring.sending)
    }

    #[tokio::test]
    async fn keys_are_created_and_removed_with_their_network() {
        let store = store().await;
        put(&store, [network(2)]).await;
        assert_eq!(pass(&store, 0).await, [], "the network is not encrypted");
        put(&store, [encrypted()]).await;
        assert_eq!(pass(&store, 0).await, [Action::CreateKeyring(network_id(1))]);
        assert_eq!((generations(&store), pass(&store, 0).await), ((vec![1], 1), vec![]));
        remove(&store, network_id(1)).await;
        assert_eq!(pass(&store, 0).await, [Action::RemoveKeyring(network_id(1))]);
        assert_eq!(store.view().keyrings().len(), 0);
    }

    #[tokio::test]
    async fn each_phase_of_a_rotation_waits_for_all_confirmations() {
        let store = two_members().await;
        pass(&store, 0).await;
        let first = keyring(&store).keys[0].clone();
        request_rotation(&store).await;
        for (phase, expected) in [(vec![1, 2], 1), (vec![1, 2], 2), (vec![2], 2)].into_iter().enumerate() {
            assert_eq!(pass(&store, 1).await.len(), 1, "phase {phase}");
            assert_eq!(generations(&store), expected);
            confirm(&store, 1).await;
            assert_eq!(pass(&store, 1).await, [], "one is still missing in phase {phase}");
            confirm(&store, 2).await;
        }
        assert_eq!(pass(&store, 2).await, [], "it is over");
        assert_ne!(keyring(&store).keys[0].secret, first.secret);
    }

    #[tokio::test]
    async fn an_early_confirmation_does_not_count_for_the_next_phase() {
        let store = two_members().await;
        pass(&store, 0).await;
        confirm(&store, 1).await;
        confirm(&store, 2).await;
        request_rotation(&store).await;
        pass(&store, 1).await;
        assert_eq!((pass(&store, 1).await, generations(&store)), (vec![], (vec![1, 2], 1)));
    }

    #[tokio::test]
    async fn a_phase_waits_a_bounded_time_for_nodes_that_do_not_confirm() {
        let store = two_members().await;
        pass(&store, 0).await;
        request_rotation(&store).await;
        pass(&store, 0).await;
        let timeout = CONFIRMATION_TIMEOUT.as_secs();
        assert_eq!(pass(&store, timeout - 1).await, []);
        let plan = KeyManager::new(START).plan(&store.view(), &WorkItems::All, START);
        assert_eq!(plan.wake_ups, [(START + CONFIRMATION_TIMEOUT, network_id(1))]);
        pass(&store, timeout).await;
        assert_eq!(generations(&store), (vec![1, 2], 2));
        let mut down = node(2);
        down.status.state = NodeState::Down;
        put(&store, [down]).await;
        confirm(&store, 1).await;
        pass(&store, timeout + 1).await;
        assert_eq!(generations(&store), (vec![2], 2), "a node that is down is not waited for");
    }

    #[tokio::test]
    async fn a_new_leader_starts_the_confirmation_timeout_again() {
        let store = two_members().await;
        pass(&store, 0).await;
        request_rotation(&store).await;
        pass(&store, 0).await;
        let elected = START + CONFIRMATION_TIMEOUT * 2;
        let planned = |now| KeyManager::new(elected).plan(&store.view(), &WorkItems::All, now);
        assert_eq!(planned(elected).actions, []);
        assert_eq!(planned(elected).wake_ups, [(elected + CONFIRMATION_TIMEOUT, network_id(1))]);
        assert_ne!(planned(elected + CONFIRMATION_TIMEOUT).actions, []);
    }

    #[tokio::test]
    async fn keys_are_replaced_when_they_are_old() {
        let store = two_members().await;
        pass(&store, 0).await;
        assert_eq!(pass(&store, KEY_LIFETIME.as_secs() - 1).await, []);
        pass(&store, KEY_LIFETIME.as_secs()).await;
        assert_eq!(generations(&store), (vec![1, 2], 1));
    }

    #[tokio::test]
    async fn nodes_without_a_task_are_removed_from_the_keyring() {
        let store = two_members().await;
        pass(&store, 0).await;
        confirm(&store, 1).await;
        confirm(&store, 2).await;
        put(&store, [in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Shutdown)]).await;
        let removal = Action::RemoveMembers { network: network_id(1), nodes: vec![node_id(2)] };
        assert_eq!(pass(&store, 1).await, [removal]);
        assert_eq!(keyring(&store).members.keys().collect::<Vec<_>>(), [&node_id(1)]);
    }
}
