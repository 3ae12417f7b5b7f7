//! Jobs run exactly as often as asked.

use std::collections::BTreeSet;
use std::sync::Arc;

use manager::control::orchestrator::Orchestrator;
use manager::infra::reconcile::Reconciler;
use manager::rules::tasks::count::desired_tasks;
use manager::rules::tasks::wait_reason::wait_reasons;
use proptest::prelude::*;
use proto::model::*;

use crate::simulation::*;
use crate::support::*;

const ONCE: Mode = Mode::ReplicatedJob { max_concurrent: 0, completions: 1 };

async fn started(nodes: usize, mode: Mode, change: impl Fn(&mut TaskSpec)) -> World {
    let world = World::with_nodes(nodes).await;
    world.set_history_limit(0).await;
    let mut job = service("job", 0);
    spec_of(&mut job).mode = mode;
    change(task_spec_of(&mut job));
    job.job_status = Some(Box::new(JobStatus::default().next_run(world.now())));
    world.put(job).await;
    world
}

pub fn run(world: &World) -> (u64, JobState) {
    world.service("job").job_status.as_ref().map(|run| (run.iteration, run.state)).unwrap()
}

pub fn message(world: &World) -> String {
    world.service("job").job_status.clone().unwrap().message
}

/// Lets the tasks that run end with exit code 0, and returns their number.
pub async fn complete(world: &World) -> usize {
    let mut running = world.live("job");
    running.retain(|task| task.status.state == TaskState::Running);
    for task in &running {
        world.observe(&task.id, TaskState::Complete).await;
    }
    world.work().await;
    running.len()
}

async fn run_again(world: &World) {
    let now = world.now();
    world
        .change_service("job", |job| {
            job.job_status = job.job_status.take().map(|run| Box::new(run.next_run(now)));
        })
        .await;
}

async fn set_state(world: &World, node: &str, state: NodeState) {
    world.change_node(node, |node| node.status.state = state).await;
}

