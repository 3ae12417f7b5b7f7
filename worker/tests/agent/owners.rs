//! The swarm and the users of a machine leave each other's containers and sandboxes alone.

use engine::network_config::NetworkConfig;
use engine::runtime::{ContainerConfig, Status};
use engine::{Error, Owner};
use netdriver::SandboxKey;
use proto::wire::TaskState;

use super::manager::Manager;
use super::node::{Node, task};

fn user_id(digit: &str) -> String {
    digit.repeat(64)
}

/// Runs a container with a sandbox, as a client of the owner does.
async fn run(node: &Node, owner: Owner, id: &str) {
    node.engine(owner).networks.attach(id.into(), NetworkConfig::default()).await.unwrap();
    node.runtime
        .put(ContainerConfig { id: id.into(), ..ContainerConfig::default() }, Status::Running { pid: 7 });
}

fn sandboxes(node: &Node) -> Vec<SandboxKey> {
    node.kernel.state().sandboxes.into_keys().collect()
}

#[tokio::test]
async fn the_swarm_removes_its_strays_and_tasks_but_nothing_of_a_user() {
    let (node, manager, own) = (Node::new(), Manager::start("m1").await, user_id("a"));
    for (owner, id) in [(Owner::User, own.as_str()), (Owner::SwarmTask, "stray")] {
        run(&node, owner, id).await;
        node.engine(owner).networks.release().await;
    }
    manager.assign(vec![task("t1", 3), task(&own, 4)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    assert!(manager.reported(&own, TaskState::Rejected).await.err.contains("task.id"));
    node.kernel.until("the stray is gone", |state| !state.sandboxes.contains_key(&"stray".into())).await;
    worker.shutdown().await.unwrap();

    assert_eq!(sandboxes(&node), [SandboxKey::new(&own)]);
    assert_eq!(["stray", "t1", &own].map(|id| node.runtime.config(id).is_some()), [false, false, true]);
}

#[tokio::test]
async fn a_user_removes_nothing_of_a_swarm_whose_worker_has_stopped() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    worker.stop().await;
    let of_swarm = node.kernel.state();

    run(&node, Owner::User, &user_id("b")).await;
    let (containers, networks) = (node.engine(Owner::User).containers, node.engine(Owner::User).networks);
    assert!(matches!(containers.remove("t1").await, Err(Error::NotOwned(_))));
    let refused = networks.attach("t1".into(), NetworkConfig::default()).await.unwrap_err();
    assert_eq!(refused.to_string(), "container t1 belongs to a task of the swarm");
    containers.remove_all().await.unwrap();
    networks.clear().await.unwrap();

    assert_eq!(node.kernel.state(), of_swarm);
    assert!(node.runtime.config("t1").is_some() && node.runtime.config(&user_id("b")).is_none());
}
