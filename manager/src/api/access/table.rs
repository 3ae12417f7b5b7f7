//! The table of all calls, with the nodes and the roles of tokens that may make them.

use proto::account::{CreateTokenRequest, ResumeTokenRequest, RevokeTokenRequest, SetDashboardRequest};
use proto::local::{ListEventsResponse, ResolveImageRequest};
use proto::network::{FlowsRequest, RotateRequest, SetDefaultRequest, TraceRequest};
use proto::oidc::{GrantGroupRequest, RevokeGroupRequest};
use proto::route::HostSelection;
use proto::stats::{ConvergenceRequest, HistoryRequest, Query, RollbackQuery};
use proto::wire::*;
use proto::{backup, image, notify, operation, recovery, source, stack, standby, upgrade, volume};

use super::callers::Callers;
use super::rule::{Call, LOG_IN, admin, internal, operator, viewer};

#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// Those that may make the call without a token.
    pub callers: Callers,
    pub membership: Membership,
    pub call: &'static Call,
}

/// Says whether a node that makes the call must be in this manager's replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    Required,
    Unchecked,
}

type Peers = (Callers, Membership);

const OPERATORS: Peers = (Callers::LOCAL.and(Callers::MANAGER), Membership::Required);
const NODES: Peers = (Callers::WORKER.and(Callers::MANAGER), Membership::Required);
const MANAGERS: Peers = (Callers::MANAGER, Membership::Required);
const EVERYONE: Peers =
    (Callers::LOCAL.and(Callers::MANAGER).and(Callers::WORKER).and(Callers::ANONYMOUS), Membership::Required);
const LOCALS: Peers = (Callers::LOCAL, Membership::Required);
const VISITORS: Peers = (Callers::ANONYMOUS, Membership::Required);
/// Replication fills the replica. A manager that is new, or was away while another joined, must accept calls
/// of the leader before the leader is in its replica. Raft's own membership decides whom it follows. Other
/// calls between managers go to the leader, which has every manager in its replica.
const REPLICATION: Peers = (Callers::MANAGER, Membership::Unchecked);