#[tokio::test(start_paused = true)]
async fn each_slot_completes_once_and_so_many_at_a_time() {
    let world = started(2, Mode::ReplicatedJob { max_concurrent: 2, completions: 5 }, |_| {}).await;
    for iteration in [1, 2] {
        for expected in [2, 2, 1] {
            assert_eq!(desired_tasks(&world.store.view(), &world.service("job")), expected as u64);
            world.work().await;
            assert_eq!(run(&world), (iteration, JobState::Running));
            assert_eq!(complete(&world).await, expected);
        }
        world.change_spec("job", |spec| set_image(spec, "other")).await;
        world.work_for(10, |_| None).await;
        assert_eq!((run(&world), world.live("job").len()), ((iteration, JobState::Complete), 0));
        assert_eq!(desired_tasks(&world.store.view(), &world.service("job")), 0);
        let iterations: Vec<u64> = world.tasks("job").iter().map(|task| task.job_iteration).collect();
        assert_eq!(iterations, [iteration; 5]);
        run_again(&world).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_plan_that_is_committed_twice_creates_its_task_once() {
    let world = started(1, ONCE, |_| {}).await;
    let actions = world.actions(&Orchestrator);
    for _ in 0..2 {
        world.write(|tx| actions.iter().for_each(|action| Orchestrator.apply(action, tx.now(), tx))).await;
        world.work().await;
        assert_eq!(world.tasks("job").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_fails_when_its_restarts_are_used_up_and_names_the_task() {
    for (condition, max_attempts, expected) in [(RestartCondition::None, 0, 1), (RestartCondition::Any, 2, 3)]
    {
        let policy = RestartPolicy { condition, max_attempts, ..RestartPolicy::default() };
        let world = started(2, ONCE, |spec| spec.restart = policy.clone()).await;
        world.work_for(40, |_| EXITS).await;
        let tasks = world.tasks("job");
        assert_eq!((run(&world), tasks.len()), ((1, JobState::Failed), expected));
        let last = &tasks.iter().max_by_key(|task| task.meta.created_at).unwrap().id;
        assert_eq!(
            message(&world),
            format!("job failed due to failure of task {last}: task: non-zero exit (3)")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_may_still_run_on_a_down_node_is_not_replaced() {
    for is_removed in [false, true] {
        let world = started(1, ONCE, |spec| spec.restart.condition = RestartCondition::None).await;
        world.work().await;
        world.put(node("n2")).await;
        set_state(&world, "n1", NodeState::Down).await;
        world.work_for(100, |_| None).await;
        let (view, job) = (world.store.view(), world.service("job"));
        let (_, reason) = wait_reasons(&view, &job, world.now()).next().unwrap();
        assert!(reason.starts_with("waits for node n1, which is down"), "{reason}");
        if is_removed {
            world.write(|tx| tx.remove(NodeId::from("n1"))).await;
            world.work().await;
            assert!(message(&world).contains("was lost with its node"), "{}", message(&world));
        } else {
            set_state(&world, "n1", NodeState::Ready).await;
            complete(&world).await;
        }
        let expected = if is_removed { JobState::Failed } else { JobState::Complete };
        assert_eq!((run(&world).1, world.tasks("job").len()), (expected, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_was_never_released_is_replaced_when_its_node_is_down() {
    let world = started(1, ONCE, |spec| spec.restart.condition = RestartCondition::None).await;
    world.plan_all().await;
    world.put(node("n2")).await;
    set_state(&world, "n1", NodeState::Down).await;
    world.work().await;
    assert_eq!(world.running_on("job"), ["n2"]);
}

#[tokio::test(start_paused = true)]
async fn the_task_of_a_drained_node_is_replaced_after_its_end_unless_it_has_completed() {
    for (end, expected) in [(TaskState::Shutdown, vec!["n2"]), (TaskState::Complete, vec![])] {
        let world = started(1, ONCE, |spec| spec.restart.condition = RestartCondition::None).await;
        world.work().await;
        world.put(node("n2")).await;
        world.change_node("n1", |node| node.spec.availability = Availability::Drain).await;
        world.plan_all().await;
        let tasks = world.tasks("job");
        assert_eq!((tasks.len(), tasks[0].desired), (1, TaskState::Shutdown));
        world.observe(&tasks[0].id, end).await;
        world.work().await;
        assert_eq!(world.running_on("job"), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_new_run_replaces_tasks_and_it_waits_for_their_end() {
    let world = started(1, ONCE, |_| {}).await;
    world.work().await;
    let first = world.live("job")[0].id.clone();
    world.change_spec("job", |spec| set_image(spec, "two")).await;
    assert!(!world.plan_all().await);
    run_again(&world).await;
    world.plan_all().await;
    let second = world.live("job")[0].id.clone();
    world.observe(&second, TaskState::Ready).await;
    assert!(!world.plan_all().await);
    world.observe(&first, TaskState::Shutdown).await;
    world.plan_all().await;
    assert_eq!(world.live("job")[0].desired, TaskState::Running);
}

#[tokio::test(start_paused = true)]
async fn a_global_job_runs_on_the_nodes_that_fit_while_its_run_lasts() {
    let world = started(3, Mode::GlobalJob, |_| {}).await;
    world.change_node("n3", |node| node.spec.availability = Availability::Pause).await;
    world.work().await;
    world.put(node("n4")).await;
    world.work().await;
    assert_eq!(world.running_on("job"), ["n1", "n2", "n4"]);
    complete(&world).await;
    world.put(node("n5")).await;
    world.work().await;
    assert_eq!((run(&world), world.tasks("job").len()), ((1, JobState::Complete), 3));

    let constraint = |spec: &mut TaskSpec| spec.placement.constraints = vec!["node.role==manager".into()];
    let world = started(2, Mode::GlobalJob, constraint).await;
    world.work().await;
    assert_eq!(run(&world), (1, JobState::Failed));
}

#[tokio::test(start_paused = true)]
async fn a_global_job_fails_if_a_task_is_lost_with_its_node() {
    let world = started(2, Mode::GlobalJob, |spec| spec.restart.condition = RestartCondition::None).await;
    world.work().await;
    let on_second = world.live("job").into_iter().find(|task| task.node == Some("n2".into())).unwrap();
    world.observe(&on_second.id, TaskState::Complete).await;
    world.write(|tx| tx.remove(NodeId::from("n1"))).await;
    world.work().await;
    assert_eq!(run(&world), (1, JobState::Failed), "{}", message(&world));
}

/// Lets things happen in any order, and checks that no slot has two tasks that may run, or one after its completion.
async fn survive(mode: Mode, events: Vec<(u8, usize)>) {
    let world = started(3, mode, |spec| spec.restart.delay = std::time::Duration::ZERO).await;
    let slot = |task: &Task| (task.slot, task.node.clone().filter(|_| task.slot == Slot(0)));
    let (mut released, mut completed) = (BTreeSet::new(), Vec::new());
    for (event, number) in events {
        let node = format!("n{}", number % 3 + 1);
        let mut running = world.tasks("job");
        running.retain(|task| task.status.state == TaskState::Running);
        running.sort_by_key(|task| slot(task));
        match (event, running.get(number % 3)) {
            (0, _) => set_state(&world, &node, NodeState::Down).await,
            (1, _) => world.change_node(&node, |node| node.spec.availability = Availability::Drain).await,
            (2, _) => {
                set_state(&world, &node, NodeState::Ready).await;
                world.change_node(&node, |node| node.spec.availability = Availability::Active).await;
            }
            (3, Some(task)) => world.observe(&task.id, TaskState::Failed).await,
            (4, Some(task)) => {
                world.observe(&task.id, TaskState::Complete).await;
                completed.push(slot(task));
            }
            _ => {
                world.report(|_| None).await;
            }
        }
        world.plan_all().await;
        let tasks = world.tasks("job");
        released.extend(tasks.iter().filter(|t| t.desired == TaskState::Running).map(|t| t.id.clone()));
        let may_run = |task: &&Arc<Task>| released.contains(&task.id) && !task.status.state.is_terminal();
        let mut slots: Vec<_> = tasks.iter().filter(may_run).map(|task| slot(task)).collect();
        if let Mode::ReplicatedJob { max_concurrent, .. } = mode {
            assert!(slots.len() as u64 <= max_concurrent, "{tasks:#?}");
        }
        slots.extend(completed.iter().cloned());
        slots.sort();
        assert!(slots.windows(2).all(|pair| pair[0] != pair[1]), "{tasks:#?}");
        if run(&world).1 == JobState::Complete && mode != Mode::GlobalJob {
            assert_eq!(completed.len(), 3);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_slot_runs_twice_whatever_happens_to_the_nodes(
        mode in prop::sample::select(vec![Mode::GlobalJob, Mode::ReplicatedJob { max_concurrent: 2, completions: 3 }]),
        events in prop::collection::vec((0..9u8, 0..3usize), 0..40),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(survive(mode, events));
    }
}
