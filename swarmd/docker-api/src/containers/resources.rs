//! Reads and shows the limits and the restart policy of a container, most of which `docker update` can change.

use std::path::PathBuf;

use docker_json::answer::container as json;
use docker_json::read::{Error, Object};
use engine::container::{RestartPolicy, Spec};
use engine::runtime::{DeviceLimit, Resources};

/// The key in a container's description for the limits that a client has lifted. Docker shows them unlike those that
/// were never set.
const LIFTED: &str = "LiftedLimits";

/// Reads the limits that no update can change.
pub fn read_fixed(json: &Object<'_>, resources: &mut Resources) -> Result<(), Error> {
    resources.swappiness = match json.optional::<i64>("MemorySwappiness")? {
        None | Some(-1) => None,
        Some(percent @ 0..=100) => percent.try_into().ok(),
        Some(_) => {
            return Err(json.error("MemorySwappiness", "expected 0 to 100, or -1 for the machine's setting"));
        }
    };
    resources.oom_kill_disabled = json.get("OomKillDisable")?;
    let limits = |name, field| {
        json.each(name, |json| {
            Ok(DeviceLimit { path: json.get::<PathBuf>("Path")?, value: json.get(field)? })
        })
    };
    let io = &mut resources.block_io;
    io.device_weights = limits("BlkioWeightDevice", "Weight")?;
    io.read_bps = limits("BlkioDeviceReadBps", "Rate")?;
    io.write_bps = limits("BlkioDeviceWriteBps", "Rate")?;
    io.read_iops = limits("BlkioDeviceReadIOps", "Rate")?;
    io.write_iops = limits("BlkioDeviceWriteIOps", "Rate")?;
    Ok(())
}

/// A field that is empty or 0 changes nothing, except that a `PidsLimit` of 0 lifts the limit.
pub fn read(json: &Object<'_>, spec: &mut Spec) -> Result<(), Error> {
    if let shares @ ..0 = json.get::<i64>("CpuShares")? {
        return Err(
            json.error("CpuShares", format!("invalid CPU shares ({shares}): use a weight such as 1024"))
        );
    }
    if json.get::<i64>("CpuQuota")? == -1 {
        spec.description[LIFTED]["CpuQuota"] = true.into();
    }

    let resources = &mut spec.config.resources;
    let known_fault = fault(resources);
    let limits = [
        ("Memory", &mut resources.memory_bytes),
        ("MemoryReservation", &mut resources.reserved_memory_bytes),
        ("NanoCpus", &mut resources.nano_cpus),
        ("CpuShares", &mut resources.cpu_shares),
        ("CpuQuota", &mut resources.cpu_quota),
        ("CpuPeriod", &mut resources.cpu_period),
        ("BlkioWeight", &mut resources.block_io.weight),
    ];
    for (name, limit) in limits {
        match json.get::<i64>(name)? {
            0 => {}
            -1 => *limit = None,
            value => {
                *limit =
                    Some(value.try_into().map_err(|_| json.error(name, "expected a limit, or -1 for none"))?);
            }
        }
    }
    if let Some(bytes) = json.optional::<i64>("MemorySwap")?.filter(|bytes| *bytes != 0) {
        resources.memory_swap_bytes = Some(bytes);
    }
    if let Some(limit) = json.optional::<i64>("PidsLimit")? {
        resources.pids = u64::try_from(limit).ok().filter(|limit| *limit > 0);
    }
    for (name, set) in
        [("CpusetCpus", &mut resources.cpuset_cpus), ("CpusetMems", &mut resources.cpuset_mems)]
    {
        if let Some(given) = json.optional::<String>(name)?.filter(|given| !given.is_empty()) {
            *set = given;
        }
    }
    // Earlier versions have accepted some faults, which must not prevent other changes.
    if let Some((name, reason)) = fault(resources).filter(|fault| Some(*fault) != known_fault) {
        return Err(json.error(name, reason));
    }
    spec.restart = restart_policy(&json.object("RestartPolicy")?)?.unwrap_or(spec.restart);
    Ok(())
}

/// Like [`read`], for a container that exists.
pub fn update(json: &Object<'_>, spec: &mut Spec) -> Result<(), Error> {
    if json.optional::<i64>("PidsLimit")?.is_some_and(|limit| limit <= 0) {
        spec.description[LIFTED]["PidsLimit"] = true.into();
    }
    read(json, spec)
}

