//! Determines the limits of a container for memory, CPU and processes.

use oci_spec::runtime::{LinuxCpu, LinuxMemory, LinuxPids, LinuxResources};
use proto::model::{MIN_LIMIT_MEMORY_BYTES, MIN_LIMIT_NANO_CPUS};

use super::Node;
use super::block_io::block_io;
use crate::Error;
use crate::runtime::{Controller, Resources};

/// 100 ms, the default of the kernel and of Docker.
const CPU_PERIOD_US: u64 = 100_000;
const NANO: u64 = 1_000_000_000;
/// The CPU weight of a container without a setting, and the range of weights, in version 1 and in version 2 of cgroups.
const DEFAULT_SHARES: u64 = 1024;
const SHARES: std::ops::RangeInclusive<u64> = 2..=262_144;
const DEFAULT_WEIGHT: u64 = 100;
const MAX_WEIGHT: u64 = 10_000;
/// No limit, where the OCI runtime would otherwise keep the present one.
const UNLIMITED: i64 = -1;

pub(super) fn resources(given: &Resources, node: &Node) -> Result<LinuxResources, Error> {
    let mut given = given.clone();
    node.missing.iter().for_each(|controller| controller.lift(&mut given));
    // OCI runtimes differ in how they convert shares, and most get less than the default weight from the default shares.
    let weight = reserved_weight(&given, DEFAULT_WEIGHT).filter(|_| node.unified);
    let mut resources = LinuxResources::default();
    resources
        .set_memory(Some(memory(&given, node)?))
        .set_cpu(Some(cpu(&given, node)?))
        .set_unified(
            weight.map(|weight| [("cpu.weight".to_owned(), weight.min(MAX_WEIGHT).to_string())].into()),
        )
        .set_block_io(block_io(&given.block_io)?)
        .set_pids(positive(given.pids).map(pids));
    Ok(resources)
}

/// The limits for a running container. The OCI runtime keeps the limits that are left out, so those are lifted explicitly.
pub(crate) fn changed(given: &Resources, node: &Node) -> Result<LinuxResources, Error> {
    let mut resources = resources(given, node)?;
    let has = |controller| !node.missing.contains(&controller);
    if has(Controller::Pids) {
        resources.pids_mut().get_or_insert(pids(UNLIMITED));
    }
    if let Some(cpu) = resources.cpu_mut().as_mut().filter(|_| has(Controller::Cpu)) {
        cpu.set_quota(cpu.quota().or(Some(UNLIMITED)));
    }
    if let Some(memory) = resources.memory_mut().as_mut().filter(|_| has(Controller::Memory)) {
        memory.set_limit(memory.limit().or(Some(UNLIMITED)));
        memory.set_swap(memory.swap().or(node.swap_accounting.then_some(UNLIMITED)));
    }
    Ok(resources)
}

/// Zero means that there is no limit.
fn positive(value: Option<u64>) -> Option<i64> {
    value.filter(|value| *value > 0).map(|value| value.try_into().unwrap_or(i64::MAX))
}

fn pids(limit: i64) -> LinuxPids {
    let mut pids = LinuxPids::default();
    pids.set_limit(limit);
    pids
}

fn memory(given: &Resources, node: &Node) -> Result<LinuxMemory, Error> {
    let mut memory = LinuxMemory::default();
    if let Some(limit) = positive(given.memory_bytes) {
        if limit.unsigned_abs() < MIN_LIMIT_MEMORY_BYTES {
            return Err(Error::config(
                "memory limit",
                format!("{limit} bytes is too little; use 6 MiB or more"),
            ));
        }
        let with_swap = match given.memory_swap_bytes {
            None | Some(0) => limit.saturating_mul(2),
            Some(..0) => UNLIMITED,
            Some(bytes) if bytes >= limit => bytes,
            Some(_) => {
                return Err(Error::config(
                    "swap limit",
                    "it includes the memory, so it cannot be below the memory limit",
                ));
            }
        };
        memory.set_limit(Some(limit)).set_swap(node.swap_accounting.then_some(with_swap));
    }
    if let Some(value @ 101..) = given.swappiness {
        return Err(Error::config("swappiness", format!("{value} is too much; use 0 to 100")));
    }
    memory
        .set_reservation(positive(given.reserved_memory_bytes))
        .set_disable_oom_killer(given.oom_kill_disabled.then_some(true))
        // cgroup v2 has no such setting.
        .set_swappiness(given.swappiness.filter(|_| !node.unified).map(u64::from));
    Ok(memory)
}

fn cpu(given: &Resources, node: &Node) -> Result<LinuxCpu, Error> {
    let set = |set: &String| (!set.is_empty()).then(|| set.clone());
    let reserved = reserved_weight(given, DEFAULT_SHARES).filter(|_| !node.unified);
    let shares = given.cpu_shares.filter(|shares| *shares > 0).or(reserved);
    let mut cpu = LinuxCpu::default();
    cpu.set_period(given.cpu_period.filter(|period| *period > 0))
        .set_quota(positive(given.cpu_quota))
        .set_cpus(set(&given.cpuset_cpus))
        .set_mems(set(&given.cpuset_mems))
        .set_shares(shares.map(|shares| shares.clamp(*SHARES.start(), *SHARES.end())));
    if let Some(nano) = given.nano_cpus.filter(|nano| *nano > 0) {
        if nano < MIN_LIMIT_NANO_CPUS {
            let reason = format!("{:.3} is too little; use 0.01 or more", nano as f64 / 1e9);
            return Err(Error::config("CPU limit", reason));
        }
        // A container may be allowed more CPUs than there are here: then it gets all of them.
        let quota = nano.min(node.cpus * NANO) * CPU_PERIOD_US / NANO;
        cpu.set_period(Some(CPU_PERIOD_US)).set_quota(positive(Some(quota)));
    }
    Ok(cpu)
}

/// Each reserved CPU adds the default weight to it, so a container that reserves little still outweighs one that reserves nothing.
fn reserved_weight(given: &Resources, default: u64) -> Option<u64> {
    let nano = given.reserved_nano_cpus.filter(|nano| *nano > 0 && given.cpu_shares.unwrap_or(0) == 0)?;
    Some(default + nano.saturating_mul(default) / NANO)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn resources(given: &Resources, node: &Node) -> Result<Value, Error> {
        Ok(json!(super::resources(given, node)?))
    }

    fn changed(given: &Resources, node: &Node) -> Result<Value, Error> {
        Ok(json!(super::changed(given, node)?))
    }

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
