//! Global services that come to match no node.

use std::sync::Arc;

use manager::rules::tasks::convergence::{Convergence, settled_convergence};
use proto::model::*;

use crate::support::*;

async fn on_two_workers(failure_action: FailureAction) -> World {
    let mut agent = service("agent", 0);
    spec_of(&mut agent).mode = Mode::Global;
    spec_of(&mut agent).update.failure_action = failure_action;
    task_spec_of(&mut agent).placement.constraints = vec!["node.role==worker".into()];

    let world = World::with_nodes(2).await;
    world.put(agent).await;
    world.work().await;
    assert_eq!(world.running_on("agent").len(), 2);
    world
}

async fn constrain(world: &World, constraint: &str) {
    let constraints = vec![constraint.to_owned()];
    world
        .change_spec("agent", |spec| {
            Arc::make_mut(&mut spec.task).placement.constraints.clone_from(&constraints);
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn an_update_that_matches_no_node_fails_and_keeps_the_old_tasks() {
    for (action, expected) in [
        (FailureAction::Pause, UpdateState::Paused),
        (FailureAction::Rollback, UpdateState::RollbackCompleted),
    ] {
        let world = on_two_workers(action).await;
        let old_tasks = world.live("agent");
        let since = world.now();
        let verdict =
            || match settled_convergence(&world.store.view(), &world.service("agent"), since, world.now()) {
                Convergence::Progressing { .. } => "progressing".into(),
                Convergence::Converged => "converged".into(),
                Convergence::Failed { reason, .. } => reason,
            };

        constrain(&world, "node.labels.x==y").await;
        assert_eq!(verdict(), "progressing");
        world.work_for(30, |_| None).await;

        assert!(
            verdict().ends_with("since no node meets its constraints (node.labels.x==y)"),
            "{}",
            verdict()
        );
        assert_eq!(world.update_status("agent").0, expected);
        assert_eq!(world.live("agent"), old_tasks);
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_stops_tasks_if_another_node_matches_or_failures_are_ignored() {
    for (action, constraint, remaining) in
        [(FailureAction::Pause, "node.hostname==n1", 1), (FailureAction::Continue, "node.labels.x==y", 0)]
    {
        let world = on_two_workers(action).await;

        constrain(&world, constraint).await;
        world.work().await;

        assert_eq!(world.live("agent").len(), remaining, "{constraint}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_task_stops_when_its_node_changes() {
    let world = on_two_workers(FailureAction::Rollback).await;

    for name in ["n1", "n2"] {
        world.change_node(name, |node| node.role = Role::Manager).await;
    }
    world.work().await;

    assert!(world.live("agent").is_empty());
    assert_eq!(world.service("agent").update_status, None);
}