/// Finds a limit that would have no effect or that the kernel would refuse, and returns its field and the reason.
fn fault(resources: &Resources) -> Option<(&'static str, &'static str)> {
    let Resources {
        memory_bytes,
        reserved_memory_bytes,
        memory_swap_bytes,
        nano_cpus,
        cpu_quota,
        cpu_period,
        ..
    } = *resources;
    let io = &resources.block_io;
    let is_no_weight = |weight: u64| !(10..=1000).contains(&weight);
    if memory_bytes.is_none() && memory_swap_bytes > Some(0) {
        Some(("MemorySwap", "it limits memory and swap together, so it needs Memory"))
    } else if memory_bytes.is_some() && reserved_memory_bytes > memory_bytes {
        Some(("MemoryReservation", "it cannot be above Memory"))
    } else if nano_cpus.is_some() && cpu_quota.or(cpu_period).is_some() {
        Some(("NanoCpus", "it excludes CpuQuota and CpuPeriod"))
    } else if cpu_period.is_some_and(|period| !(1000..=1_000_000).contains(&period)) {
        Some(("CpuPeriod", "expected 1000 to 1000000 microseconds"))
    } else if cpu_quota.is_some_and(|quota| quota < 1000) {
        Some(("CpuQuota", "expected 1000 microseconds or more"))
    } else if io.weight.is_some_and(is_no_weight) {
        Some(("BlkioWeight", "expected 10 to 1000"))
    } else if io.device_weights.iter().any(|limit| limit.value != 0 && is_no_weight(limit.value)) {
        Some(("BlkioWeightDevice", "expected a weight from 10 to 1000"))
    } else {
        None
    }
}

fn restart_policy(json: &Object<'_>) -> Result<Option<RestartPolicy>, Error> {
    let (name, max_restarts) = (json.get::<String>("Name")?, json.get("MaximumRetryCount")?);
    let policy = match name.to_ascii_lowercase().as_str() {
        "on-failure" => return Ok(Some(RestartPolicy::OnFailure { max_restarts })),
        "" => None,
        "no" => Some(RestartPolicy::No),
        "always" => Some(RestartPolicy::Always),
        "unless-stopped" => Some(RestartPolicy::UnlessStopped),
        _ => {
            return Err(json.error(
                "Name",
                format!(
                    "invalid restart policy: {name:?} is not one of no, always, unless-stopped, on-failure"
                ),
            ));
        }
    };
    if max_restarts > 0 {
        Err(json.error("MaximumRetryCount", "only on-failure has a limit"))
    } else {
        Ok(policy)
    }
}

pub fn describe(spec: &Spec) -> json::Resources {
    let (name, max_restarts) = match spec.restart {
        RestartPolicy::No => ("no", 0),
        RestartPolicy::Always => ("always", 0),
        RestartPolicy::UnlessStopped => ("unless-stopped", 0),
        RestartPolicy::OnFailure { max_restarts } => ("on-failure", max_restarts),
    };
    let resources = &spec.config.resources;
    let io = &resources.block_io;
    let is_lifted = |name: &str| spec.description[LIFTED][name] == true;
    let default_swap = resources.memory_bytes.map(|bytes| bytes.cast_signed().saturating_mul(2));
    let without_quota = if is_lifted("CpuQuota") { -1 } else { 0 };
    let path = |limit: &DeviceLimit| limit.path.to_string_lossy().into_owned();
    let weight = |limit| json::DeviceWeight { path: path(limit), weight: limit.value };
    let rates = |limits: &[DeviceLimit]| {
        limits.iter().map(|limit| json::DeviceRate { path: path(limit), rate: limit.value }).collect()
    };
    json::Resources {
        memory: resources.memory_bytes.unwrap_or_default(),
        memory_reservation: resources.reserved_memory_bytes.unwrap_or_default(),
        memory_swap: resources.memory_swap_bytes.or(default_swap).unwrap_or_default(),
        memory_swappiness: resources.swappiness,
        oom_kill_disable: resources.oom_kill_disabled,
        nano_cpus: resources.nano_cpus.unwrap_or_default(),
        cpu_shares: resources.cpu_shares.unwrap_or_default(),
        cpu_quota: resources.cpu_quota.map_or(without_quota, u64::cast_signed),
        cpu_period: resources.cpu_period.unwrap_or_default(),
        cpuset_cpus: resources.cpuset_cpus.clone(),
        cpuset_mems: resources.cpuset_mems.clone(),
        pids_limit: resources.pids.or(is_lifted("PidsLimit").then_some(0)),
        blkio_weight: io.weight.unwrap_or_default(),
        blkio_weight_device: io.device_weights.iter().map(weight).collect(),
        blkio_device_read_bps: rates(&io.read_bps),
        blkio_device_write_bps: rates(&io.write_bps),
        blkio_device_read_iops: rates(&io.read_iops),
        blkio_device_write_iops: rates(&io.write_iops),
        restart_policy: json::RestartPolicy { name: name.into(), maximum_retry_count: max_restarts },
    }
}
