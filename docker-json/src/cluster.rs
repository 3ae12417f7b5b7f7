//! The JSON of the swarm's settings, as `info` prints it. It has no tokens and no keys.

use proto::model::Cluster;
use serde_json::{Value, json};

use super::nanos;

pub fn info(cluster: &Cluster) -> Value {
    let spec = &cluster.spec;
    let external =
        spec.ca.external.iter().map(
            |ca| json!({ "Protocol": "cfssl", "URL": ca.url, "CACert": String::from_utf8_lossy(&ca.root) }),
        );
    let pools = cluster.default_address_pools.iter().map(ToString::to_string);
    json!({
        "ID": cluster.id.as_str(),
        "Spec": {
            "Orchestration": { "TaskHistoryRetentionLimit": spec.orchestration.task_history_retention_limit },
            "Raft": {
                "SnapshotInterval": spec.raft.snapshot_interval,
                "KeepOldSnapshots": spec.raft.keep_old_snapshots,
                "LogEntriesForSlowFollowers": spec.raft.log_entries_for_slow_followers,
            },
            "Dispatcher": { "HeartbeatPeriod": nanos(spec.dispatcher.heartbeat_period) },
            "CAConfig": {
                "NodeCertExpiry": nanos(spec.ca.node_cert_expiry),
                "ExternalCAs": external.collect::<Vec<_>>(),
            },
            "EncryptionConfig": { "AutoLockManagers": spec.auto_lock_managers },
        },
        "RootRotationInProgress": cluster.root_ca.rotation.is_some(),
        "DefaultAddrPool": pools.collect::<Vec<_>>(),
        "SubnetSize": cluster.subnet_size,
        "DataPathPort": cluster.vxlan_port,
    })
}
