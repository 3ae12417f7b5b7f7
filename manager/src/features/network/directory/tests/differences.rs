//! The updates that a node receives add up to the directory, whatever happens and whichever managers send them.

use proptest::prelude::*;
use proto::model::{ContainerAttachment, Node};

use super::*;

#[derive(Clone, Debug)]
enum Step {
    /// Task, node, networks. Does nothing if the task exists.
    Assign(u8, u8, Vec<u8>),
    Advance(u8, TaskState),
    Remove(u8),
    Node(u8, NodeState, u8),
    /// The networks to which a node is itself attached.
    AttachNode(u8, Vec<u8>),
    /// The networks to which the container of a node is attached.
    AttachContainer(u8, Vec<u8>),
    Virtual(u8, Vec<u8>),
    /// Network and epoch.
    Keys(u8, u64),
    /// Node, network and incarnation.
    Report(u8, u8, u8),
    SendUpdates(u8),
    /// The node with the first number moves to the manager with the second one.
    Move(u8, u8),
    /// The manager with this number restarts: its recent changes begin here.
    Begin(u8),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let networks = prop::sample::subsequence(vec![1u8, 2, 3], 0..=2);
    let state = prop::sample::select(vec![TaskState::Starting, TaskState::Running, TaskState::Failed]);
    let node_state = prop::sample::select(vec![NodeState::Ready, NodeState::Down]);
    let step = prop_oneof![
        4 => (1..6u8, 1..4u8, networks.clone()).prop_map(|(task, node, networks)| Step::Assign(task, node, networks)),
        4 => (1..6u8, state).prop_map(|(task, state)| Step::Advance(task, state)),
        2 => (1..6u8).prop_map(Step::Remove),
        1 => (1..4u8, node_state, 1..250u8).prop_map(|(node, state, host)| Step::Node(node, state, host)),
        2 => (1..4u8, networks.clone()).prop_map(|(node, networks)| Step::AttachNode(node, networks)),
        3 => (1..4u8, networks.clone()).prop_map(|(node, networks)| Step::AttachContainer(node, networks)),
        1 => (1..3u8, networks).prop_map(|(service, networks)| Step::Virtual(service, networks)),
        2 => (1..3u8, 1..4u64).prop_map(|(network, epoch)| Step::Keys(network, epoch)),
        3 => (1..4u8, 1..4u8, 1..4u8).prop_map(|(node, network, drawn)| Step::Report(node, network, drawn)),
        4 => (0..3u8).prop_map(Step::SendUpdates),
        2 => (0..3u8, 0..2u8).prop_map(|(follower, manager)| Step::Move(follower, manager)),
        1 => (0..2u8).prop_map(Step::Begin),
    ];
    prop::collection::vec(step, 1..40)
}

async fn take(store: &Store, followers: &mut [Follower], managers: &mut [Manager], step: &Step) {
    let view = store.view();
    let known = |number: u8| view.task(&task_id(number)).map(|task| (**task).clone());
    match step {
        Step::Assign(number, node, networks) if known(*number).is_none() => {
            put(store, [task(*number, &service(1, &[1, 2]), *node, networks)]).await;
        }
        Step::Advance(number, state) => {
            if let Some(task) = known(*number).filter(|task| task.status.state < *state) {
                put(store, [in_state(task, *state)]).await;
            }
        }
        Step::Remove(number) => remove(store, task_id(*number)).await,
        Step::Node(number, state, host) => {
            let mut node = Node::clone(view.node(&node_id(*number)).unwrap());
            node.status.state = *state;
            node.status.addr = format!("192.0.2.{host}");
            put(store, [node]).await;
        }
        Step::AttachNode(number, networks) => {
            // Any addresses will do that no task has.
            let attachments = task(100 + number, &service(1, &[]), *number, networks).attachments;
            put(store, [Node { attachments, ..node(*number) }]).await;
        }
        Step::AttachContainer(number, networks) => {
            let attachments = task(200 + number, &service(1, &[]), *number, networks).attachments;
            let container = |attachment| ContainerAttachment {
                id: format!("container{number}").into(),
                name: format!("on{}", networks.len()),
                hostname: String::new(),
                attachment,
                chosen_addresses: Vec::new(),
            };
            let containers = attachments.into_iter().map(|attachment| container(attachment).into()).collect();
            put(store, [Node { containers, ..Node::clone(view.node(&node_id(*number)).unwrap()) }]).await;
        }
        Step::Virtual(number, networks) => put(store, [service(*number, networks)]).await,
        Step::Keys(number, epoch) => put(store, [keyring(*number, *epoch)]).await,
        Step::Report(node, network, drawn) => report_keys(store, *node, *network, *drawn, 1).await,
        Step::SendUpdates(follower) => {
            followers[usize::from(*follower)].catch_up(store);
        }
        Step::Move(follower, manager) => {
            let follower = &mut followers[usize::from(*follower)];
            let (then, knew) = (follower.moment, follower.received.clone());
            let manager = &mut managers[usize::from(*manager)];
            for update in follower.move_to(store, manager.recent_changes(store)) {
                let since = match update.kind.unwrap() {
                    Kind::Difference(difference) => difference.since,
                    Kind::Complete(_) => 0,
                    Kind::Gone(_) => continue,
                };
                // The manager sends a difference whenever that is possible.
                let known = knew.0.contains_key(&update.network_id) && manager.begun.index() <= then.index;
                assert_eq!(since, if known { then.index } else { 0 });
            }
            assert_eq!(follower.received, complete_directory(&store.view(), follower.number));
        }
        Step::Begin(manager) => managers[usize::from(*manager)] = Manager::new(store),
        Step::Assign(..) => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// Whenever a node gets updates, and from whichever manager, it ends up with the directory of its own networks.
    #[test]
    fn updates_add_up_to_the_directory(steps in steps()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let store = store().await;
            put(&store, [node(1), node(2), node(3)]).await;
            put(&store, [network(1), network(2), network(3)]).await;
            put(&store, [service(1, &[1]), service(2, &[2])]).await;
            let mut followers = [1, 2, 3].map(|number| Follower::new(&store, number));
            let mut managers = [1, 2].map(|_| Manager::new(&store));
            for step in &steps {
                take(&store, &mut followers, &mut managers, step).await;
            }
            for follower in &mut followers {
                follower.catch_up(&store);
                assert_eq!(follower.received, complete_directory(&store.view(), follower.number));
            }
        });
    }
}
