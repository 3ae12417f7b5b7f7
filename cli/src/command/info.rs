//! `info`: shows the state of this node.

use anyhow::Result;
use clap::Args;
use docker_json::answer::to_value;
use proto::local::info_response::State;
use proto::local::{InfoRequest, InfoResponse};
use proto::model::{AcmeConfig, Cluster};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client, resolve};
use crate::output::format::TextFormat;
use crate::units;

#[derive(Debug, Args)]
pub struct Info {
    #[command(flatten)]
    format: TextFormat,
}

impl Info {
    pub async fn run(self, client: &Client) -> Result<()> {
        let info = client.node().info(InfoRequest::FULL).await.answer()?;
        // The node's own state is shown even if the manager cannot answer.
        let cluster = if info.control_available { resolve::cluster(client).await.ok() } else { None };
        self.format.print(&lines(&info, cluster.as_ref()), &as_json(&info, cluster.as_ref()))
    }
}

fn state(info: &InfoResponse) -> &'static str {
    match info.state() {
        State::Inactive => "inactive",
        State::Pending => "pending",
        State::Active => "active",
        State::Error => "error",
        State::Locked => "locked",
    }
}

fn as_json(info: &InfoResponse, cluster: Option<&Cluster>) -> Value {
    let cluster = cluster
        .map_or_else(|| json!({ "ID": info.cluster_id }), |it| to_value(docker_json::cluster::info(it)));
    let managers: Vec<Value> = info.manager_addrs.iter().map(|addr| json!({ "Addr": addr })).collect();
    json!({
        "Name": info.hostname,
        "ServerVersion": info.version,
        "ContainerdVersion": info.containerd_version,
        "KernelVersion": info.kernel_version,
        "OSType": info.os,
        "Architecture": info.architecture,
        "NCPU": info.nano_cpus / 1_000_000_000,
        "MemTotal": info.memory_bytes,
        "DataRoot": info.data_root,
        "Labels": info.labels,
        "TasksRunning": info.tasks_running,
        "NetworkMended": info.network_mended,
        "Warnings": info.warnings,
        "Swarm": {
            "LocalNodeState": state(info),
            "Error": info.error,
            "Removed": info.is_removed,
            "NodeID": info.node_id,
            "NodeAddr": info.node_addr,
            "ControlAvailable": info.control_available,
            "RemoteManagers": managers,
            "Managers": info.managers,
            "Nodes": info.nodes,
            "Cluster": cluster,
        },
    })
}

fn lines(info: &InfoResponse, cluster: Option<&Cluster>) -> Vec<String> {
    let mut lines = vec![
        format!("Name: {}", info.hostname),
        format!("Version: {}", info.version),
        format!("containerd: {}", info.containerd_version),
        format!("Kernel: {} ({} {})", info.kernel_version, info.os, info.architecture),
        format!("CPUs: {}", info.nano_cpus / 1_000_000_000),
        format!("Memory: {}", units::size(u64::try_from(info.memory_bytes).unwrap_or_default())),
        format!("Data root: {}", info.data_root),
        format!("Tasks running: {}", info.tasks_running),
        format!("Swarm: {}", state(info)),
    ];
    if !info.error.is_empty() {
        lines.push(format!(" Error: {}", info.error));
    }
    if info.state() == State::Active {
        lines.push(format!(" NodeID: {}", info.node_id));
        lines.push(format!(" Node Address: {}", info.node_addr));
        lines.push(format!(" Is Manager: {}", info.control_available));
        if info.control_available {
            lines.push(format!(" ClusterID: {}", info.cluster_id));
            lines.push(format!(" Managers: {}", info.managers));
            lines.push(format!(" Nodes: {}", info.nodes));
        }
        lines.extend(cluster.into_iter().flat_map(settings));
        lines.push(" Manager addresses:".into());
        lines.extend(info.manager_addrs.iter().map(|addr| format!("  {addr}")));
    }
    lines.extend(info.warnings.iter().map(|warning| format!("WARNING: {warning}")));
    lines
}

