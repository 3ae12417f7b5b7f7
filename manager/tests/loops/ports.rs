//! Tests ports in host mode as a resource of the nodes.

use std::collections::BTreeSet;

use manager::control::allocator::Allocator;
use manager::control::orchestrator::Orchestrator;
use manager::control::scheduler::Scheduler;
use proto::model::*;

use crate::support::*;

async fn schedule(world: &World, name: &str, replicas: u64, published: Option<u16>) {
    let mut service = service(name, replicas);
    let port = PortConfig { target: 80, published, mode: PublishMode::Host, ..PortConfig::default() };
    spec_of(&mut service).ports = vec![port.clone()];
    service.endpoint.ports = vec![port];
    world.put(service).await;
    world.settle(&Orchestrator).await;
    world.settle(&Allocator).await;
    world.settle(&Scheduler).await;
}

#[tokio::test(start_paused = true)]
async fn a_task_waits_until_the_holder_of_its_port_has_ended() {
    let world = World::with_nodes(2).await;
    schedule(&world, "first", 2, Some(8080)).await;
    let holders = world.live("first");
    assert_ne!(holders[0].node, holders[1].node);
    schedule(&world, "second", 1, Some(8080)).await;
    let waiting = &world.live("second")[0];
    assert!(waiting.node.is_none() && waiting.status.err.contains("port"), "{:?}", waiting.status);

    world.change_task(&holders[0].id, |task| task.desired = TaskState::Shutdown).await;
    assert_eq!(world.settle(&Scheduler).await, 0);
    world.observe(&holders[0].id, TaskState::Shutdown).await;
    world.settle(&Scheduler).await;
    assert_eq!(world.live("second")[0].node, holders[0].node);
}

#[tokio::test(start_paused = true)]
async fn the_tasks_of_one_node_get_different_ports() {
    let world = World::with_nodes(1).await;
    schedule(&world, "web", 200, None).await;
    let port = |task: &std::sync::Arc<Task>| task.endpoint.as_ref().unwrap().ports[0].published.unwrap();
    let ports: BTreeSet<u16> = world.live("web").iter().map(port).collect();
    assert!(ports.len() == 200 && ports.iter().all(|port| DYNAMIC_HOST_PORTS.contains(port)), "{ports:?}");
}
