//! Converts enums. Unknown values are an error, unless a released version has stored them.

use super::Error;
use crate::model::{
    AccessRole, AppArmorMode, Availability, Condition, Consistency, DataStepKind, Effect, EndpointMode,
    FailureAction, HealthState, IssuanceState, JobState, Membership, Missed, NodeState, OperationState,
    Overlap, Propagation, Protocol, PublishMode, Reachability, Relabel, RestartCondition, Role, RolloutState,
    ScaleMetric, SeccompMode, StepState, TaskCause, TaskState, TokenKind, UpdateOrder, UpdateState,
};
use crate::{account, health, operation, stack, wire};

/// Reads an enum field of the wire.
pub(super) fn enum_in<W, M>(field: &str, value: i32) -> Result<M, Error>
where
    W: TryFrom<i32> + Into<M>,
{
    W::try_from(value).map(Into::into).map_err(|_| Error::invalid(field, value, "a value of the protocol"))
}

macro_rules! same {
    ($model:ty, $wire:ty, { $($variant:ident = $wire_variant:ident),+ $(,)? }) => {
        impl From<$wire> for $model {
            fn from(value: $wire) -> Self {
                match value { $(<$wire>::$wire_variant => Self::$variant),+ }
            }
        }

        impl From<$model> for $wire {
            fn from(value: $model) -> Self {
                match value { $(<$model>::$variant => Self::$wire_variant),+ }
            }
        }
    };
}

same!(TaskState, wire::TaskState, {
    New = New, Pending = Pending, Assigned = Assigned, Accepted = Accepted, Preparing = Preparing,
    Ready = Ready, Starting = Starting, Running = Running, Complete = Complete, Shutdown = Shutdown,
    Failed = Failed, Rejected = Rejected, Remove = Remove, Orphaned = Orphaned,
});
same!(lease::Cause, crate::lease::Cause, {
    DaemonStopped = DaemonStopped, ManagersSilent = ManagersSilent, StandbySilent = StandbySilent,
    FenceFailed = FenceFailed,
});
same!(lease::Verdict, crate::lease::Verdict, { Renewed = Renewed, Waived = Waived, Refused = Refused });
same!(TaskCause, wire::task_status::Cause, {
    Other = Other, Process = Process, Node = Node, Registry = Registry, MissingPath = MissingPath,
    WrongPlatform = WrongPlatform, UnmetConstraints = UnmetConstraints, ReplicaLimit = ReplicaLimit,
    HeldBack = HeldBack,
});
same!(HealthState, health::health::State, {
    Starting = Starting, Healthy = Healthy, Unhealthy = Unhealthy,
});
same!(OperationState, operation::operation::State, {
    Queued = Queued, Running = Running, Switching = Switching, Switched = Switched, Done = Done,
    Failed = Failed, Cancelled = Cancelled,
});
same!(AccessRole, account::Role, { Viewer = Viewer, Operator = Operator, Admin = Admin });
same!(TokenKind, account::token::Kind, { Api = Api, Login = Login, Session = Session });
same!(ScaleMetric, wire::autoscale::Metric, {
    CpuPercent = CpuPercent, MemoryPercent = MemoryPercent, MemoryBytes = MemoryBytes, Connections = Connections,
    Requests = Requests,
});
same!(Role, wire::NodeRole, { Worker = Worker, Manager = Manager });
same!(Membership, wire::node_spec::Membership, { Pending = Pending, Accepted = Accepted });
same!(Availability, wire::node_spec::Availability, { Active = Active, Pause = Pause, Drain = Drain });
same!(NodeState, wire::node_status::State, {
    Unknown = Unknown, Down = Down, Ready = Ready, Disconnected = Disconnected,
});
same!(Reachability, wire::raft_member_status::Reachability, {
    Unknown = Unknown, Unreachable = Unreachable, Reachable = Reachable,
});
same!(IssuanceState, wire::issuance_status::State, {
    Unknown = Unknown, Renew = Renew, Pending = Pending, Issued = Issued, Failed = Failed, Rotate = Rotate,
});
same!(RestartCondition, wire::restart_policy::RestartCondition, {
    None = None, OnFailure = OnFailure, Any = Any,
});
same!(FailureAction, wire::update_config::FailureAction, {
    Pause = Pause, Continue = Continue, Rollback = Rollback,
});
same!(UpdateOrder, wire::update_config::UpdateOrder, { StopFirst = StopFirst, StartFirst = StartFirst });
same!(UpdateState, wire::update_status::UpdateState, {
    Unknown = Unknown, Updating = Updating, Paused = Paused, Completed = Completed,
    RollbackStarted = RollbackStarted, RollbackPaused = RollbackPaused,
    RollbackCompleted = RollbackCompleted,
});
same!(JobState, wire::job_status::State, {
    Waiting = Waiting, Running = Running, Complete = Complete, Failed = Failed,
});
same!(Relabel, wire::mount::Relabel, { Default = Default, Shared = Shared, Private = Private });
same!(Overlap, wire::schedule::Overlap, { Skip = Skip, Queue = Queue, Replace = Replace });
same!(Missed, wire::schedule::Missed, { RunOnce = RunOnce, Skip = Skip });
same!(EndpointMode, wire::endpoint_spec::ResolutionMode, { Vip = Vip, DnsRoundRobin = Dnsrr });
same!(Protocol, wire::port_config::Protocol, { Tcp = Tcp, Udp = Udp, Sctp = Sctp });
same!(PublishMode, wire::port_config::PublishMode, { Ingress = Ingress, Host = Host });
same!(Condition, wire::dependency::Condition, { Started = Started, Healthy = Healthy, Completed = Completed });
same!(Effect, stack::Effect, { Keep = Keep, Create = Create, Update = Update, Remove = Remove });
same!(DataStepKind, stack::data_step::Kind, {
    Checkpoint = Checkpoint, Revert = Revert, PartialRevert = PartialRevert,
});
same!(RolloutState, stack::rollout::State, {
    Deploying = Deploying, Deployed = Deployed, Failed = Failed, Removing = Removing,
});
same!(StepState, stack::step::State, {
    Waiting = Waiting, Applied = Applied, Done = Done, Failed = Failed, Skipped = Skipped,
});

/// For the enums of a container that have a variant `Unknown`.
macro_rules! open {
    ($model:ident, $wire:ty, { $($variant:ident),+ }) => {
        impl From<i32> for $model {
            fn from(number: i32) -> Self {
                match <$wire>::try_from(number) {
                    $(Ok(<$wire>::$variant) => Self::$variant,)+
                    Err(_) => Self::Unknown(number),
                }
            }
        }

        impl From<$model> for i32 {
            fn from(value: $model) -> Self {
                match value {
                    $($model::$variant => <$wire>::$variant.into(),)+
                    $model::Unknown(number) => number,
                }
            }
        }
    };
}

open!(Consistency, wire::mount::Consistency, { Default, Consistent, Cached, Delegated });
open!(Propagation, wire::mount::bind_options::Propagation, { Rprivate, Private, Rshared, Shared, Rslave, Slave });
open!(SeccompMode, wire::privileges::seccomp_opts::SeccompMode, { Default, Unconfined, Custom });
open!(AppArmorMode, wire::privileges::app_armor_opts::AppArmorMode, { Default, Disabled });
