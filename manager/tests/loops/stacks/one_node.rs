//! Stacks that stay on one node.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::*;

fn on_host_network(services: &str) -> StackSpec {
    let mut spec = stack(services);
    Arc::make_mut(&mut spec.services[0].spec.task).network_mode = NetworkMode::Host;
    spec
}

async fn with_three_nodes() -> World {
    let world = World::for_stacks().await;
    world.put(capable_node("n2")).await;
    world.put(capable_node("n3")).await;
    world
}

fn nodes(world: &World) -> BTreeSet<String> {
    let view = world.store.view();
    let running = view
        .tasks()
        .iter()
        .filter(|task| task.desired == TaskState::Running && task.status.state == TaskState::Running);
    running.filter_map(|task| Some(task.node.as_ref()?.to_string())).collect()
}

#[tokio::test(start_paused = true)]
async fn a_stack_without_data_leaves_a_lost_node_as_a_whole() {
    let world = with_three_nodes().await;
    world.deploy_spec(&on_host_network("db=1 web=1")).await;
    let [home] = <[String; 1]>::try_from(Vec::from_iter(nodes(&world))).unwrap();

    world.change_node(&home, |node| node.status.state = NodeState::Down).await;
    world.roll_out_for(60).await;

    assert!(nodes(&world).len() == 1 && !nodes(&world).contains(&home), "{:?}", nodes(&world));
    assert_eq!(world.running_images(), "db=1 web=1");
}

#[tokio::test(start_paused = true)]
async fn a_stack_that_an_earlier_release_has_spread_stays_until_its_file_gathers_it() {
    let world = with_three_nodes().await;
    let spread = StackSpec { one_node: Some(false), ..on_host_network("db=1 web=1") };
    world.deploy_spec(&spread).await;
    world
        .write(|tx| {
            let mut revision = Revision::clone(tx.revisions().iter().next().unwrap());
            revision.spec.one_node = None;
            tx.update(revision);
        })
        .await;

    world.deploy_spec(&on_host_network("db=1 web=2")).await;
    assert!(nodes(&world).len() > 1);

    world.deploy_spec(&StackSpec { one_node: Some(true), ..on_host_network("db=1 web=2") }).await;
    world.roll_out_for(60).await;
    assert_eq!(nodes(&world).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_deploy_warns_if_a_constraint_sets_the_other_services_free() {
    let world = with_three_nodes().await;
    let mut spec = on_host_network("db=1 web=1");
    world.deploy_spec(&spec).await;

    Arc::make_mut(&mut spec.services[1].spec.task).placement.constraints.push("node.id==n2".into());

    let warnings = world.try_deploy(&spec).warnings;
    assert!(
        warnings.iter().any(|it| it.starts_with("stack shop no longer stays on one node")),
        "{warnings:?}"
    );
}
