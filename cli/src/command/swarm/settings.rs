//! The options that `swarm init` and `swarm update` share.

use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use proto::model;
use proto::wire::{
    AcmeConfig, CaConfig, ClusterSpec, DispatcherConfig, EncryptionConfig, OrchestrationConfig, RaftConfig,
};

use crate::input::text_file;
use crate::units;

#[derive(Debug, Default, Args)]
pub struct Settings {
    /// Number of finished tasks to keep for each slot [default: 5]
    #[arg(long, value_name = "N")]
    task_history_limit: Option<u32>,
    /// Heartbeat period: a dead machine is Down within one, a silent daemon after three or more [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    dispatcher_heartbeat: Option<Duration>,
    /// Validity of node certificates [default: 2160h]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    cert_expiry: Option<Duration>,
    /// Keep managers locked after a restart until "swarmctl swarm unlock"
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    autolock: Option<bool>,
    /// Log entries between Raft snapshots [default: 10000]
    #[arg(long, value_name = "N")]
    snapshot_interval: Option<u64>,
    /// Older Raft snapshots to keep [default: 0]
    #[arg(long, value_name = "N")]
    max_snapshots: Option<u64>,
    /// Log entries to keep after a Raft snapshot, for managers that fall behind [default: 500]
    #[arg(long, value_name = "N")]
    log_entries_for_slow_followers: Option<u64>,
    /// Allow services to use --privileged, which gives a task full control of its node [default: false]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    allow_privileged: Option<bool>,
    /// Allow services to use --device and --gpus [default: false]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    allow_devices: Option<bool>,
    /// Contact address for ordering the certificates of routes, which accepts the CA's terms; "" stops ordering
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// ACME directory of the CA [default: Let's Encrypt]
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// Root certificate with which managers verify a private ACME directory; "" for the machine's roots
    #[arg(long, value_name = "FILE", value_parser = file_content)]
    acme_directory_ca: Option<String>,
    /// Transport of overlay networks between nodes; wireguard encrypts it, and works behind NAT
    /// [default: wireguard on a public address, else plain]
    #[arg(long, value_enum, ignore_case = true)]
    underlay: Option<Underlay>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Underlay {
    Plain,
    Wireguard,
}

impl Settings {
    pub const fn is_empty(&self) -> bool {
        self.task_history_limit.is_none()
            && self.dispatcher_heartbeat.is_none()
            && self.cert_expiry.is_none()
            && self.autolock.is_none()
            && self.snapshot_interval.is_none()
            && self.max_snapshots.is_none()
            && self.log_entries_for_slow_followers.is_none()
            && self.allow_privileged.is_none()
            && self.allow_devices.is_none()
            && self.acme_email.is_none()
            && self.acme_directory.is_none()
            && self.acme_directory_ca.is_none()
            && self.underlay.is_none()
    }

    /// Applies the settings that were given to `spec`; the others stay as they are.
    pub fn apply(&self, spec: &mut ClusterSpec) {
        if let Some(limit) = self.task_history_limit {
            spec.orchestration = Some(OrchestrationConfig { task_history_retention_limit: limit.into() });
        }
        if let Some(period) = self.dispatcher_heartbeat {
            spec.dispatcher = Some(DispatcherConfig { heartbeat_period: period.try_into().ok() });
        }
        if let Some(expiry) = self.cert_expiry {
            let config = spec.ca_config.take().unwrap_or_default();
            spec.ca_config = Some(CaConfig { node_cert_expiry: expiry.try_into().ok(), ..config });
        }
        if let Some(auto_lock_managers) = self.autolock {
            spec.encryption_config = Some(EncryptionConfig { auto_lock_managers });
        }
        if let Some(underlay) = self.underlay {
            spec.set_underlay(match underlay {
                Underlay::Plain => model::Underlay::Plain,
                Underlay::Wireguard => model::Underlay::Wireguard,
            });
        }
        let mut raft = spec.raft.unwrap_or_else(|| RaftConfig::from(model::RaftConfig::default()));
        raft.snapshot_interval = self.snapshot_interval.unwrap_or(raft.snapshot_interval);
        raft.keep_old_snapshots = self.max_snapshots.unwrap_or(raft.keep_old_snapshots);
        raft.log_entries_for_slow_followers =
            self.log_entries_for_slow_followers.unwrap_or(raft.log_entries_for_slow_followers);
        spec.raft = Some(raft);
        let policy = spec.task_policy.get_or_insert_default();
        policy.allow_privileged = self.allow_privileged.unwrap_or(policy.allow_privileged);
        policy.allow_devices = self.allow_devices.unwrap_or(policy.allow_devices);
        let acme = spec.acme.take().unwrap_or_default();
        spec.acme = Some(AcmeConfig {
            email: self.acme_email.clone().unwrap_or(acme.email),
            directory: self.acme_directory.clone().unwrap_or(acme.directory),
            directory_roots: self.acme_directory_ca.clone().unwrap_or(acme.directory_roots),
            ..acme
        });
    }
}

fn file_content(path: &str) -> Result<String, String> {
    if path.is_empty() {
        Ok(String::new())
    } else {
        text_file::read(path.as_ref()).map_err(|error| format!("{error:#}"))
    }
}
