use std::time::Duration;

use proto::model::{NodeState, Slot, Task, TaskState};

use super::*;
use crate::fixtures::{in_state, node, put, service, store, task};

/// Two replicas, with these tasks in the first slot. The second slot runs.
async fn condition_after(seconds: u64, history: &[TaskState]) -> String {
    let (store, web) = (store().await, service(1, &[]));
    put(&store, [node(1)]).await;
    put(&store, [web.clone()]).await;
    put(&store, [in_state(task(2, &web, 1, &[]), TaskState::Running)]).await;
    for (number, state) in (10..).zip(history) {
        let mut task = Task { slot: Slot(1), ..in_state(task(number, &web, 1, &[]), *state) };
        task.status.timestamp = store.clock().now();
        task.status.err = if matches!(state, TaskState::Failed | TaskState::Pending) {
            "why".into()
        } else {
            String::new()
        };
        put(&store, [task]).await;
    }
    let condition = services::judge(&snapshot(&store, seconds), &web).condition;
    format!("{:?} {} {}", condition.severity(), condition.state, condition.reason)
}

fn snapshot(store: &Store, seconds_later: u64) -> Snapshot {
    let now = store.clock().now() + Duration::from_secs(seconds_later);
    Snapshot { tables: store.view(), members: Vec::new(), stats: Arc::default(), now, wall_time: now }
}

#[tokio::test]
async fn only_present_trouble_counts_against_a_service() {
    use TaskState::{Assigned, Failed, Pending, Running};
    assert_eq!(condition_after(0, &[Failed, Running]).await, "Healthy healthy ");
    assert_eq!(condition_after(0, &[Failed, Failed, Failed, Running]).await, "Warning failing why");
    assert_eq!(condition_after(61, &[Failed, Failed, Failed, Running]).await, "Healthy healthy ");
    assert_eq!(condition_after(3600, &[Failed]).await, "Warning failing why");
    assert_eq!(condition_after(0, &[Pending]).await, "Warning degraded why");
    assert_eq!(condition_after(0, &[Assigned]).await, "Changing starting assigned");
    assert_eq!(condition_after(3600, &[Assigned]).await, "Warning degraded assigned");
}

#[tokio::test]
async fn lists_begin_with_problems_and_are_cut_into_pages() {
    let (store, mut down) = (store().await, node(5));
    down.status.state = NodeState::Down;
    put(&store, (1..5).map(node).chain([down])).await;
    let page = |offset| {
        let list =
            nodes::list(&snapshot(&store, 0), &Query { offset, limit: 2, ..Query::default() }).unwrap();
        (Vec::from_iter(list.nodes.into_iter().map(|node| node.id)).join(" "), list.total)
    };
    assert_eq!(
        [page(0), page(4), page(u32::MAX)],
        [("node5 node1".into(), 5), ("node4".into(), 5), (String::new(), 5)]
    );
}
