//! The table of all calls, with the callers that may make them.

use std::fmt;

use proto::model::Role;

/// A set of kinds of callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Callers(u8);

impl Callers {
    /// Clients on the unix socket. The mode of its file decides who may open it.
    pub const LOCAL: Self = Self(1);
    pub const MANAGER: Self = Self(1 << 1);
    pub const WORKER: Self = Self(1 << 2);
    /// Clients without a certificate, over TLS.
    pub const ANONYMOUS: Self = Self(1 << 3);

    /// The names for error messages, in the order in which they are listed there.
    const NAMES: [(Self, &'static str, &'static str); 4] = [
        (Self::MANAGER, "a manager", "managers"),
        (Self::WORKER, "a worker", "workers"),
        (Self::LOCAL, "a local client", "local clients"),
        (Self::ANONYMOUS, "a client without a certificate", "clients without a certificate"),
    ];

    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub const fn of(role: Role) -> Self {
        match role {
            Role::Worker => Self::WORKER,
            Role::Manager => Self::MANAGER,
        }
    }

    /// The name of a set with one kind of callers.
    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(one, ..)| *one == self).map_or("this caller", |(_, name, _)| name)
    }
}

impl fmt::Display for Callers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Self::NAMES.iter().filter(|(one, ..)| self.contains(*one));
        let names: Vec<_> = names.map(|(_, _, plural)| *plural).collect();
        f.write_str(&names.join(" and "))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub callers: Callers,
    /// Set if the caller must be a node that is in this manager's replica.
    pub known: bool,
}

const OPERATORS: Rule = rule_for(Callers::LOCAL.and(Callers::MANAGER));
const NODES: Rule = rule_for(Callers::WORKER.and(Callers::MANAGER));
const MANAGERS: Rule = rule_for(Callers::MANAGER);
const EVERYONE: Rule =
    rule_for(Callers::LOCAL.and(Callers::MANAGER).and(Callers::WORKER).and(Callers::ANONYMOUS));
const LOCALS: Rule = rule_for(Callers::LOCAL);
/// Replication fills the replica. A manager that is new, or was away while another joined, must accept calls of the
/// leader before the leader is in its replica. Raft's own membership decides whom it follows. Other calls between
/// managers go to the leader, which has every manager in its replica.
const REPLICATION: Rule = Rule { callers: Callers::MANAGER, known: false };

const fn rule_for(callers: Callers) -> Rule {
    Rule { callers, known: true }
}

type Service = (&'static str, Rule, &'static [&'static str]);

const TABLE: &[Service] = &[
    (
        "docker.swarmkit.v1.Control",
        OPERATORS,
        &[
            "GetNode",
            "ListNodes",
            "UpdateNode",
            "RemoveNode",
            "GetTask",
            "ListTasks",
            "RemoveTask",
            "GetService",
            "ListServices",
            "CreateService",
            "UpdateService",
            "RemoveService",
            "ListServiceStatuses",
            "GetNetwork",
            "ListNetworks",
            "CreateNetwork",
            "RemoveNetwork",
            "GetCluster",
            "ListClusters",
            "UpdateCluster",
            "RebalanceService",
            "GetSecret",
            "ListSecrets",
            "CreateSecret",
            "UpdateSecret",
            "RemoveSecret",
            "GetConfig",
            "ListConfigs",
            "CreateConfig",
            "UpdateConfig",
            "RemoveConfig",
            "ListVolumePlacements",
            "RemoveVolumePlacement",
            "DeployStack",
            "RollBackStack",
            "RemoveStack",
            "ListStacks",
        ],
    ),
    ("docker.swarmkit.v1.Logs", OPERATORS, &["SubscribeLogs"]),
    (
        "docker.swarmkit.v1.Dispatcher",
        NODES,
        &[
            "Session",
            "Heartbeat",
            "StreamHeartbeats",
            "UpdateTaskStatus",
            "Assignments",
            "GetUsage",
            "ReportRemovedVolumes",
        ],
    ),
    ("docker.swarmkit.v1.LogBroker", NODES, &["ListenSubscriptions", "PublishLogs"]),
    (
        "swarm.network.v1.Directory",
        NODES,
        &["Watch", "Confirm", "Drain", "ReportKeys", "ReportPorts", "FindAttachable", "AttachContainers"],
    ),
    ("swarm.network.v1.Confirmations", MANAGERS, &["Tell"]),
    ("swarm.network.v1.Keys", OPERATORS, &["Rotate"]),
    ("swarm.network.v1.Diagnosis", OPERATORS, &["Trace"]),
    ("swarm.network.v1.Questions", NODES, &["Watch", "Answer"]),
    ("swarm.network.v1.Questions", MANAGERS, &["Relay"]),
    ("swarm.requests.v1.NodeRequests", NODES, &["Watch", "Accept"]),
    ("swarm.requests.v1.NodeRequests", OPERATORS, &["Open"]),
    ("swarm.image.v1.Images", OPERATORS, &["Push", "List", "Remove"]),
    ("swarm.image.v1.Images", NODES, &["Find", "Read", "Report"]),
    ("docker.swarmkit.v1.CA", EVERYONE, &["GetRootCACertificate"]),
    ("docker.swarmkit.v1.CA", OPERATORS, &["GetUnlockKey"]),
    ("docker.swarmkit.v1.NodeCA", EVERYONE, &["IssueNodeCertificate", "NodeCertificateStatus"]),
    ("docker.swarmkit.v1.RaftMembership", MANAGERS, &["Join", "Leave"]),
    ("swarm.raft.v1.Liveness", MANAGERS, &["Beat"]),
    (
        "swarm.raft.v1.Raft",
        REPLICATION,
        &["Identify", "Append", "Vote", "SnapshotProgress", "InstallSnapshot", "TransferLeader"],
    ),
    ("swarm.raft.v1.Raft", MANAGERS, &["Propose", "ChangeMembership", "ReadIndex", "Members"]),
    (
        "swarm.node.v1.Node",
        LOCALS,
        &[
            "Init",
            "Join",
            "Unlock",
            "ChangeAddr",
            "Leave",
            "Info",
            "AuditNetwork",
            "LoadImage",
            "ListImages",
            "RemoveImage",
            "PruneImages",
            "ResolveImage",
            "SaveSnapshot",
            "InspectSnapshot",
            "RestoreSnapshot",
        ],
    ),
];

/// Returns the rule for a path `/<package>.<service>/<call>`. A call without a rule is refused.
pub fn rule(path: &str) -> Option<Rule> {
    let (service, call) = path.strip_prefix('/')?.split_once('/')?;
    let mut entries = TABLE.iter().filter(|(name, ..)| *name == service);
    entries.find(|(_, _, calls)| calls.contains(&call)).map(|(_, rule, _)| *rule)
}

/// All paths in the table.
pub fn paths() -> impl Iterator<Item = String> {
    TABLE.iter().flat_map(|(service, _, calls)| calls.iter().map(move |call| format!("/{service}/{call}")))
}
