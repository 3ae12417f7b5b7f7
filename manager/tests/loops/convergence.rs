//! The verdict for which commands about one service wait.

use std::sync::Arc;
use std::time::SystemTime;

use manager::rules::tasks::convergence::{Convergence, settled_convergence};
use proto::model::*;
use tokio::time::advance;

use crate::simulation::EXITS;
use crate::support::*;

fn verdict(world: &World, since: SystemTime) -> String {
    match settled_convergence(&world.store.view(), &world.service("web"), since, world.now()) {
        Convergence::Progressing { done, total, .. } => format!("{done}/{total}"),
        Convergence::Converged => "converged".into(),
        Convergence::Failed { reason, .. } => reason,
    }
}

/// Two tasks on two nodes have just started.
async fn started(change: impl Fn(&mut Service)) -> (World, SystemTime) {
    let world = World::with_nodes(2).await;
    let mut web = service("web", 2);
    change(&mut web);
    world.put(web).await;
    world.work().await;

    let since = world.now();
    (world, since)
}

#[tokio::test(start_paused = true)]
async fn new_tasks_must_run_for_five_seconds_and_old_ones_must_stop() {
    let (world, since) = started(|web| spec_of(web).update.monitor = 3600 * SECOND).await;
    assert_eq!(verdict(&world, since), "2/2");
    advance(6 * SECOND).await;
    assert_eq!(verdict(&world, since), "converged");

    world.scale("web", 1).await;
    assert_eq!(verdict(&world, since), "1/1");
    world.plan_all().await;
    assert_eq!(verdict(&world, since), "1/1");
    world.work().await;
    assert_eq!(verdict(&world, since), "converged");
}

#[tokio::test(start_paused = true)]
async fn a_failure_during_an_update_waits_for_the_pause() {
    let (world, _) = started(|web| task_spec_of(web).restart.condition = RestartCondition::None).await;
    advance(6 * SECOND).await;
    let since = world.now();
    world.force("web").await;
    world.work().await;

    world.observe(&world.live("web")[0].id, TaskState::Failed).await;
    assert_eq!(verdict(&world, since), "1/2");
    world.work().await;
    assert!(verdict(&world, since).starts_with("update paused"));
}

#[tokio::test(start_paused = true)]
async fn a_paused_node_does_not_keep_a_global_service_from_converging() {
    let (world, since) = started(|web| spec_of(web).mode = Mode::Global).await;
    world.change_node("n2", |node| node.spec.availability = Availability::Pause).await;
    world.force("web").await;
    assert_eq!(verdict(&world, since), "1/2");

    world.work_for(10, |_| None).await;
    assert_eq!(verdict(&world, since), "converged");
}

#[tokio::test(start_paused = true)]
async fn a_task_without_a_node_fails_after_twenty_seconds() {
    let (world, since) = started(|web| task_spec_of(web).reservations.memory_bytes = 1 << 60).await;
    advance(19 * SECOND).await;
    assert_eq!(verdict(&world, since), "0/2");
    advance(2 * SECOND).await;
    assert!(verdict(&world, since).contains("is pending: no suitable node"));
}

#[tokio::test(start_paused = true)]
async fn an_update_that_finds_no_node_follows_its_failure_action() {
    for (action, replicas, state, reason) in [
        (FailureAction::Pause, 2, UpdateState::Paused, "update paused since task"),
        (FailureAction::Rollback, 2, UpdateState::RollbackCompleted, "update rolled back since task"),
        (FailureAction::Rollback, 4, UpdateState::RollbackCompleted, "update rolled back since task"),
        (FailureAction::Continue, 2, UpdateState::Updating, "is pending"),
    ] {
        let (world, since) = started(|web| spec_of(web).update.failure_action = action).await;
        let old = world.live("web");
        let mistake = |spec: &mut ServiceSpec| {
            spec.mode = Mode::Replicated { replicas };
            Arc::make_mut(&mut spec.task).placement.constraints = vec!["node.hostname==nowhere".into()];
        };
        world.change_spec("web", mistake).await;
        world.work_for(19, |_| None).await;
        assert_eq!(world.update_status("web").0, UpdateState::Updating);

        advance(2 * SECOND).await;
        assert_eq!(verdict(&world, since).contains("is pending"), action == FailureAction::Continue);

        world.work().await;
        let verdict = verdict(&world, since);
        assert!(verdict.contains(reason) && verdict.contains("constraints not satisfied"), "{verdict}");
        assert_eq!(world.update_status("web").0, state);
        assert!(old.iter().all(|task| world.live("web").contains(task)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_never_had_room_does_not_roll_an_update_back() {
    let (world, since) = started(|web| {
        spec_of(web).mode = Mode::Replicated { replicas: 3 };
        spec_of(web).update.failure_action = FailureAction::Rollback;
        task_spec_of(web).placement.max_replicas = 1;
    })
    .await;
    world.force("web").await;
    world.work_for(30, |_| None).await;

    assert!(world.live("web").iter().all(|task| task.spec.force_update == 1));
    assert!(verdict(&world, since).contains("is pending"));
}

/// A job of two tasks on one node has begun its first run.
async fn job(change: impl Fn(&mut TaskSpec)) -> (World, SystemTime) {
    let world = World::with_nodes(1).await;
    let mut web = service("web", 0);
    spec_of(&mut web).mode = Mode::ReplicatedJob { max_concurrent: 2, completions: 2 };
    web.job_status =
        Some(Box::new(JobStatus { iteration: 1, state: JobState::Running, ..JobStatus::default() }));
    task_spec_of(&mut web).restart.condition = RestartCondition::OnFailure;
    change(task_spec_of(&mut web));
    world.put(web).await;

    let since = world.now();
    (world, since)
}

#[tokio::test(start_paused = true)]
async fn three_failures_end_the_waiting_only_for_a_job_that_would_never_give_up() {
    for (max_attempts, expected) in [(0, "non-zero exit (3)"), (9, "0/2")] {
        let (world, since) = job(|spec| spec.restart.max_attempts = max_attempts).await;
        world.work_with(|_| EXITS).await;
        assert_eq!(verdict(&world, since), "0/2");

        world.work_for(30, |_| EXITS).await;
        assert!(verdict(&world, since).ends_with(expected), "{}", verdict(&world, since));
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_may_wait_for_room_as_long_as_one_of_its_tasks_runs() {
    for (gibibytes, expected) in [(5, "0/2"), (9, "is pending: no suitable node")] {
        let (world, since) = job(|spec| spec.reservations.memory_bytes = gibibytes << 30).await;
        world.work_for(19, |_| None).await;
        assert_eq!(verdict(&world, since), "0/2");

        world.work_for(2, |_| None).await;
        assert!(verdict(&world, since).contains(expected), "{}", verdict(&world, since));
    }
}
