//! Jobs that run at the times of their schedules.

use manager::control::orchestrator::Orchestrator;
use manager::infra::reconcile::{Reconciler, WorkItems};
use proto::model::*;
use tokio::time::advance;

use crate::jobs::{complete, message, run};
use crate::support::*;

/// A job with one slot. The clock of a world begins at a full hour.
pub fn scheduled(world: &World, cron: &str, change: impl Fn(&mut Schedule)) -> Service {
    let (mut job, mut schedule) = (service("job", 0), Schedule { cron: cron.into(), ..Schedule::default() });
    change(&mut schedule);
    spec_of(&mut job).mode = Mode::ReplicatedJob { max_concurrent: 0, completions: 1 };
    spec_of(&mut job).schedule = Some(Box::new(schedule));
    job.job_status = Some(Box::new(JobStatus { scheduled_until: Some(world.now()), ..JobStatus::default() }));
    job
}

async fn every_ten_minutes(change: impl Fn(&mut Schedule)) -> World {
    let world = World::with_nodes(1).await;
    world.put(scheduled(&world, "*/10 * * * *", change)).await;
    world
}

async fn after_minutes(world: &World, minutes: u32) -> (u64, JobState) {
    advance(minutes * 60 * SECOND).await;
    world.settle(&Orchestrator).await;
    world.work().await;
    run(world)
}

#[tokio::test(start_paused = true)]
async fn each_time_begins_one_run_and_the_history_is_limited() {
    let world = every_ten_minutes(|_| {}).await;
    let plan = Orchestrator.plan(&world.store.view(), &WorkItems::All, world.now());
    assert_eq!((plan.actions, plan.wake_ups), (vec![], vec![(world.now() + 600 * SECOND, "job".into())]));
    for iteration in 1..=8 {
        assert_eq!(after_minutes(&world, 9).await.0, iteration - 1);
        assert_eq!(after_minutes(&world, 1).await, (iteration, JobState::Running));
        assert_eq!(complete(&world).await, 1);
    }
    assert_eq!(world.tasks("job").len(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_time_during_a_run_is_skipped_queued_or_replaces_it() {
    for (overlap, during, after) in [
        (Overlap::Skip, 1, (1, JobState::Complete)),
        (Overlap::Queue, 1, (2, JobState::Running)),
        (Overlap::Replace, 3, (3, JobState::Complete)),
    ] {
        let world = every_ten_minutes(|s| (s.overlap, s.missed) = (overlap, Missed::Skip)).await;
        for minutes in [10, 10, 10, 5] {
            after_minutes(&world, minutes).await;
        }
        assert_eq!((run(&world).0, complete(&world).await), (during, 1), "{overlap:?}");
        assert_eq!(run(&world), after);
        assert_eq!(message(&world).contains("skipped"), overlap == Overlap::Skip);
        complete(&world).await;
        assert_eq!(run(&world), (after.0, JobState::Complete), "one run is queued at most");
    }
}

#[tokio::test(start_paused = true)]
async fn missed_times_begin_one_run_or_none() {
    for (missed, away, expected) in [(Missed::RunOnce, 45, 1), (Missed::Skip, 45, 0), (Missed::Skip, 40, 1)] {
        let world = every_ten_minutes(|schedule| schedule.missed = missed).await;
        assert_eq!(after_minutes(&world, away).await.0, expected, "{missed:?}");
        complete(&world).await;
        assert_eq!(after_minutes(&world, 50 - away).await.0, expected + 1, "{missed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_that_hangs_fails_at_its_time_limit_and_lets_the_next_one_begin() {
    let world = World::with_nodes(1).await;
    let mut job = scheduled(&world, "*/10 * * * *", |_| {});
    spec_of(&mut job).timeout = Some(300 * SECOND);
    world.put(job).await;

    assert_eq!(after_minutes(&world, 10).await, (1, JobState::Running));
    assert_eq!(after_minutes(&world, 4).await, (1, JobState::Running));
    assert_eq!(after_minutes(&world, 1).await, (1, JobState::Failed));
    assert_eq!(message(&world), "job failed since it reached its time limit of 5m");
    assert!(world.running_on("job").is_empty());
    assert_eq!(after_minutes(&world, 5).await, (2, JobState::Running));
}
