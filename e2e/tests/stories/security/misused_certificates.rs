//! Misuse of real certificates: a worker's, and those of a manager that was demoted or removed.

use std::time::Duration;

use crate::grpc::raft::{assert_raft_refused, raft_id, refused};
use crate::grpc::{channel, credentials, run_on};
use crate::services::start_service;
use e2e::{Lab, TIMEOUT, wait};
use identity::PrivateKey;
use proto::network::WatchRequest;
use proto::network::directory_client::DirectoryClient;
use proto::raft;
use proto::raft::liveness_client::LivenessClient;
use proto::raft::raft_client::RaftClient;
use proto::wire::ca_client::CaClient;
use proto::wire::control_client::ControlClient;
use proto::wire::dispatcher_client::DispatcherClient;
use proto::wire::logs_client::LogsClient;
use proto::wire::node_ca_client::NodeCaClient;
use proto::wire::raft_membership_client::RaftMembershipClient;
use proto::wire::update_task_status_request::TaskStatusUpdate;
use proto::wire::{
    AssignmentsRequest, GetUnlockKeyRequest, IssueNodeCertificateRequest, JoinRequest, ListNodesRequest,
    LogSelector, LogSubscriptionOptions, NodeDescription, SessionRequest, SubscribeLogsRequest, TaskState,
    TaskStatus, UpdateTaskStatusRequest,
};
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Channel;

/// Returns a report that the task has failed.
fn report(session_id: &str, task_id: &str) -> UpdateTaskStatusRequest {
    let status = TaskStatus { state: TaskState::Failed.into(), ..Default::default() };
    let update = TaskStatusUpdate { task_id: task_id.to_owned(), status: Some(status) };
    UpdateTaskStatusRequest { session_id: session_id.to_owned(), updates: vec![update] }
}

async fn open_session(channel: &Channel) -> (tonic::Streaming<proto::wire::SessionMessage>, String) {
    let description = Some(NodeDescription { hostname: "h3".to_owned(), ..Default::default() });
    let request = SessionRequest { description, session_id: String::new() };
    let mut session = DispatcherClient::new(channel.clone()).session(request).await.unwrap().into_inner();
    let id = session.message().await.unwrap().unwrap().session_id;
    (session, id)
}

/// Asserts that the calls that are reserved for managers are refused.
async fn managers_calls_are_refused(channel: &Channel) {
    let list = ControlClient::new(channel.clone()).list_nodes(ListNodesRequest::default()).await;
    refused("ListNodes", list, Code::PermissionDenied);
    let join = RaftMembershipClient::new(channel.clone()).join(JoinRequest::default()).await;
    refused("Join", join, Code::PermissionDenied);
    let beat = LivenessClient::new(channel.clone()).beat(raft::BeatRequest::default()).await;
    refused("Beat", beat, Code::PermissionDenied);
    let mut group = RaftClient::new(channel.clone());
    refused("Propose", group.propose(raft::ProposeRequest::default()).await, Code::PermissionDenied);
    let change = group.change_membership(raft::ChangeMembershipRequest::default()).await;
    refused("ChangeMembership", change, Code::PermissionDenied);
    refused("Members", group.members(raft::MembersRequest {}).await, Code::PermissionDenied);
    assert_raft_refused(channel, 1, 1, "a worker may not call").await;
}

#[test]
fn a_workers_certificate_gives_access_only_to_its_own_session() {
    let lab = Lab::swarm("a worker's certificate", 1, 2);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    let tasks = start_service(&lab, "web", 1, "--constraint node.hostname==h2 $IMG");
    // The node's own daemon is suspended, so that it does not replace the session.
    h3.freeze();
    let (mine, others) = (credentials(h3), credentials(h2));
    run_on(h3, async {
        let channel = channel(&mine, h1);
        managers_calls_are_refused(&channel).await;

        let (_session, id) = open_session(&channel).await;
        let mut dispatcher = DispatcherClient::new(channel.clone());
        let said = dispatcher.update_task_status(report(&id, &tasks[0].id)).await;
        let said = refused("a report about another's task", said, Code::PermissionDenied);
        assert!(said.contains(&tasks[0].id), "{said}");

        let other = self::channel(&others, h1);
        let watch = DirectoryClient::new(other.clone())
            .watch(WatchRequest { session_id: id.clone(), index: 0, known: vec![] })
            .await;
        refused("another's session at the directory", watch, Code::NotFound);
        let assignments = AssignmentsRequest { session_id: id.clone() };
        let assignments = DispatcherClient::new(other.clone()).assignments(assignments).await;
        refused("another's session for assignments", assignments, Code::NotFound);
        let said = DispatcherClient::new(other).update_task_status(report(&id, &tasks[0].id)).await;
        refused("another's session for a report", said, Code::NotFound);
    });
    h3.resume();
    assert_eq!(h1.wait_running("web", 1)[0].id, tasks[0].id);
}

