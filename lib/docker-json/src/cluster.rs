//! The JSON of the swarm's settings.

use proto::model::setting_labels::OF_SWARM;
use proto::model::{Cluster, ClusterSpec};

use crate::answer::cluster as json;
use crate::units::nanos;
use crate::{labels, parts};

/// Contains neither tokens nor keys.
pub fn info(cluster: &Cluster) -> json::Cluster {
    json::Cluster {
        id: cluster.id.to_string(),
        meta: parts::meta(&cluster.meta),
        spec: spec(&cluster.spec),
        tls_info: None,
        root_rotation_in_progress: cluster.root_ca.rotation.is_some(),
        default_addr_pool: parts::texts(&cluster.default_address_pools),
        subnet_size: cluster.subnet_size,
        data_path_port: cluster.vxlan_port,
        join_tokens: None,
    }
}

pub fn join_tokens(cluster: &Cluster) -> json::JoinTokens {
    let tokens = &cluster.root_ca.join_tokens;
    json::JoinTokens { worker: tokens.worker.expose().clone(), manager: tokens.manager.expose().clone() }
}

fn spec(spec: &ClusterSpec) -> json::ClusterSpec {
    let external_cas = spec.ca.external.iter().map(|ca| json::ExternalCa {
        protocol: "cfssl".into(),
        url: ca.url.clone(),
        ca_cert: String::from_utf8_lossy(&ca.root).into(),
    });
    json::ClusterSpec {
        annotations: parts::annotations_with(&spec.annotations, &OF_SWARM, labels::of_swarm(spec)),
        orchestration: json::Orchestration {
            task_history_retention_limit: spec.orchestration.task_history_retention_limit,
        },
        raft: json::Raft {
            snapshot_interval: spec.raft.snapshot_interval,
            keep_old_snapshots: spec.raft.keep_old_snapshots,
            log_entries_for_slow_followers: spec.raft.log_entries_for_slow_followers,
            election_tick: spec.raft.election_tick,
            heartbeat_tick: spec.raft.heartbeat_tick,
        },
        dispatcher: json::Dispatcher { heartbeat_period: nanos(spec.dispatcher.heartbeat_period) },
        ca_config: json::CaConfig {
            node_cert_expiry: nanos(spec.ca.node_cert_expiry),
            external_cas: external_cas.collect(),
            force_rotate: spec.ca.force_rotate,
        },
        task_defaults: json::TaskDefaults { log_driver: spec.default_log_driver.as_ref().map(parts::driver) },
        encryption_config: json::EncryptionConfig { auto_lock_managers: spec.auto_lock_managers },
    }
}
