//! The answers of a node to the questions that managers ask for a trace.

use std::sync::atomic::Ordering;

use proto::network::question::Kind;
use proto::network::{Answer, Heard, Look, Question};
use proto::wire::TaskState;

use super::manager::Manager;
use super::node::{Node, endpoint, task};
use super::wait::wait_for;

async fn answer(manager: &Manager, id: u64, task_id: &str, kind: Kind) -> Answer {
    let question = Question { id, task_id: task_id.into(), kind: Some(kind) };
    manager.state.question.send_replace(Some(question));
    wait_for(&manager.state.answers, "answer", |answers| {
        let answered = answers.iter().find(|answer| answer.question_id == id)?;
        answered.answer.clone()
    })
    .await
}

#[tokio::test]
async fn a_manager_of_the_first_release_gets_answers() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.state.is_first_release.store(true, Ordering::Relaxed);
    let worker = node.start(&[&manager]);
    let answer = answer(&manager, 1, "t1", Kind::Heard(Heard { token: 7 })).await;
    assert_eq!(answer.refusal, "it does not listen for this probe any more");
    worker.stop().await;
}

#[tokio::test]
async fn a_node_answers_only_for_its_own_tasks_on_their_networks() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    manager.endpoints(vec![endpoint("t1", "n1", "127.0.0.1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    let look = |network: &str| Kind::Look(Look { network_id: network.into(), ..Look::default() });
    let cases = [
        ("t2", look("net1"), "it has no such task, or none with a network"),
        ("t1", look("net2"), "it has the task, but not on that network"),
        ("t1", Kind::Heard(Heard { token: 7 }), "it does not listen for this probe any more"),
        // The node reads the kernel, and the fake one of tests cannot be read.
        ("t1", look("net1"), "its networking does not support traces"),
    ];
    for (id, (task, kind, expected)) in (1..).zip(cases) {
        assert_eq!(answer(&manager, id, task, kind).await.refusal, expected);
    }
    worker.stop().await;
}
