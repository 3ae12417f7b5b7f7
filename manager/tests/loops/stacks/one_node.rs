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
    ["db", "web"].into_iter().flat_map(|service| world.running_on(service)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_stack_without_data_leaves_a_lost_node_as_a_whole() {
    let world = with_three_nodes().await;
    world.deploy_spec(&on_host_network("db=1 web=1")).await;
    let [home] = <[String; 1]>::try_from(Vec::from_iter(nodes(&world))).unwrap();

    world.change_node(&home, |node| node.status.state = NodeState::Down).await;
    world.roll_out_for(60).await;

    assert!(nodes(&world).len() == 1 && !nodes(&world).contains(&home), "{:?}", nodes(&world));
    assert_eq!(world.running_on("web").len(), 2);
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
