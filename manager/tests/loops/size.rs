//! Measures plans in a large swarm. The times are only printed, since machines differ: `cargo test -- --nocapture
//! size`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use manager::control::allocator::{self, Allocator};
use manager::control::orchestrator::Orchestrator;
use manager::control::reaper::Reaper;
use manager::control::scheduler::Scheduler;
use manager::infra::reconcile::{Reconciler, WorkItems};
use proto::model::*;

use crate::support::*;

const NODES: usize = 1_000;
const TASKS: u64 = 10_000;

fn measure<R: Reconciler>(world: &World, reconciler: &R, items: &WorkItems<R::Item>, what: &str) -> usize {
    let view = world.store.view();
    let start = Instant::now();
    let actions = reconciler.plan(&view, items, world.now()).actions;
    println!("{:>13}: {:>8.2?} for {:>5} actions, {what}", R::NAME, start.elapsed(), actions.len());
    actions.len()
}

/// All tasks run, spread over the nodes, a thousand a service.
async fn large() -> World {
    let world = World::with_nodes(NODES).await;
    world.put(network("net", &["10.0.0.0/16"])).await;
    world.settle(&Allocator).await;
    for n in 0..TASKS / 1000 {
        let mut service = service(&format!("s{n}"), 1000);
        attach(&mut service, "net");
        world.put(service).await;
    }
    for plan in 0..3 {
        match plan {
            0 => world.settle(&Orchestrator).await,
            1 => world.settle(&Allocator).await,
            _ => world.settle(&Scheduler).await,
        };
    }
    world
        .write(|tx| {
            for task in tx.tasks().iter().cloned().collect::<Vec<Arc<Task>>>() {
                let mut task = Task::clone(&task);
                task.status.state = TaskState::Running;
                tx.update(task);
            }
        })
        .await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_thousand_nodes_and_ten_thousand_tasks() {
    let world = large().await;
    measure(&world, &Orchestrator, &WorkItems::All, "nothing to do");
    measure(&world, &Allocator, &WorkItems::All, "nothing to do");
    measure(&world, &Scheduler, &WorkItems::All, "nothing to do");
    measure(&world, &Reaper, &WorkItems::All, "nothing to do");
    let one = WorkItems::Only([ServiceId::from("s1")].into());
    measure(&world, &Orchestrator, &one, "one service of 1,000");
    world.scale("s1", 1_100).await;
    assert_eq!(measure(&world, &Orchestrator, &one, "100 more replicas"), 100);
    world.settle(&Orchestrator).await;
    assert_eq!(measure(&world, &Allocator, &WorkItems::All, "100 more replicas"), 100);
    world.settle(&Allocator).await;
    assert_eq!(measure(&world, &Scheduler, &WorkItems::All, "100 more replicas"), 100);
    world.settle(&Scheduler).await;
    world.change_node("n7", |node| node.status.state = NodeState::Down).await;
    measure(&world, &Orchestrator, &WorkItems::All, "a node is down");
}

#[tokio::test(start_paused = true)]
async fn a_large_service_grows_by_a_share_of_its_size_with_each_plan() {
    let world = World::with_nodes(10).await;
    world.put(service("web", 5000)).await;
    let mut created = Vec::new();
    while created.last() != Some(&0) {
        created.push(world.settle(&Orchestrator).await);
        world.settle(&Allocator).await;
        world.settle(&Scheduler).await;
    }
    assert_eq!(created, [1000, 1000, 1000, 1500, 500, 0]);
}

#[tokio::test(start_paused = true)]
async fn an_order_beyond_the_room_of_the_nodes_does_not_fill_the_store() {
    let count = 1_000_000;
    for mode in
        [Mode::Replicated { replicas: count }, Mode::ReplicatedJob { max_concurrent: 0, completions: count }]
    {
        let world = World::with_nodes(1).await;
        world.change_node("n1", |node| node.description.as_mut().unwrap().memory_bytes = 80 << 20).await;
        let mut web = service("web", 0);
        spec_of(&mut web).mode = mode;
        web.job_status = mode.is_job().then(|| Box::new(JobStatus::default().next_run(world.now())));
        world.put(web).await;
        world.plan_all().await;
        let (placed, waiting): (Vec<_>, Vec<_>) =
            world.tasks("web").into_iter().partition(|task| task.is_placed());
        assert_eq!((placed.len(), waiting.len()), (10, 1000));
        assert_eq!(waiting[0].status.err, "no suitable node (too many tasks for the memory on 1 node: n1)");
    }
}

#[tokio::test(start_paused = true)]
async fn the_mesh_has_addresses_for_ten_thousand_nodes() {
    let world = World::with_nodes(0).await;
    let (mut ingress, mut web) = (network("ingress", &["10.0.0.0/24"]), service("web", 0));
    ingress.spec.ingress = true;
    web.endpoint.ingress = Some(ingress.id.clone());
    world.put(ingress).await;
    world.settle(&Allocator).await;
    world.put(web).await;
    for first in (0..10_000).step_by(1000) {
        world.write(|tx| (first..first + 1000).for_each(|n| tx.create(capable_node(&format!("n{n}"))))).await;
    }
    let addresses = world.actions(&Allocator).into_iter().filter_map(|action| match action {
        allocator::Action::AttachNode { attachments, .. } => Some(attachments[0].addresses[0]),
        _ => None,
    });
    assert_eq!(BTreeSet::from_iter(addresses).len(), 10_000);
}
