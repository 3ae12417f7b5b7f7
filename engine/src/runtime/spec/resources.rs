//! Determines the limits of a container for memory, CPU and processes.

use proto::model::{MIN_LIMIT_MEMORY_BYTES, MIN_LIMIT_NANO_CPUS};
use serde_json::{Map, Value, json};

use super::Node;
use super::block_io::block_io;
use crate::runtime::{Controller, Error, Resources};

/// 100 ms, the default of the kernel and of Docker.
const CPU_PERIOD_US: u64 = 100_000;
const NANO: u64 = 1_000_000_000;
/// The CPU weight of a container without a setting, and the range of weights, in version 1 and in version 2 of cgroups.
const DEFAULT_SHARES: u64 = 1024;
const SHARES: std::ops::RangeInclusive<u64> = 2..=262_144;
const DEFAULT_WEIGHT: u64 = 100;
const MAX_WEIGHT: u64 = 10_000;

pub(super) fn resources(given: &Resources, node: &Node) -> Result<Value, Error> {
    let mut given = given.clone();
    node.missing.iter().for_each(|controller| controller.lift(&mut given));
    let mut resources = Map::new();
    resources.insert("memory".into(), memory(&given, node)?);
    resources.insert("cpu".into(), cpu(&given, node)?);
    // OCI runtimes differ in how they convert shares, and most get less than the default weight from the default shares.
    if let Some(weight) = reserved_weight(&given, DEFAULT_WEIGHT).filter(|_| node.unified) {
        resources.insert("unified".into(), json!({"cpu.weight": weight.min(MAX_WEIGHT).to_string()}));
    }
    resources.extend(block_io(&given.block_io)?.map(|settings| ("blockIO".into(), settings)));
    if let Some(limit) = given.pids.filter(|limit| *limit > 0) {
        resources.insert("pids".into(), json!({"limit": limit}));
    }
    Ok(resources.into())
}

/// The limits for a container that runs. The OCI runtime keeps those that are left out, so some are lifted by name.
pub(crate) fn changed(given: &Resources, node: &Node) -> Result<Value, Error> {
    let mut resources = resources(given, node)?;
    let swap = node.swap_accounting.then_some((Controller::Memory, "swap"));
    let limits = [(Controller::Pids, "limit"), (Controller::Cpu, "quota"), (Controller::Memory, "limit")];
    for (controller, name) in limits.into_iter().chain(swap) {
        if !node.missing.contains(&controller) && resources[controller.name()][name].is_null() {
            resources[controller.name()][name] = json!(-1);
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
    if given.oom_kill_disabled {
        memory.insert("disableOOMKiller".into(), true.into());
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
    for (name, set) in [("cpus", &given.cpuset_cpus), ("mems", &given.cpuset_mems)] {
        cpu.extend((!set.is_empty()).then(|| (name.into(), set.as_str().into())));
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
    let reserved = reserved_weight(given, DEFAULT_SHARES).filter(|_| !node.unified);
    if let Some(shares) = given.cpu_shares.filter(|shares| *shares > 0).or(reserved) {
        cpu.insert("shares".into(), shares.clamp(*SHARES.start(), *SHARES.end()).into());
    }
    Ok(cpu.into())
}

/// Each reserved CPU adds the default weight to it, so a container that reserves little still outweighs one that reserves nothing.
fn reserved_weight(given: &Resources, default: u64) -> Option<u64> {
    let nano = given.reserved_nano_cpus.filter(|nano| *nano > 0 && given.cpu_shares.unwrap_or(0) == 0)?;
    Some(default + nano.saturating_mul(default) / NANO)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: Node =
        Node { cpus: 2, swap_accounting: true, unified: false, missing: Vec::new(), open_files: 1 };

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
        assert_eq!(spec["cpu"], json!({"period": 100_000, "quota": 50_000, "shares": 1280}));
        assert_eq!(spec["memory"], json!({"limit": 64 << 20, "swap": 128 << 20, "reservation": 32 << 20}));
        assert_eq!(spec["pids"], json!({"limit": 100}));
    }

    #[test]
    fn a_reservation_raises_the_weight_with_cgroup_v2() {
        for (nano, weight) in [(1, "100"), (250_000_000, "125"), (2 * NANO, "300"), (u64::MAX, "10000")] {
            let given = Resources { reserved_nano_cpus: Some(nano), ..Resources::default() };
            let spec = resources(&given, &Node { unified: true, ..NODE }).unwrap();
            assert_eq!((&spec["cpu"], &spec["unified"]), (&json!({}), &json!({"cpu.weight": weight})));
        }
    }

    #[test]
    fn limits_of_a_missing_controller_are_left_out() {
        let (memory_bytes, reserved_memory_bytes) = (Some(64 << 20), Some(32 << 20));
        let given = Resources { memory_bytes, reserved_memory_bytes, pids: Some(9), ..Resources::default() };
        let node = Node { missing: vec![Controller::Memory, Controller::Cpu], ..NODE };
        for spec in [resources(&given, &node), changed(&given, &node)] {
            assert_eq!(spec.unwrap(), json!({"memory": {}, "cpu": {}, "pids": {"limit": 9}}));
        }
        assert_eq!(given.warnings(&node.missing), [Controller::Memory.warning()]);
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
