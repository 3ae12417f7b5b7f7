//! Checks the settings of a swarm.

use std::ops::RangeInclusive;
use std::time::Duration;

use proto::convert::Within;
use proto::model::{ClusterSpec, RaftConfig};
use proto::{log_driver, units, wire};

use super::{labels, limits, object_name};
use crate::error::Error;

/// Docker's name of the one cluster that there is.
pub const DEFAULT_CLUSTER_NAME: &str = "default";

/// Docker's limit.
const MIN_CERTIFICATE_LIFETIME: Duration = Duration::from_secs(3600);
/// The lifetime of a new root certificate, which must outlast every certificate that it signs.
const MAX_CERTIFICATE_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
const MIN_HEARTBEAT_PERIOD: Duration = Duration::from_millis(100);
const MAX_HEARTBEAT_PERIOD: Duration = Duration::from_secs(3600);
const MAX_TASK_HISTORY: u64 = 10_000;
/// Each entry of the log takes some memory, and a manager that starts reads them all.
const MAX_LOG_ENTRIES: u64 = 1_000_000;
/// The log goes back to the oldest of these snapshots.
const MAX_OLD_SNAPSHOTS: u64 = 100;

pub fn check(spec: Option<wire::ClusterSpec>) -> Result<ClusterSpec, Error> {
    check_change(spec, None)
}

/// `current` is the spec that an update replaces. Its log driver may stay: earlier versions accepted any.
pub fn check_change(
    spec: Option<wire::ClusterSpec>,
    current: Option<&ClusterSpec>,
) -> Result<ClusterSpec, Error> {
    let spec = spec.ok_or_else(|| proto::convert::Error::missing("spec"))?;
    limits::spec_size("spec", &spec)?;
    let mut spec = ClusterSpec::try_from(spec).within("spec")?;
    if spec.annotations.name.is_empty() {
        spec.annotations.name = DEFAULT_CLUSTER_NAME.into();
    }
    object_name("spec.annotations.name", &spec.annotations.name)?;
    labels("spec.annotations", &spec.annotations)?;
    let history = spec.orchestration.task_history_retention_limit;
    if history > MAX_TASK_HISTORY {
        let field = "spec.orchestration.task_history_retention_limit";
        return Err(Error::invalid(field, history, format!("at most {MAX_TASK_HISTORY} are allowed")));
    }
    let heartbeat = MIN_HEARTBEAT_PERIOD..=MAX_HEARTBEAT_PERIOD;
    check_duration("spec.dispatcher.heartbeat_period", spec.dispatcher.heartbeat_period, heartbeat)?;
    let lifetime = MIN_CERTIFICATE_LIFETIME..=MAX_CERTIFICATE_LIFETIME;
    check_duration("spec.ca_config.node_cert_expiry", spec.ca.node_cert_expiry, lifetime)?;
    check_raft("spec.raft", spec.raft)?;
    super::routes::check_acme(&spec.acme)?;
    super::routes::check_proxy(&spec.proxy, current.is_none())?;
    let kept = current.and_then(|current| current.default_log_driver.as_ref());
    let driver = spec.default_log_driver.as_ref().filter(|driver| Some(*driver) != kept);
    match driver.and_then(log_driver::refused_settings) {
        Some(error) => Err(error.within("spec.task_defaults.log_driver").into()),
        None => Ok(spec),
    }
}

fn check_raft(field: &str, config: RaftConfig) -> Result<(), Error> {
    for (name, value, (min, max)) in [
        ("snapshot_interval", config.snapshot_interval, (1, MAX_LOG_ENTRIES)),
        ("keep_old_snapshots", config.keep_old_snapshots, (0, MAX_OLD_SNAPSHOTS)),
        ("log_entries_for_slow_followers", config.log_entries_for_slow_followers, (0, MAX_LOG_ENTRIES)),
        ("heartbeat_tick", config.heartbeat_tick.into(), (1, u32::MAX.into())),
    ] {
        if !(min..=max).contains(&value) {
            let remedy = format!("{min} to {max} are allowed");
            return Err(Error::invalid(format!("{field}.{name}"), value, remedy));
        }
    }
    if config.election_tick <= config.heartbeat_tick {
        let remedy = format!("more than heartbeat_tick, which is {}, is needed", config.heartbeat_tick);
        return Err(Error::invalid(format!("{field}.election_tick"), config.election_tick, remedy));
    }
    Ok(())
}

fn check_duration(field: &str, value: Duration, allowed: RangeInclusive<Duration>) -> Result<(), Error> {
    if allowed.contains(&value) {
        return Ok(());
    }
    let remedy =
        format!("{} to {} are allowed", units::duration(*allowed.start()), units::duration(*allowed.end()));
    Err(Error::invalid(field, units::duration(value), remedy))
}
