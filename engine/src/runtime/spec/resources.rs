//! Determines the limits of a container for memory, CPU and processes.

use proto::model::{MIN_LIMIT_MEMORY_BYTES, MIN_LIMIT_NANO_CPUS};
use serde_json::{Map, Value, json};

use super::Node;
use crate::runtime::{Error, Resources};

/// 100 ms, the default of the kernel and of Docker.
const CPU_PERIOD_US: u64 = 100_000;
const NANO: u64 = 1_000_000_000;
/// The CPU weight that stands for one CPU.
const SHARES_PER_CPU: u64 = 1024;
const SHARES: std::ops::RangeInclusive<u64> = 2..=262_144;

pub(super) fn resources(given: &Resources, node: &Node) -> Result<Value, Error> {
    let mut resources = Map::new();
    resources.insert("memory".into(), memory(given, node)?);
    resources.insert("cpu".into(), cpu(given, node)?);
    if let Some(limit) = given.pids.filter(|limit| *limit > 0) {
        resources.insert("pids".into(), json!({"limit": limit}));
    }
    Ok(resources.into())
}

/// The limits for a container that runs. The OCI runtime keeps those that are left out, so some are lifted by name.
pub(crate) fn changed(given: &Resources, node: &Node) -> Result<Value, Error> {
    let mut resources = resources(given, node)?;
    let swap = node.swap_accounting.then_some(("memory", "swap"));
    for (controller, name) in
        [("pids", "limit"), ("cpu", "quota"), ("memory", "limit")].into_iter().chain(swap)
    {
        if resources[controller][name].is_null() {
            resources[controller][name] = json!(-1);
        }
    }
    Ok(resources)
}

fn memory(given: &Resources, node: &Node) -> Result<Value, Error> {
    let mut memory = Map::new();
    if let Some(limit) = given.memory_bytes.filter(|bytes| *bytes > 0) {
        if limit < MIN_LIMIT_MEMORY_BYTES {
            return Err(Error::config(
                "memory limit",
                format!("{limit} bytes is too little; use 6 MiB or more"),
            ));
        }
        memory.insert("limit".into(), limit.into());
        let with_swap: Value = match given.memory_swap_bytes {
            None | Some(0) => limit.saturating_mul(2).into(),
            Some(..0) => (-1).into(),
            Some(bytes) if bytes.unsigned_abs() >= limit => bytes.into(),
            Some(_) => {
                return Err(Error::config(
                    "swap limit",
                    "it includes the memory, so it cannot be below the memory limit",
                ));
            }
        };
        if node.swap_accounting {
            memory.insert("swap".into(), with_swap);
        }
    }
    if let Some(bytes) = given.reserved_memory_bytes.filter(|bytes| *bytes > 0) {
        memory.insert("reservation".into(), bytes.into());
    }
    match given.swappiness {
        Some(value @ 101..) => {
            return Err(Error::config("swappiness", format!("{value} is too much; use 0 to 100")));
        }
        // Version 2 of control groups has no such setting.
        Some(value) if !node.unified => drop(memory.insert("swappiness".into(), value.into())),
        _ => {}
    }
    Ok(memory.into())
}

fn cpu(given: &Resources, node: &Node) -> Result<Value, Error> {
    let mut cpu = Map::new();
    for (name, microseconds) in [("period", given.cpu_period), ("quota", given.cpu_quota)] {
        cpu.extend(microseconds.filter(|time| *time > 0).map(|time| (name.into(), time.into())));
    }
    if !given.cpuset_cpus.is_empty() {
        cpu.insert("cpus".into(), given.cpuset_cpus.clone().into());
    }
    if let Some(nano) = given.nano_cpus.filter(|nano| *nano > 0) {
        if nano < MIN_LIMIT_NANO_CPUS {
            let reason = format!("{:.3} is too little; use 0.01 or more", nano as f64 / 1e9);
            return Err(Error::config("CPU limit", reason));
        }
        // A container may be allowed more CPUs than there are here: then it gets all of them.
        let quota = nano.min(node.cpus * NANO) * CPU_PERIOD_US / NANO;
        cpu.insert("period".into(), CPU_PERIOD_US.into());
        cpu.insert("quota".into(), quota.into());
    }
    let reserved = given.reserved_nano_cpus.filter(|nano| *nano > 0);
    let reserved = reserved.map(|nano| nano.saturating_mul(SHARES_PER_CPU) / NANO);
    if let Some(shares) = given.cpu_shares.filter(|shares| *shares > 0).or(reserved) {
        cpu.insert("shares".into(), shares.clamp(*SHARES.start(), *SHARES.end()).into());
    }
    Ok(cpu.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: Node = Node { cpus: 2, swap_accounting: true, unified: false, open_files: 1 };

    #[test]
    fn limits_are_converted_to_the_units_of_the_kernel() {
        let given = Resources {
            nano_cpus: Some(500_000_000),
            memory_bytes: Some(64 << 20),
            pids: Some(100),
            reserved_nano_cpus: Some(250_000_000),
            reserved_memory_bytes: Some(32 << 20),
            ..Resources::default()
        };
        let spec = resources(&given, &NODE).unwrap();
        assert_eq!(spec["cpu"], json!({"period": 100_000, "quota": 50_000, "shares": 256}));
        assert_eq!(spec["memory"], json!({"limit": 64 << 20, "swap": 128 << 20, "reservation": 32 << 20}));
        assert_eq!(spec["pids"], json!({"limit": 100}));
    }

    #[test]
    fn swappiness_is_set_where_the_kernel_has_it() {
        let given = Resources { swappiness: Some(0), ..Resources::default() };
        assert_eq!(resources(&given, &NODE).unwrap()["memory"], json!({"swappiness": 0}));
        assert_eq!(resources(&given, &Node { unified: true, ..NODE }).unwrap()["memory"], json!({}));
    }

    #[test]
    fn a_running_container_loses_the_limits_that_were_removed() {
        let lifted =
            json!({"cpu": {"quota": -1}, "memory": {"limit": -1, "swap": -1}, "pids": {"limit": -1}});
        assert_eq!(changed(&Resources::default(), &NODE).unwrap(), lifted);
    }

    #[test]
    fn a_limit_above_the_cpus_of_the_machine_allows_all_of_them() {
        let given = Resources { nano_cpus: Some(64 * NANO), ..Resources::default() };
        assert_eq!(resources(&given, &NODE).unwrap()["cpu"], json!({"period": 100_000, "quota": 200_000}));
    }

    #[test]
    fn limits_that_are_too_small_are_refused() {
        for given in [
            Resources { nano_cpus: Some(1), ..Resources::default() },
            Resources { memory_bytes: Some(4096), ..Resources::default() },
        ] {
            assert!(resources(&given, &NODE).is_err(), "{given:?}");
        }
    }
}