#[test]
fn a_demoted_managers_certificate_gives_no_access_of_a_manager() {
    let lab = Lab::swarm("a demoted manager's certificate", 2, 0);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let kept = credentials(h2);
    let ids = run_on(h2, async { (raft_id(&channel(&kept, h1)).await, raft_id(&channel(&kept, h2)).await) });
    let service = h1.sh("swarmctl service create --detach --replicas 0 $IMG").ok();
    run_on(h2, async {
        let selector = Some(LogSelector { service_ids: vec![service], ..Default::default() });
        let options = Some(LogSubscriptionOptions { follow: true, ..Default::default() });
        let mut logs = LogsClient::new(channel(&kept, h1));
        let output = logs.subscribe_logs(SubscribeLogsRequest { selector, options }).await;
        let mut output = output.unwrap().into_inner();
        assert!(
            timeout(Duration::from_millis(300), output.message()).await.is_err(),
            "the stream has ended already"
        );
        h1.sh("swarmctl node demote h2").ok();
        // Open streams end with the role.
        let ended = timeout(TIMEOUT, async { while let Ok(Some(_)) = output.message().await {} });
        ended.await.unwrap();
    });
    wait("h2 to be a worker", TIMEOUT, || {
        let node = h1.node("h2");
        if node.manager_status.is_empty() { Ok(()) } else { Err(format!("{node:#?}")) }
    });
    run_on(h2, async {
        let channel = channel(&kept, h1);
        let list = ControlClient::new(channel.clone()).list_nodes(ListNodesRequest::default()).await;
        refused("ListNodes", list, Code::PermissionDenied);
        let propose = RaftClient::new(channel.clone()).propose(raft::ProposeRequest::default()).await;
        refused("Propose", propose, Code::PermissionDenied);
        // Raft messages are checked against the members of the group: h2 is no longer one, and was never h1.
        assert_raft_refused(&channel, ids.0, ids.0, "does not run on node").await;
        assert_raft_refused(&channel, ids.0, ids.1, "does not belong to this group").await;
    });
    h1.create_network("afterwards", "10.0.9.0/24");
}

/// Asserts that the calls of nodes and managers are refused. They run concurrently, because each may take a
/// while to be refused.
async fn nodes_calls_are_refused(channel: &Channel, group: u64) {
    let description = Some(NodeDescription::default());
    let session = SessionRequest { description, ..Default::default() };
    let csr = PrivateKey::generate().unwrap().signing_request().unwrap().into_bytes();
    let renewal = IssueNodeCertificateRequest { csr, ..Default::default() };
    let mut control = ControlClient::new(channel.clone());
    let mut dispatcher = DispatcherClient::new(channel.clone());
    let mut node_ca = NodeCaClient::new(channel.clone());
    let mut ca = CaClient::new(channel.clone());
    let (list, session, renewal, key, ()) = tokio::join!(
        control.list_nodes(ListNodesRequest::default()),
        dispatcher.session(session),
        node_ca.issue_node_certificate(renewal),
        ca.get_unlock_key(GetUnlockKeyRequest {}),
        assert_raft_refused(channel, group, 1, "does not belong to this group"),
    );
    refused("ListNodes", list, Code::PermissionDenied);
    refused("Session", session, Code::PermissionDenied);
    refused("a renewal", renewal, Code::PermissionDenied);
    refused("GetUnlockKey", key, Code::PermissionDenied);
}

#[test]
fn a_removed_nodes_certificate_is_refused_by_all_managers() {
    let lab = Lab::swarm("a removed node's certificate", 3, 0);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    let kept = credentials(h3);
    let id = kept.current().identity().subject().node.clone();
    let ids: Vec<u64> = run_on(h3, async {
        let mut ids = Vec::new();
        for to in [h1, h2] {
            ids.push(raft_id(&channel(&kept, to)).await);
        }
        ids
    });
    h3.freeze();
    run_on(h3, async {
        // Streams that are open when the node is removed end on every manager.
        let open = self::channel(&kept, h2);
        let (mut session, _) = open_session(&open).await;
        // The node is named by its id, because the session has reported another hostname.
        h1.sh(&format!("swarmctl node demote {id}")).ok();
        wait("the node to be removed", TIMEOUT, || {
            let removed = h1.sh(&format!("swarmctl node rm --force {id}"));
            if removed.succeeded() { Ok(()) } else { Err(removed) }
        });
        let ended = tokio::time::timeout(TIMEOUT, async { while session.message().await.is_ok() {} });
        ended.await.unwrap();
        for (to, id) in [h1, h2].into_iter().zip(&ids) {
            nodes_calls_are_refused(&self::channel(&kept, to), *id).await;
        }
    });
    h3.resume();
    h2.create_network("afterwards", "10.0.9.0/24");
}
