use std::sync::Arc;

use proto::model::{Annotations, DataKind, DataObject, DataSpec, Meta, NodeState};

use super::*;
use crate::fixtures::{cluster, node, put, store};

#[tokio::test]
async fn lists_begin_with_problems_and_are_cut_into_pages() {
    let (store, mut down) = (store().await, node(5));
    down.status.state = NodeState::Down;
    put(&store, (1..5).map(node).chain([down])).await;
    let snapshot = Problems::new(store, Arc::default()).snapshot(Vec::new());
    let page = |offset| {
        let list = nodes::list(&snapshot, &Query { offset, limit: 2, ..Query::default() }).unwrap();
        (Vec::from_iter(list.nodes.into_iter().map(|node| node.id)).join(" "), list.total)
    };
    assert_eq!(
        [page(0), page(4), page(u32::MAX)],
        [("node5 node1".into(), 5), ("node4".into(), 5), (String::new(), 5)]
    );
}

#[tokio::test]
async fn the_overview_of_a_stack_has_no_problem_from_outside() {
    let store = store().await;
    let mut down = node(1);
    down.status.state = NodeState::Down;
    put(&store, [down]).await;

    let snapshot = Problems::new(store, Arc::default()).snapshot(Vec::new());
    let count = |stack: &str| {
        overview::get(&snapshot, &Query { stack: stack.into(), ..Query::default() }).unwrap().total_problems
    };
    assert_eq!([count(""), count("shop")], [1, 0]);
}

#[tokio::test]
async fn the_default_certificate_is_one_user_of_its_secret() {
    let annotations = Annotations { name: "site".into(), ..Annotations::default() };
    let secret = DataObject {
        id: "secret1".into(),
        meta: Meta::default(),
        spec: DataSpec { kind: DataKind::Secret, annotations, data: Arc::default(), is_template: false },
        origin: "secret1".into(),
        revision: 1,
        is_retired: false,
    };
    let mut cluster = cluster();
    cluster.spec.proxy.default_certificate = Some("site".into());

    let store = store().await;
    put(&store, [secret]).await;
    put(&store, [cluster]).await;

    let snapshot = Problems::new(store, Arc::default()).snapshot(Vec::new());
    let list = data::secrets(&snapshot, &Query { limit: 1, ..Query::default() }).unwrap();
    let purposes = Vec::from_iter(list.objects[0].users.iter().map(|user| user.purpose.as_str()));
    assert_eq!(purposes, ["default certificate"]);
}
