//! The calls that list, change and remove nodes.

use proto::model::{Keyring, KeyringId, NetworkKey, NodeState, Role, SECRET_BYTES, Sensitive, TaskState};
use proto::wire;
use tonic::{Code, Status};

use super::*;
use crate::fixtures::{in_state, manager, network_id, node, node_id, put, task, task_id};

/// With two generations, a rotation is in progress.
fn keyring(network: u8, generations: &[u64]) -> Keyring {
    let key = |&generation| NetworkKey { generation, secret: Sensitive::new(vec![0; SECRET_BYTES]) };
    Keyring {
        id: KeyringId::of(&network_id(network)),
        meta: Default::default(),
        keys: generations.iter().map(key).collect(),
        sending: generations[0],
        epoch: 1,
        since: std::time::SystemTime::now(),
        wanted: 0,
        members: Default::default(),
        roster: 0,
        settled: 0,
    }
}

fn wanted_generations(swarm: &Swarm) -> Vec<u64> {
    swarm.store.view().keyrings().iter().map(|keyring| keyring.wanted).collect()
}

#[tokio::test]
async fn a_removal_asks_for_keys_that_the_node_has_never_had() {
    for (state, force) in [(NodeState::Ready, true), (NodeState::Down, false)] {
        let swarm = Swarm::start().await;
        let mut stolen = node(1);
        stolen.status.state = state;
        put(&swarm.store, [stolen]).await;
        put(&swarm.store, [keyring(1, &[1]), keyring(2, &[4, 5])]).await;

        let request = wire::RemoveNodeRequest { node_id: "node1".into(), force };
        control(&swarm).remove_node(request).await.unwrap();
        assert_eq!(wanted_generations(&swarm), [2, 6]);
        swarm.stop().await;
    }
}

#[tokio::test]
async fn a_node_is_removed_when_it_is_down_or_by_force() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    put(&swarm.store, [node(1), manager(2, "192.0.2.2:2377")]).await;
    let web = fixtures::service(1, &[]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [in_state(task(1, &web, 1, &[]), TaskState::Running)]).await;
    let remove = |id: &str, force| wire::RemoveNodeRequest { node_id: id.into(), force };
    let view = swarm.store.view();
    let up = control.remove_node(remove("node1", false)).await;
    refused(&swarm, &view, up, Code::FailedPrecondition, "node host1 (node1) is not down");
    let leads = control.remove_node(remove("node2", true)).await;
    refused(&swarm, &view, leads, Code::FailedPrecondition, "is the last manager");
    control.remove_node(remove("node1", true)).await.unwrap();
    let view = swarm.store.view();
    assert!(view.node(&node_id(1)).is_none());
    assert_eq!(view.task(&task_id(1)).unwrap().status.state, TaskState::Orphaned);
    swarm.stop().await;
}

#[tokio::test]
async fn a_node_with_more_tasks_than_fit_into_an_entry_is_removed_too() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let mut web = fixtures::service(1, &[]);
    let spec = std::sync::Arc::make_mut(&mut web.spec);
    std::sync::Arc::make_mut(&mut spec.task).container.env = vec!["x".repeat(900 << 10)];
    put(&swarm.store, [web.clone()]).await;
    for number in 1..=5 {
        put(&swarm.store, [in_state(task(number, &web, 1, &[]), TaskState::Running)]).await;
    }
    put(&swarm.store, [keyring(1, &[1])]).await;

    let remove = wire::RemoveNodeRequest { node_id: "node1".into(), force: true };
    control(&swarm).remove_node(remove).await.unwrap();
    assert!(swarm.store.view().node(&node_id(1)).is_none());
    assert_eq!(wanted_generations(&swarm), [2]);
    swarm.stop().await;
}

#[tokio::test]
async fn a_manager_is_removed_if_it_is_lost_or_was_demoted() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let group = swarm.store.membership();
    put(&swarm.store, [1, 2, 3].map(|number| manager(number, &format!("192.0.2.{number}:2377")))).await;
    // Node 3 is lost.
    for number in [1, 2] {
        group.add(node_id(number), format!("192.0.2.{number}:2377")).await.unwrap();
    }
    let remove = |id: &str, force| wire::RemoveNodeRequest { node_id: id.into(), force };
    let view = swarm.store.view();
    let works = control.remove_node(remove("node2", true)).await;
    refused(&swarm, &view, works, Code::FailedPrecondition, "is a manager: demote it first with");
    let lost = control.remove_node(remove("node3", false)).await;
    refused(&swarm, &view, lost, Code::FailedPrecondition, "or remove it with --force if it is lost");
    control.remove_node(remove("node3", true)).await.unwrap();

    // A node that was demoted leaves the group at once, without waiting for the control loop.
    let demote = |spec: &mut wire::NodeSpec| spec.desired_role = wire::NodeRole::Worker.into();
    update_node(&mut control, "node2", demote).await.unwrap();
    control.remove_node(remove("node2", true)).await.unwrap();
    assert!(group.members().iter().all(|member| member.node_id != node_id(2)));
    assert_eq!(swarm.store.view().nodes().len(), 1);
    swarm.stop().await;
}

async fn update_node(
    control: &mut Control,
    id: &str,
    change: impl FnOnce(&mut wire::NodeSpec),
) -> Result<(), Status> {
    let node = control
        .get_node(wire::GetNodeRequest { node_id: id.into() })
        .await
        .unwrap()
        .into_inner()
        .node
        .unwrap();
    let mut spec = node.spec.unwrap();
    change(&mut spec);
    let node_version = node.meta.unwrap().version;
    control
        .update_node(wire::UpdateNodeRequest { node_id: id.into(), node_version, spec: Some(spec) })
        .await
        .map(drop)
}

#[tokio::test]
async fn the_last_manager_cannot_be_demoted() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    put(&swarm.store, [node(1), manager(2, "192.0.2.2:2377")]).await;
    let demote = |spec: &mut wire::NodeSpec| spec.desired_role = wire::NodeRole::Worker.into();
    let view = swarm.store.view();
    let last = update_node(&mut control, "node2", demote).await;
    refused(&swarm, &view, last, Code::FailedPrecondition, "node host2 (node2) is the last manager");
    update_node(&mut control, "node1", |spec| spec.desired_role = wire::NodeRole::Manager.into())
        .await
        .unwrap();
    assert_eq!(swarm.store.view().node(&node_id(1)).unwrap().spec.desired_role, Role::Manager);
    // Node 1 will become a manager, but has no vote yet, so node 2 cannot be demoted.
    let view = swarm.store.view();
    let early = update_node(&mut control, "node2", demote).await;
    refused(&swarm, &view, early, Code::FailedPrecondition, "node host1 is not a manager yet");
    swarm.store.membership().add(node_id(1), "192.0.2.1:2377".into()).await.unwrap();
    update_node(&mut control, "node2", demote).await.unwrap();
    let drain = |spec: &mut wire::NodeSpec| {
        spec.availability = wire::node_spec::Availability::Drain.into();
        spec.annotations.get_or_insert_default().labels.insert("zone".into(), "east".into());
    };
    update_node(&mut control, "node1", drain).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_node_that_left_can_be_removed() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let mut down = node(1);
    down.status.state = NodeState::Down;
    put(&swarm.store, [down]).await;
    control.remove_node(wire::RemoveNodeRequest { node_id: "node1".into(), force: false }).await.unwrap();
    assert_eq!(swarm.store.view().nodes().len(), 0);
    swarm.stop().await;
}
