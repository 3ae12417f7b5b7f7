//! Managers join and leave the group.

use proto::model::Role;
use proto::wire::control_client::ControlClient;
use proto::wire::raft_membership_client::RaftMembershipClient;
use proto::wire::{
    Annotations, ConfigSpec, CreateConfigRequest, GetNodeRequest, JoinRequest, LeaveRequest, RaftMember,
    raft_member_status,
};
use tonic::Code;

use crate::fixtures::{manager, node, node_id, put};
use crate::swarm::Swarm;

fn join(addr: &str) -> JoinRequest {
    JoinRequest { addr: addr.into(), version: env!("CARGO_PKG_VERSION").into() }
}

fn leave(raft_id: u64) -> LeaveRequest {
    LeaveRequest { node: Some(RaftMember { raft_id, ..Default::default() }) }
}

#[tokio::test]
async fn a_manager_joins_under_the_address_it_is_reached_at_and_leaves() {
    let swarm = Swarm::start().await;
    let mut promoted = node(1);
    promoted.role = Role::Manager;
    promoted.spec.desired_role = Role::Manager;
    put(&swarm.store, [promoted]).await;
    let mut client = RaftMembershipClient::new(swarm.manager(&node_id(1)));
    let joined = client.join(join("0.0.0.0:2377")).await.unwrap().into_inner();
    let manager = swarm.store.view().node(&node_id(1)).unwrap().manager.clone().unwrap();
    assert_eq!((manager.raft_id, manager.addr.as_str()), (joined.raft_id, "192.0.2.77:2377"));
    assert!(joined.members.iter().any(|member| member.raft_id == joined.raft_id));

    let request = GetNodeRequest { node_id: "node1".into() };
    let shown = ControlClient::new(swarm.local()).get_node(request).await.unwrap().into_inner().node.unwrap();
    let reachable = raft_member_status::Reachability::Reachable;
    assert_eq!(shown.manager_status.unwrap().reachability(), reachable);

    let other = client.leave(leave(joined.raft_id + 1)).await.unwrap_err();
    assert_eq!(other.code(), Code::PermissionDenied);
    client.leave(leave(joined.raft_id)).await.unwrap();
    assert!(swarm.store.view().node(&node_id(1)).unwrap().manager.is_none());
    let members = swarm.store.membership().members();
    assert!(members.iter().all(|member| member.raft_id != joined.raft_id));
    swarm.stop().await;
}

#[tokio::test]
async fn a_worker_cannot_join_the_managers() {
    let swarm = Swarm::start().await;
    let mut demoted = manager(1, "192.0.2.1:2377");
    demoted.spec.desired_role = Role::Worker;
    put(&swarm.store, [demoted]).await;
    let mut client = RaftMembershipClient::new(swarm.manager(&node_id(1)));
    let refused = client.join(join("192.0.2.1:2377")).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let mut worker = RaftMembershipClient::new(swarm.worker(&node_id(1)));
    let refused = worker.join(join("192.0.2.1:2377")).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    swarm.stop().await;
}

#[tokio::test]
async fn a_node_of_version_0_1_joins_only_managers_whose_store_it_can_read() {
    let swarm = Swarm::start().await;
    let promoted = [1, 2].map(node).map(|mut node| {
        (node.role, node.spec.desired_role) = (Role::Manager, Role::Manager);
        node
    });
    put(&swarm.store, promoted).await;
    let client = |number| RaftMembershipClient::new(swarm.manager(&node_id(number)));
    let old = JoinRequest { version: String::new(), ..join("0.0.0.0:2377") };
    let joined = client(1).join(old.clone()).await.unwrap().into_inner();
    client(1).leave(leave(joined.raft_id)).await.unwrap();

    let annotations = Some(Annotations { name: "site".into(), ..Annotations::default() });
    let spec = Some(ConfigSpec { annotations, data: vec![1], templating: None });
    ControlClient::new(swarm.local()).create_config(CreateConfigRequest { spec }).await.unwrap();
    let refused = client(2).join(old).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert_eq!(refused.message(), "node node2 runs a version without secrets and configs: upgrade it first");
    client(2).join(join("0.0.0.0:2377")).await.unwrap();
    swarm.stop().await;
}
