//! The compact directory: readers share a feed, and only nodes with a task on the ingress network learn the whole mesh.

use std::collections::BTreeSet;

use endpoint_batch::{Changes, Decoder};
use proptest::prelude::*;
use proto::model::{Node, Task, TaskId};

use super::super::affected::{AffectedEntries, Entries};
use super::super::feed::{Feed, Position};
use super::*;

#[derive(Default)]
struct Reader {
    position: Option<Position>,
    decoder: Decoder,
    endpoints: Changes,
}

impl Reader {
    fn catch_up(&mut self, tables: &Tables, feed: &mut Feed) {
        let later = self.position.and_then(|position| feed.read_from(tables, position));
        if later.is_none() {
            *self = Self::default();
        }
        for batch in later.unwrap_or_else(|| feed.read_all(tables)) {
            self.endpoints.extend(self.decoder.decode(batch.bytes).unwrap());
        }
        self.position = Some(feed.end());
        assert!(self.endpoints.values().flatten().cloned().eq(entry::endpoints(tables, &network_id(1))));
    }
}

/// Creates, starts or removes the task. It has a real id and name, so that it gets a row in the encoder's table.
async fn advance(store: &Store, number: u8) -> TaskId {
    let id = TaskId::from_random(number.into());
    let mut task = Task { id: id.clone(), ..task(number, &service(1, &[1]), 1 + number % 3, &[1]) };
    task.annotations.name = format!("svc1.{number}.{id}");
    match store.view().task(&id).map(|task| task.status.state) {
        None => put(store, [task]).await,
        Some(TaskState::Running) => remove(store, id.clone()).await,
        Some(_) => put(store, [in_state(task, TaskState::Running)]).await,
    }
    id
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

    /// The first reader keeps up. The others read so rarely that they often fall out of the log.
    #[test]
    fn readers_get_the_endpoints_however_late_they_read(steps in prop::collection::vec((10..16_u8, 0..80_usize), 400)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let store = two_nodes_on_two_networks().await;
            let mut feed = Feed::new(network_id(1));
            let mut readers: [Reader; 8] = Default::default();
            for (task, reader) in steps {
                feed.note(&BTreeSet::from([advance(&store, task).await]));
                readers[if reader < readers.len() { reader } else { 0 }].catch_up(&store.view(), &mut feed);
            }
        });
    }
}

#[tokio::test]
async fn readers_share_the_encoded_bytes() {
    let store = two_nodes_on_two_networks().await;
    let mut feed = Feed::new(network_id(1));
    let mut early = feed.read_all(&store.view());
    let position = feed.end();
    feed.note(&BTreeSet::from([advance(&store, 10).await]));
    early.extend(feed.read_from(&store.view(), position).unwrap());
    let late = feed.read_all(&store.view());
    let [early, late] =
        [&early, &late].map(|all| Vec::from_iter(all.iter().map(|batch| batch.bytes.as_ptr())));
    assert_eq!((late.len(), late), (2, early));
}

#[tokio::test]
async fn a_node_knows_the_other_nodes_of_the_mesh_while_it_has_a_task_there() {
    let store = store().await;
    let (mut ingress, web) = (network(1), service(1, &[1]));
    ingress.spec.ingress = true;
    put(&store, [ingress]).await;
    put(&store, [web.clone()]).await;
    let attached =
        |number| Node { attachments: task(100 + number, &web, number, &[1]).attachments, ..node(number) };
    let mut followers = [1, 2].map(|number| Follower::new(&store, number));
    let mut known_nodes = || {
        followers.each_mut().map(|follower| {
            follower.catch_up(&store);
            follower.received.1["network1"].len()
        })
    };

    put(&store, [attached(1), attached(2)]).await;
    assert_eq!(known_nodes(), [1, 2], "the second node runs an earlier release");
    put(&store, [attached(3)]).await;
    assert_eq!(known_nodes(), [1, 3]);
    put(&store, [task(1, &web, 1, &[1])]).await;
    assert_eq!(known_nodes(), [3, 3]);
    put(&store, [attached(4)]).await;
    assert_eq!(known_nodes(), [4, 4]);
    remove(&store, task_id(1)).await;
    assert_eq!(known_nodes(), [1, 4]);
}

#[tokio::test]
async fn the_pause_after_an_update_grows_with_the_changes_on_the_nodes_own_networks() {
    let store = two_nodes_on_two_networks().await;
    put(&store, [task(20, &service(1, &[1]), 1, &[1])]).await;
    let mut sent = SentNetworks::new(node_id(1), true, Default::default(), 0);
    sent.take_pending(&store.view(), &mut Default::default());
    let mut pause_ms = |network, changes| {
        let entries = Entries { tasks: (0..changes).map(task_id).collect(), ..Entries::default() };
        let affected =
            AffectedEntries { networks: [(network_id(network), entries)].into(), ..Default::default() };
        sent.note(&node_id(1), &affected);
        sent.take_pause().as_millis()
    };
    assert_eq!([pause_ms(1, 20), pause_ms(1, 200), pause_ms(1, 1), pause_ms(9, 200)], [100, 250, 5, 0]);
}

#[tokio::test]
async fn the_start_of_a_task_can_wait_and_its_end_cannot() {
    let store = two_nodes_on_two_networks().await;
    let mut watch = store.watch();
    for can_wait in [true, true, false] {
        advance(&store, 10).await;
        assert_eq!(AffectedEntries::by(&watch.next().await.unwrap()).can_wait, can_wait);
    }
}

#[tokio::test]
async fn a_task_of_the_first_snapshot_is_not_sent_again_when_it_starts() {
    let store = two_nodes_on_two_networks().await;
    advance(&store, 10).await;
    let mut feed = Feed::new(network_id(1));
    feed.read_all(&store.view());
    let position = feed.end();
    feed.note(&BTreeSet::from([advance(&store, 10).await]));
    assert_eq!(feed.read_from(&store.view(), position).unwrap()[0].bytes.len(), 3);
}

#[tokio::test]
async fn returning_nodes_share_a_snapshot_unless_they_are_ahead_of_the_feed() {
    let store = two_nodes_on_two_networks().await;
    put(&store, [task(20, &service(1, &[1]), 1, &[1])]).await;
    let (mut shared, noted) = (Shared::default(), store.view().index());
    shared.restart(&store.view());
    advance(&store, 10).await;
    let [first, second, ahead] = [noted, noted, noted + 1].map(|index| {
        let mut sent = SentNetworks::new(node_id(1), true, BTreeMap::new(), index);
        sent.take_pending(&store.view(), &mut shared)[0].batches[0].bytes.clone()
    });
    assert_eq!(second.as_ptr(), first.as_ptr());
    assert_ne!(ahead.as_ptr(), first.as_ptr());
}

#[tokio::test]
async fn the_tasks_of_a_node_are_not_sent_again_when_it_joins_the_mesh() {
    let store = two_nodes_on_two_networks().await;
    let web = service(1, &[1]);
    put(&store, [task(20, &web, 1, &[1])]).await;
    let mut ingress = network(9);
    ingress.spec.ingress = true;
    put(&store, [ingress]).await;
    let mut watch = store.watch();

    put(&store, [Node { attachments: task(101, &web, 1, &[9]).attachments, ..node(1) }]).await;

    let only_the_node = Entries { nodes: [node_id(1)].into(), ..Entries::default() };
    let affected = AffectedEntries::by(&watch.next().await.unwrap());
    assert_eq!(affected.networks, [(network_id(9), only_the_node)].into());
}
