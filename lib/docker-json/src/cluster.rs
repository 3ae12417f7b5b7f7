//! The JSON of the swarm's settings.

use proto::model::Cluster;
use serde_json::{Value, json};

use super::{annotated, driver, labels, nanos, object, with_settings};

/// With the join tokens and all settings, as `GET /swarm` has it.
pub fn inspect(cluster: &Cluster) -> Value {
    let (spec, tokens) = (&cluster.spec, &cluster.root_ca.join_tokens);
    let mut json = info(cluster);
    object(cluster.id.as_str(), &cluster.meta).into_iter().for_each(|(name, value)| json[name] = value);
    json["Spec"] =
        with_settings(annotated(&spec.annotations, json["Spec"].take()), labels::of_policy(spec.task_policy));
    json["Spec"]["Raft"]["HeartbeatTick"] = spec.raft.heartbeat_tick.into();
    json["Spec"]["Raft"]["ElectionTick"] = spec.raft.election_tick.into();
    json["Spec"]["CAConfig"]["ForceRotate"] = spec.ca.force_rotate.into();
    let log_driver = spec.default_log_driver.as_ref().map(|log| driver(&log.name, &log.options));
    json["Spec"]["TaskDefaults"] = json!({ "LogDriver": log_driver });
    json["JoinTokens"] = json!({ "Worker": tokens.worker.expose(), "Manager": tokens.manager.expose() });
    json
}

/// Without tokens and keys, as `info` prints it.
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
