//! The incremental orchestrator makes the same plans as the plain one, whatever happens. [`World::actions`] compares them.

use std::sync::Arc;

use manager::control::allocator::Allocator;
use manager::control::orchestrator::Orchestrator;
use manager::control::reaper::Reaper;
use manager::control::scheduler::Scheduler;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proto::model::*;

use crate::support::*;

#[derive(Clone, Debug)]
enum Event {
    Update(UpdateConfig),
    Scale(u64),
    Node(&'static str, NodeState, Availability),
    TaskFails(Index),
    /// One task reaches its desired state.
    TaskAdvances(Index),
    AllTasksAdvance,
    Wait(u32),
}

fn any_event() -> impl Strategy<Value = Event> {
    let orders = select(vec![UpdateOrder::StopFirst, UpdateOrder::StartFirst]);
    let update = (0..4_u64, 0..3_u32, orders, select(vec![0.0, 0.2]));
    let update = update.prop_map(|(parallelism, delay, order, max_failure_ratio)| UpdateConfig {
        parallelism,
        delay: delay * SECOND,
        order,
        max_failure_ratio,
        ..UpdateConfig::default()
    });
    let states = select(vec![NodeState::Ready, NodeState::Ready, NodeState::Disconnected, NodeState::Down]);
    let node = (select(vec!["n1", "n2"]), states, select(vec![Availability::Active, Availability::Drain]));
    prop_oneof![
        1 => update.prop_map(Event::Update),
        1 => (6..16_u64).prop_map(Event::Scale),
        2 => node.prop_map(|(node, state, availability)| Event::Node(node, state, availability)),
        1 => any::<Index>().prop_map(Event::TaskFails),
        6 => any::<Index>().prop_map(Event::TaskAdvances),
        6 => Just(Event::AllTasksAdvance),
        3 => (1..7_u32).prop_map(Event::Wait),
    ]
}

async fn happen(world: &World, event: Event) {
    let goal = |task: &Task| task.desired.min(TaskState::Shutdown);
    let mut placed = world.tasks("web");
    placed.retain(|task| task.is_placed());
    placed.sort_by_key(|task| (task.slot, task.meta.version));
    let behind = Vec::from_iter(placed.iter().filter(|task| task.status.state < goal(task)));
    match event {
        Event::Update(config) => {
            let update = |spec: &mut ServiceSpec| {
                spec.update.clone_from(&config);
                Arc::make_mut(&mut spec.task).force_update += 1;
            };
            world.change_spec("web", update).await;
        }
        Event::Scale(replicas) => world.scale("web", replicas).await,
        Event::Node(node, state, availability) => {
            world
                .change_node(node, |node| (node.status.state, node.spec.availability) = (state, availability))
                .await;
        }
        Event::TaskFails(task) if !placed.is_empty() => {
            world.observe(&task.get(&placed).id, TaskState::Failed).await;
        }
        Event::TaskAdvances(task) if !behind.is_empty() => {
            let task = task.get(&behind);
            world.observe(&task.id, goal(task)).await;
        }
        Event::TaskFails(_) | Event::TaskAdvances(_) => {}
        Event::AllTasksAdvance => _ = world.report(|_| None).await,
        Event::Wait(seconds) => tokio::time::advance(seconds * SECOND).await,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn skipping_settled_slots_changes_no_plan(events in prop::collection::vec(any_event(), 20..60)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let world = World::with_nodes(3).await;
            world.put(service("web", 10)).await;
            world.work().await;
            for event in events {
                happen(&world, event).await;
                world.step(&Orchestrator).await;
                world.step(&Allocator).await;
                world.step(&Scheduler).await;
                world.step(&Reaper).await;
            }
        });
    }
}