fn acme_settings(acme: &AcmeConfig) -> Vec<String> {
    if *acme == AcmeConfig::default() {
        return Vec::new();
    }

    let mut lines = vec![match acme.directory_url() {
        Some(directory) => format!(" ACME: {} at {directory}", acme.email),
        None => " ACME: off".into(),
    }];
    if let Some(account) = &acme.external_account {
        lines.push(format!("  External account: kid={},secret={}", account.key_id, account.secret));
    }
    for provider in &acme.dns_providers {
        let mut line = format!("  DNS: provider={},secret={}", provider.name, provider.secret);
        line.extend(provider.zones.iter().map(|zone| format!(",zone={zone}")));
        line.extend(provider.resolvers.iter().map(|address| format!(",resolver={address}")));
        lines.push(line);
    }
    lines
}

/// The settings of `swarm init` and `swarm update`, one line each. Durations can be given to these commands as they are
/// printed here.
fn settings(cluster: &Cluster) -> Vec<String> {
    let spec = &cluster.spec;
    let pools: Vec<String> = cluster.default_address_pools.iter().map(ToString::to_string).collect();
    let external = spec.ca.external.iter().map(|ca| format!("  External CA: {}", ca.url));
    let mut lines = vec![
        format!(" Default address pools: {}", pools.join(", ")),
        format!(" Mask length of their subnets: {}", cluster.subnet_size),
        format!(" Data path port: {}", cluster.vxlan_port),
        format!(" Task history limit: {}", spec.orchestration.task_history_retention_limit),
        format!(" Dispatcher heartbeat: {}", units::exact(spec.dispatcher.heartbeat_period)),
        format!(" Autolock: {}", spec.auto_lock_managers),
        " CA:".into(),
        format!("  Certificate expiry: {}", units::exact(spec.ca.node_cert_expiry)),
        format!("  Rotation of the root in progress: {}", cluster.root_ca.rotation.is_some()),
    ];
    lines.extend(external);
    lines.extend(acme_settings(&spec.acme));
    lines.extend([
        " Raft:".into(),
        format!("  Snapshot interval: {}", spec.raft.snapshot_interval),
        format!("  Old snapshots kept: {}", spec.raft.keep_old_snapshots),
        format!("  Log entries for slow followers: {}", spec.raft.log_entries_for_slow_followers),
    ]);
    lines
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::model::{ClusterSpec, ExternalCa, Meta, RootCa};

    use super::*;

    #[test]
    fn every_setting_of_the_swarm_is_shown() {
        let mut spec = ClusterSpec::default();
        spec.orchestration.task_history_retention_limit = 7;
        spec.dispatcher.heartbeat_period = Duration::from_secs(30);
        spec.ca.node_cert_expiry = Duration::from_secs(720 * 3600);
        spec.ca.external = vec![ExternalCa { url: "https://ca.example/sign".into(), root: Vec::new() }];
        (spec.raft.snapshot_interval, spec.raft.keep_old_snapshots) = (12_345, 3);
        spec.raft.log_entries_for_slow_followers = 678;
        spec.auto_lock_managers = true;
        let cluster = Cluster {
            id: "c1".into(),
            meta: Meta::default(),
            spec,
            root_ca: RootCa::default(),
            unlock_key: None,
            default_address_pools: vec!["10.20.0.0/16".parse().unwrap()],
            subnet_size: 26,
            vxlan_port: 5000,
            is_ingress_removed: false,
            release_keys: Vec::new(),
            recovery: None,
            replaced_nodes: Vec::new(),
        };
        let text = settings(&cluster).join("\n");
        let json = to_value(docker_json::cluster::info(&cluster)).to_string();
        for (in_text, in_json) in [
            ("history limit: 7", r#""TaskHistoryRetentionLimit":7"#),
            ("heartbeat: 30s", r#""HeartbeatPeriod":30000000000"#),
            ("expiry: 720h", r#""NodeCertExpiry":2592000000000000"#),
            ("https://ca.example/sign", r#""URL":"https://ca.example/sign""#),
            ("Snapshot interval: 12345", r#""SnapshotInterval":12345"#),
            ("Old snapshots kept: 3", r#""KeepOldSnapshots":3"#),
            ("slow followers: 678", r#""LogEntriesForSlowFollowers":678"#),
            ("Autolock: true", r#""AutoLockManagers":true"#),
            ("10.20.0.0/16", r#""DefaultAddrPool":["10.20.0.0/16"]"#),
            ("subnets: 26", r#""SubnetSize":26"#),
            ("port: 5000", r#""DataPathPort":5000"#),
        ] {
            assert!(text.contains(in_text) && json.contains(in_json), "{in_text}: {text}\n{json}");
        }
    }
}
