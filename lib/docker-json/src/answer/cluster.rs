//! The settings of a swarm. Durations are in nanoseconds.

use super::common::{Annotations, Driver, Meta};

answers! {
    pub struct Cluster {
        ..meta: Meta,
        id: String = "ID",
        spec: ClusterSpec = "Spec",
        tls_info: Option<TlsInfo> = "TLSInfo" omitempty,
        root_rotation_in_progress: bool = "RootRotationInProgress",
        default_addr_pool: Vec<String> = "DefaultAddrPool",
        subnet_size: u8 = "SubnetSize",
        data_path_port: u16 = "DataPathPort",
        join_tokens: Option<JoinTokens> = "JoinTokens" omitempty,
    }

    pub struct ClusterSpec {
        ..annotations: Annotations,
        orchestration: Orchestration = "Orchestration",
        raft: Raft = "Raft",
        dispatcher: Dispatcher = "Dispatcher",
        ca_config: CaConfig = "CAConfig",
        task_defaults: TaskDefaults = "TaskDefaults",
        encryption_config: EncryptionConfig = "EncryptionConfig",
    }

    pub struct Orchestration {
        task_history_retention_limit: u64 = "TaskHistoryRetentionLimit",
    }

    pub struct Raft {
        snapshot_interval: u64 = "SnapshotInterval",
        keep_old_snapshots: u64 = "KeepOldSnapshots",
        log_entries_for_slow_followers: u64 = "LogEntriesForSlowFollowers",
        election_tick: u32 = "ElectionTick",
        heartbeat_tick: u32 = "HeartbeatTick",
    }

    pub struct Dispatcher {
        heartbeat_period: u64 = "HeartbeatPeriod",
    }

    pub struct CaConfig {
        node_cert_expiry: u64 = "NodeCertExpiry",
        external_cas: Vec<ExternalCa> = "ExternalCAs",
        force_rotate: u64 = "ForceRotate",
    }

    pub struct ExternalCa {
        protocol: String = "Protocol",
        url: String = "URL",
        ca_cert: String = "CACert",
    }

    pub struct TaskDefaults {
        log_driver: Option<Driver> = "LogDriver",
    }

    pub struct EncryptionConfig {
        auto_lock_managers: bool = "AutoLockManagers",
    }

    pub struct TlsInfo {
        trust_root: String = "TrustRoot",
        /// In Base64, as is the key.
        cert_issuer_subject: String = "CertIssuerSubject",
        cert_issuer_public_key: String = "CertIssuerPublicKey",
    }

    pub struct JoinTokens {
        worker: String = "Worker",
        manager: String = "Manager",
    }

    pub struct UnlockKey {
        unlock_key: String = "UnlockKey",
    }
}