#[rustfmt::skip]
const TABLE: &[(&str, Peers, &[Call])] = &[
    ("docker.swarmkit.v1.Control", OPERATORS, &[
        viewer("GetNode").shared(),
        viewer("ListNodes").shared(),
        operator("UpdateNode").on::<UpdateNodeRequest>().audited("node update"),
        admin("RemoveNode").on::<RemoveNodeRequest>().audited("node rm"),
        admin("ReadmitNode").on::<ReadmitNodeRequest>().audited("node readmit"),

        viewer("GetTask").on::<GetTaskRequest>().redacts::<GetTaskResponse>(),
        viewer("ListTasks").shared().redacts::<ListTasksResponse>(),
        operator("RemoveTask").on::<RemoveTaskRequest>().audited("task rm"),

        viewer("GetService").on::<GetServiceRequest>().redacts::<GetServiceResponse>(),
        viewer("ListServices").shared().redacts::<ListServicesResponse>(),
        viewer("ListServiceStatuses").on::<ListServiceStatusesRequest>(),
        operator("CreateService").in_stack::<CreateServiceRequest>().redacts::<CreateServiceResponse>().audited("service create"),
        operator("UpdateService").on::<UpdateServiceRequest>().audited("service update"),
        operator("RebalanceService").on::<RebalanceServiceRequest>().audited("service rebalance"),
        operator("SetRouteWeights").on::<SetRouteWeightsRequest>().audited("route weight"),
        operator("SetRouteMaintenance").on::<SetRouteMaintenanceRequest>().audited("route maintenance"),
        operator("RemoveService").on::<RemoveServiceRequest>().audited("service rm"),

        viewer("GetNetwork").shared(),
        viewer("ListNetworks").shared(),
        operator("CreateNetwork").in_stack::<CreateNetworkRequest>().audited("network create"),
        operator("RemoveNetwork").on::<RemoveNetworkRequest>().audited("network rm"),

        viewer("GetCluster").shared().redacts::<GetClusterResponse>().discloses("swarm join-token"),
        viewer("ListClusters").on::<ListClustersRequest>().redacts::<ListClustersResponse>().discloses("swarm join-token"),
        admin("UpdateCluster").audited("swarm update"),

        operator("GetSecret").on::<GetSecretRequest>().named("secret inspect"),
        operator("ListSecrets").shared().redacts::<ListSecretsResponse>().named("secret ls"),
        operator("CreateSecret").in_stack::<CreateSecretRequest>().redacts::<CreateSecretResponse>().audited("secret create"),
        operator("UpdateSecret").on::<UpdateSecretRequest>().audited("secret update"),
        operator("RemoveSecret").on::<RemoveSecretRequest>().audited("secret rm"),

        operator("GetConfig").on::<GetConfigRequest>().named("config inspect"),
        operator("ListConfigs").shared().redacts::<ListConfigsResponse>().named("config ls"),
        operator("CreateConfig").in_stack::<CreateConfigRequest>().redacts::<CreateConfigResponse>().audited("config create"),
        operator("UpdateConfig").on::<UpdateConfigRequest>().audited("config update"),
        operator("RemoveConfig").on::<RemoveConfigRequest>().audited("config rm"),

        viewer("ListVolumePlacements").shared(),
        admin("RemoveVolumePlacement").on::<RemoveVolumePlacementRequest>().audited("volume release"),

        viewer("ListStacks").on::<stack::ListStacksRequest>().redacts::<stack::ListStacksResponse>(),
        operator("DeployStack").on::<stack::DeployStackRequest>().redacts::<stack::RolloutResponse>().audited("stack deploy"),
        operator("RollBackStack").on::<stack::RollBackStackRequest>().redacts::<stack::RolloutResponse>().audited("stack rollback"),
        operator("RollBackStackWithData").on::<stack::DataRollbackRequest>().redacts::<stack::RolloutResponse>().audited("stack rollback --with-data"),
        operator("PlanStackRollback").on::<stack::RollBackStackRequest>().redacts::<stack::RolloutResponse>().named("stack rollback --dry-run"),
        viewer("GetStackRevision").on::<stack::GetRevisionRequest>().redacts::<stack::GetRevisionResponse>().named("stack show"),
        operator("SetStackEnvironment").on::<stack::SetEnvironmentRequest>().redacts::<stack::RolloutResponse>().audited("stack env"),
        operator("RemoveStack").on::<stack::RemoveStackRequest>().audited("stack rm"),
        operator("StopStack").on::<stack::StackServicesRequest>().audited("stack stop"),
        operator("StartStack").on::<stack::StackServicesRequest>().audited("stack start"),
        operator("RestartStack").on::<stack::StackServicesRequest>().audited("stack restart"),
        operator("GetStackProgress").on::<stack::StackProgressRequest>().named("stack progress"),
        operator("CreateOneOff").on::<stack::CreateOneOffRequest>().audited("stack run"),
        operator("RenewOneOff").on::<stack::RenewOneOffRequest>().named("stack run"),
    ]),
    ("swarm.source.v1.Sources", OPERATORS, &[
        operator("Follow").on::<source::FollowRequest>().audited("stack follow"),
        viewer("List").on::<source::ListRequest>().named("stack follow ls"),
        operator("Sync").on::<source::SyncStackRequest>().audited("stack sync"),
        operator("PlanSync").on::<source::SyncStackRequest>().named("stack sync --dry-run"),
        operator("Unfollow").on::<source::StackRequest>().audited("stack unfollow"),
        // The job's own call is recorded.
        operator("DeployFile").on::<source::DeployFileRequest>().named("stack deploy"),
    ]),
    ("swarm.source.v1.ImageUpdates", OPERATORS, &[
        viewer("List").on::<source::OutdatedRequest>().named("stack outdated"),
        operator("Apply").on::<source::StackRequest>().audited("stack outdated --update"),
    ]),
    ("docker.swarmkit.v1.Logs", OPERATORS, &[
        viewer("SubscribeLogs").in_stack::<SubscribeLogsRequest>().redacts::<SubscribeLogsMessage>(),
    ]),
    ("swarm.stats.v1.Summaries", OPERATORS, &[
        viewer("GetOverview").in_stack::<Query>(),
        viewer("ListNodes"),
        viewer("ListStacks").in_stack::<Query>(),
        viewer("ListServices").in_stack::<Query>(),
        operator("ListSecrets").in_stack::<Query>().named("secret ls"),
        operator("ListConfigs").in_stack::<Query>().named("config ls"),
        viewer("ListTasks").in_stack::<Query>(),
        viewer("ListNetworks").in_stack::<Query>(),
        viewer("ListRoutes").in_stack::<Query>(),
        viewer("GetHistory").in_stack::<HistoryRequest>(),
        viewer("GetConvergence").on::<ConvergenceRequest>(),
        operator("PreviewRollback").on::<RollbackQuery>(),
    ]),
    ("swarm.backup.v1.Backups", OPERATORS, &[
        admin("AddTarget").on::<backup::AddTargetRequest>().audited("backup target add"),
        viewer("ListTargets").named("backup target ls"),
        admin("GetRecoveryKey").on::<backup::NameRequest>().named("backup target key").discloses("backup target key"),
        admin("UpdateTarget").on::<backup::UpdateTargetRequest>().audited("backup target update"),
        admin("RemoveTarget").on::<backup::NameRequest>().audited("backup target rm"),
        admin("CheckTarget").on::<backup::NameRequest>().audited("backup target check"),
        admin("ResetTarget").on::<backup::NameRequest>().audited("backup target reset"),
        admin("SetSchedule").on::<backup::SetScheduleRequest>().audited("backup create --schedule"),
        viewer("ListSchedules").in_stack::<backup::ListRequest>().named("backup schedule ls"),
        admin("RemoveSchedule").on::<backup::NameRequest>().audited("backup schedule rm"),
        operator("Create").on::<backup::CreateRequest>().audited("backup create"),
        viewer("List").in_stack::<backup::ListRequest>().named("backup ls"),
        admin("Remove").on::<backup::RemoveRequest>().audited("backup rm"),
        operator("Restore").on::<backup::RestoreRequest>().audited("backup restore"),
    ]),
    ("swarm.recovery.v1.Recoveries", LOCALS, &[
        admin("UseStorage").audited("backup recover: storage"),
        admin("ReplaceNodes").audited("backup recover: nodes"),
        admin("LoadImage").audited("backup recover: image"),
        admin("RestoreVolumes").audited("backup recover: volumes"),
        admin("Finish").audited("backup recover: finish"),
    ]),
    ("swarm.recovery.v1.Verifications", OPERATORS, &[
        operator("Start").on::<recovery::VerifyRequest>().audited("backup verify"),
    ]),
    ("swarm.notify.v1.Notifications", OPERATORS, &[
        admin("Add").on::<notify::AddRequest>().audited("notify add"),
        admin("List").named("notify ls"),
        admin("Test").on::<notify::TargetRequest>().audited("notify test"),
        admin("Remove").on::<notify::TargetRequest>().audited("notify rm"),
    ]),
    ("swarm.account.v1.Accounts", OPERATORS, &[
        admin("CreateToken").on::<CreateTokenRequest>().audited("token create"),
        admin("ListTokens").named("token ls"),
        admin("RevokeToken").on::<RevokeTokenRequest>().audited("token revoke"),
        admin("ResumeToken").on::<ResumeTokenRequest>().audited("token resume"),
        viewer("WhoAmI").shared().named("authenticate"),
        viewer("GetDashboard").shared(),
        admin("SetDashboard").on::<SetDashboardRequest>().audited("dashboard update"),
        viewer("CreateLogin").shared().audited("dashboard link"),
        viewer(LOG_IN).shared().audited("dashboard login"),
        viewer("LogOut").shared().audited("dashboard logout"),
        admin("ListAudit").named("audit"),
    ]),
    ("swarm.oidc.v1.Providers", OPERATORS, &[
        admin("Get").named("oidc inspect"),
        admin("Set").audited("oidc set"),
        admin("Remove").audited("oidc rm"),
        admin("GrantGroup").on::<GrantGroupRequest>().audited("oidc grant"),
        admin("RevokeGroup").on::<RevokeGroupRequest>().audited("oidc revoke"),
    ]),
    ("swarm.route.v1.Certificates", OPERATORS, &[
        operator("Renew").on::<HostSelection>().audited("route renew"),
        operator("GetRenewals").on::<HostSelection>().named("route renew"),
        admin("Revoke").on::<HostSelection>().audited("route revoke"),
        admin("PrepareRoot").audited("route ca --prepare"),
        admin("RotateRoot").audited("route ca --rotate"),
    ]),
    ("swarm.network.v1.Keys", OPERATORS, &[operator("Rotate").on::<RotateRequest>().audited("network rotate-key")]),
    ("swarm.network.v1.Diagnosis", OPERATORS, &[
        viewer("Trace").on::<TraceRequest>().named("network trace"),
        viewer("ListFlows").on::<FlowsRequest>().named("network flows"),
        admin("CheckOverlay").named("node add"),
    ]),
    ("swarm.network.v1.Policies", OPERATORS, &[
        operator("SetDefault").on::<SetDefaultRequest>().audited("network policy default"),
    ]),
    // `audit::tunnel` records the requests in a tunnel, and `exec_gate` checks operators' requests.
    ("swarm.requests.v1.NodeRequests", OPERATORS, &[admin("Open").or_exec().named("access to a task or node")]),
    ("swarm.volume.v1.Volumes", OPERATORS, &[
        viewer("List").in_stack::<volume::ListRequest>().named("volume ls"),
        admin("Place").on::<volume::PlaceRequest>().audited("volume place"),
        operator("ListNodeData").named("listing a node's data"),
    ]),
    ("swarm.operation.v1.Operations", OPERATORS, &[
        viewer("List").in_stack::<operation::ListRequest>().named("volume operation ls"),
        operator("Cancel").on::<operation::CancelRequest>().audited("volume operation cancel"),
        operator("MoveVolume").on::<operation::MoveRequest>().audited("volume move"),
        operator("Drain").on::<operation::DrainRequest>().audited("node update --move-volumes"),
        viewer("History").on::<operation::HistoryRequest>().named("volume history"),
        operator("Revert").on::<operation::RevertRequest>().audited("volume revert"),
        operator("RevertInto").on::<operation::RevertIntoRequest>().audited("volume revert --into"),
        operator("RemoveCopy").on::<operation::RemoveCopyRequest>().audited("volume copy rm"),
    ]),
    ("swarm.standby.v1.Standbys", OPERATORS, &[
        viewer("List").in_stack::<standby::ListRequest>().named("volume standby ls"),
        operator("GetSettings").on::<standby::GetSettingsRequest>().named("volume update"),
        operator("UpdateSettings").on::<standby::UpdateSettingsRequest>().audited("volume update"),
        operator("Promote").on::<standby::PromoteRequest>().audited("volume promote"),
    ]),
    ("swarm.image.v1.Images", OPERATORS, &[
        viewer("List").shared().redacts::<image::ListResponse>(),
        admin("Push").on::<image::PushRequest>().audited("image push"),
        // The first message of the stream names the stack, which `caller::check_stack` checks.
        operator("Upload").shared().audited("image upload"),
        admin("Remove").on::<image::RemoveRequest>().audited("image rm"),
    ]),
    ("docker.swarmkit.v1.CA", OPERATORS, &[admin("GetUnlockKey").named("swarm unlock-key").discloses("swarm unlock-key")]),
    ("swarm.upgrade.v1.Upgrades", LOCALS, &[
        admin("Plan").named("swarm upgrade plan"),
        // The handler records one entry for each file.
        admin("Upload").named("swarm upgrade upload"),
        admin("Start").on::<upgrade::StartRequest>().audited("swarm upgrade"),
        admin("Get").named("swarm upgrade status"),
        admin("Cancel").audited("swarm upgrade cancel"),
        admin("ListKeys").named("swarm release-key ls"),
        admin("AddKey").on::<upgrade::KeyRequest>().audited("swarm release-key add"),
        admin("RemoveKey").on::<upgrade::KeyRequest>().audited("swarm release-key rm"),
    ]),
    ("swarm.node.v1.Node", LOCALS, &[
        viewer("Info").shared(),
        viewer("ListEvents").shared().redacts::<ListEventsResponse>(),
        operator("ResolveImage").on::<ResolveImageRequest>().named("image lookup"),
        admin("SaveSnapshot").audited("swarm snapshot save"),
        internal("Init"), internal("Join"), internal("Unlock"), internal("ChangeAddr"), internal("Leave"),
        internal("AuditNetwork"), internal("LoadImage"), internal("ListImages"), internal("RemoveImage"),
        internal("PruneImages"), internal("InspectSnapshot"), internal("RestoreSnapshot"), internal("ListData"),
        internal("GetStatus"), internal("Trace"),
    ]),

    // The handler records each `Finish`, under the person's name.
    ("swarm.oidc.v1.SignIn", VISITORS, &[internal("GetOffer"), internal("Begin"), internal("Finish")]),
    // The handler checks the signature, and records each refusal.
    ("swarm.source.v1.Webhooks", VISITORS, &[internal("Deliver")]),
    ("docker.swarmkit.v1.CA", EVERYONE, &[internal("GetRootCACertificate")]),
    ("docker.swarmkit.v1.NodeCA", EVERYONE, &[
        internal("IssueNodeCertificate").audited("swarm join"), internal("NodeCertificateStatus"),
    ]),

    ("docker.swarmkit.v1.Dispatcher", NODES, &[
        internal("Session"), internal("Heartbeat"), internal("StreamHeartbeats"), internal("UpdateTaskStatus"),
        internal("Assignments"), internal("GetUsage"), internal("ReportRemovedVolumes"), internal("ReportConditions"),
    ]),
    ("docker.swarmkit.v1.LogBroker", NODES, &[internal("ListenSubscriptions"), internal("PublishLogs")]),
    ("swarm.network.v1.Directory", NODES, &[
        internal("Watch"), internal("Confirm"), internal("Drain"), internal("ReportKeys"), internal("ReportPorts"),
        internal("FindAttachable"), internal("AttachContainers"),
    ]),
    ("swarm.lease.v1.Leases", NODES, &[internal("List"), internal("Renew"), internal("ReportExpiry")]),
    ("swarm.underlay.v1.Underlay", NODES, &[internal("Watch"), internal("Report")]),
    ("swarm.network.v1.Questions", NODES, &[internal("Watch"), internal("Answer")]),
    ("swarm.requests.v1.NodeRequests", NODES, &[internal("Watch"), internal("Accept"), internal("FindRevoked")]),
    ("swarm.peer.v1.Peers", NODES, &[internal("Relay"), internal("OrderBlob")]),
    ("swarm.image.v1.Images", NODES, &[internal("Find"), internal("Read"), internal("Report")]),
    ("swarm.stats.v1.Stats", NODES, &[internal("Report")]),
    ("swarm.account.v1.Accounts", NODES, &[internal("ReportExec")]),

    ("swarm.network.v1.Confirmations", MANAGERS, &[internal("Tell")]),
    ("swarm.network.v1.Questions", MANAGERS, &[internal("Relay")]),
    ("swarm.operation.v1.Activities", MANAGERS, &[internal("Read")]),
    ("swarm.stats.v1.Stats", MANAGERS, &[internal("Relay")]),
    ("docker.swarmkit.v1.RaftMembership", MANAGERS, &[internal("Join"), internal("Leave")]),
    ("swarm.raft.v1.Liveness", MANAGERS, &[internal("Beat")]),
    ("swarm.raft.v1.Raft", MANAGERS, &[
        internal("Propose"), internal("ChangeMembership"), internal("ReadIndex"), internal("Members"),
    ]),
    ("swarm.raft.v1.Raft", REPLICATION, &[
        internal("Identify"), internal("Append"), internal("Vote"), internal("SnapshotProgress"),
        internal("InstallSnapshot"), internal("TransferLeader"),
    ]),
];

/// Returns the rule for a path `/<package>.<service>/<call>`. A call without a rule is refused.
pub fn rule(path: &str) -> Option<Rule> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    TABLE.iter().filter(|(known, ..)| *known == service).find_map(|&(_, (callers, membership), calls)| {
        Some(Rule { callers, membership, call: calls.iter().find(|call| call.name == name)? })
    })
}

/// All paths in the table.
pub fn paths() -> impl Iterator<Item = String> {
    TABLE
        .iter()
        .flat_map(|(service, _, calls)| calls.iter().map(move |call| format!("/{service}/{}", call.name)))
}
