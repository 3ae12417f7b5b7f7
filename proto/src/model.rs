//! The objects of a swarm, as types that exclude invalid combinations.
//!
//! Users write the specs; managers and nodes write the rest of an object. Everything here is plain data, without I/O or
//! a clock.

pub mod id;
pub mod setting_labels;
pub mod template;

mod account;
mod acme;
mod autoscale;
mod backup;
mod cluster;
mod container;
mod copy_options;
mod data;
mod endpoint;
mod generic;
mod health;
mod host_certificate;
mod hosts;
mod image;
mod job;
mod kernel;
mod keyring;
mod labels;
mod lease;
mod meta;
mod mount_facts;
mod name_rule;
mod network;
mod node;
mod node_condition;
mod notify_target;
mod oidc;
mod one_off;
mod policy;
mod port;
mod recovery;
mod registry;
mod route;
mod sandbox;
mod secret;
mod service;
mod service_name;
mod side_copy;
mod signal;
mod source;
mod stack;
mod stack_data;
mod standby;
mod state;
mod swarm_image;
mod task;
mod task_spec;
mod text;
mod timeline;
mod update;
mod upgrade;
mod volume;
mod volume_operation;
mod wireguard;

pub use account::{AccessRole, Dashboard, Grant, Person, PolicyLimit, Token, TokenKind};
pub use acme::{AcmeConfig, DnsProvider, ExternalAccount};
pub use autoscale::{Autoscale, ReplicaRange, ScaleMetric, ScaleTarget, Scaling};
pub use backup::{
    Backup, BackupOrigin, BackupPart, BackupSchedule, BackupScheduleSpec, BackupScope, BackupSnapshot,
    BackupState, BackupStatus, BackupTarget, LostSnapshot, PartState, PruneFailure, Restore, Retention,
    TargetCheck, Verification,
};
pub use cluster::{
    CaConfig, Cluster, ClusterSpec, DispatcherConfig, ExternalCa, JoinTokens, OrchestrationConfig,
    ProxyConfig, RaftConfig, RootCa, RootRotation, TaskPolicy, Underlay,
};
pub use container::{
    AFFINITY_LABEL, AppArmorMode, BindOptions, Consistency, ContainerSpec, Device, DnsConfig,
    FILES_DIGEST_LABEL, FILES_IMAGE_LABEL, FILES_UNTRACKED_LABEL, GPU_PREFIX, HealthCheck, HealthTest,
    HostAddress, HostEntry, InvalidDevice, InvalidHostEntry, InvalidLabelOption, LifecycleHook, Mount,
    MountType, Namespace, Privileges, Propagation, Relabel, SeLinuxContext, Seccomp, SeccompMode, Spelled,
    TmpfsOptions, Ulimit, VolumeOptions, gpus,
};
pub use copy_options::{CopyOptions, FreezeOptions, Hook, HooksNeedTasks};
pub use data::{ARCHIVE_TARGET, DataKind, DataObject, DataReference, DataSpec, DataTarget, ENV_TARGET};
pub use endpoint::{Endpoint, EndpointMode, VirtualIp};
pub use generic::GenericResource;
pub use health::{Health, HealthState, Probe};
pub use host_certificate::{
    CertificateFailure, CertificateOrder, CertificateRenewal, CertificateSource, HostCertificate,
    IssuedCertificate, Issuer, RetiredCertificate,
};
pub use hosts::{Family, Hosts, Usage, number};
pub use id::{
    BackupId, BackupScheduleId, BackupTargetId, ClusterId, ContainerId, CopyId, DashboardId, DataId, DiskId,
    HostName, ImageDigest, IssuerId, KeyringId, LeaseId, NetworkId, NodeId, NotifyTargetId, OidcProviderId,
    OperationId, PolicyLimitId, RevisionId, ServiceId, SourceId, StackName, TaskId, TimelineId, TokenId,
    UpgradeId, VolumeName,
};
pub use image::{ImageReference, InvalidReference, short_digest};
pub use job::{JobState, JobStatus, Missed, Overlap, Schedule};
pub use kernel::{
    CAPABILITIES, DEFAULT_CAPABILITIES, MIN_LIMIT_MEMORY_BYTES, MIN_LIMIT_NANO_CPUS, OOM_SCORES, ULIMITS,
    capability,
};
pub use keyring::{INCARNATION_BYTES, Keyring, KeyringMember, NetworkKey, SECRET_BYTES};
pub use labels::Labels;
pub use lease::Lease;
pub use meta::{Annotations, Driver, Meta};
pub use mount_facts::MountFacts;
pub use name_rule::NameRule;
pub use network::{
    Attachment, CONFIG_ONLY_DRIVER, DEFAULT_ADDRESS_POOL, DEFAULT_VXLAN_PORT, DriverState, ENCRYPTED,
    FLOATING_ADDRESSES, HOST_GATEWAY, IPV6_SUBNET_SIZE, IpamConfig, MAX_IPV4_MASK, MAX_VNI, MULTICAST,
    Network, NetworkSpec, NetworkState, OVERLAY_DRIVER, Subnet, VXLAN_ID_LIST, is_node_local_driver,
};
pub use node::{
    Availability, Certificate, ContainerAttachment, ENCRYPTION_LABEL, EngineDescription, IPV6_EGRESS_LABEL,
    IPV6_LABEL, IssuanceState, LISTEN_LABEL, LOCAL_ADDR_LABEL, MACHINE_LABEL, METRICS_LABEL, MTU_LABEL,
    ManagerStatus, Membership, Node, NodeDescription, NodeSpec, NodeState, NodeStatus, Platform,
    ROUTES_LABEL, Reachability, Registration, Role, SELINUX_LABEL, SHUTDOWN_LABEL, TlsInfo, VTEP_LABEL,
};
pub use node_condition::{CONDITIONS_LABEL, NodeCondition, NodeConditions};
pub use notify_target::NotifyTarget;
pub use oidc::OidcProvider;
pub use one_off::{ONE_OFF_LABEL, OneOff};
pub use policy::{DefaultPolicy, POLICY_OPTION, Party, Policy, PolicyRule, PortRange, Selector};
pub use port::{
    DYNAMIC_HOST_PORTS, DYNAMIC_MESH_PORTS, INGRESS_LABEL, MAX_MESH_NODES, MAX_PORTS, MESH_NODE_ADDRESSES,
    Port, PortConfig, PortIndex, Protocol, PublishMode, TakenPort, address_or_subnet,
    parse_address_or_subnet,
};
pub use recovery::{Recovery, ReplacedNode};
pub use registry::Registry;
pub use route::{
    AuthUrl, Cors, ForwardAuth, HTTP_PORT, HTTPS_PORT, HeaderEdit, Hsts, Maintenance, ProxyProtocol,
    RateLimit, Redirect, Route, RouteAccess, RouteFileRole, RouteOption, TaskRoots, TaskTls, Tls,
};
pub use sandbox::{SandboxId, Verify};
pub use secret::Sensitive;
pub use service::{Condition, Dependency, Mode, Service, ServiceSpec};
pub use service_name::default_service_name;
pub use side_copy::{ActivationState, CopyPurpose, CopySettings, Expiry, SideCopy};
pub use signal::{Signal, UnknownSignal};
pub use source::{
    FailedCommit, GitReference, GitSync, Source, SourceSecrets, SourceSpec, SyncRequest, SyncState,
    short_commit,
};
pub use stack::{
    Effect, Failure, ImageUpdates, NewerImage, Obsolete, PROJECT_FILES_LABEL, PastRollout, Revision,
    RevisionStatus, Rollout, RolloutState, STACK_IMAGE_LABEL, STACK_LABEL, Stack, StackService, StackSpec,
    Step, StepState,
};
pub use stack_data::{Checkpoint, DataStep, DataStepKind, StorageSpec};
pub use standby::{Failover, History, HistoryPolicy, Standby, StandbyPolicy, VolumeSettings};
pub use state::TaskState;
pub use swarm_image::{Holder, SwarmImage};
pub use task::{ContainerStatus, SLOW_START_LIMIT, Slot, Task, TaskCause, TaskStatus};
pub use task_spec::{
    AttachmentConfig, NetworkMode, Placement, Preference, Resources, RestartCondition, RestartPolicy,
    TaskSpec,
};
pub use text::Text;
pub use timeline::{ClockCorrection, TimeGap, Timeline};
pub use update::{FailureAction, RebalanceStatus, UpdateConfig, UpdateOrder, UpdateState, UpdateStatus};
pub use upgrade::Upgrade;
pub use volume::{
    Candidate, DISK_LABEL, KeptData, LOCAL_PLUGINS_LABEL, SlotCopy, SlotMount, Volume, VolumeCopy,
    VolumeKind, WHOLE_PROJECT, clean_path, is_cache,
};
pub use volume_operation::{Move, OperationKind, OperationState, Revert, VolumeOperation};
pub use wireguard::{TunnelNames, WireguardNode, WireguardReport};
