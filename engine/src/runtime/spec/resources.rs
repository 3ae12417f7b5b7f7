//! Determines the limits of a container for memory, CPU and processes, and the devices that it may use.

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
    resources.insert("devices".into(), devices());
    resources.insert("memory".into(), memory(given, node)?);
    resources.insert("cpu".into(), cpu(given, node)?);
    if let Some(limit) = given.pids.filter(|limit| *limit > 0) {
        resources.insert("pids".into(), json!({"limit": limit}));
    }
    Ok(resources.into())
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
        // The container may use as much swap as memory, if the kernel accounts swap.
        if node.swap_accounting {
            memory.insert("swap".into(), limit.saturating_mul(2).into());
        }
    }
    if let Some(bytes) = given.reserved_memory_bytes.filter(|bytes| *bytes > 0) {
        memory.insert("reservation".into(), bytes.into());
    }
    Ok(memory.into())
}

fn cpu(given: &Resources, node: &Node) -> Result<Value, Error> {
    let mut cpu = Map::new();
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
    if let Some(nano) = given.reserved_nano_cpus.filter(|nano| *nano > 0) {
        let shares = nano.saturating_mul(SHARES_PER_CPU) / NANO;
        cpu.insert("shares".into(), shares.clamp(*SHARES.start(), *SHARES.end()).into());
    }
    Ok(cpu.into())
}

/// Allows only the devices in the container's `/dev`. The OCI runtime adds those for terminals.
fn devices() -> Value {
    let allowed = [(1, 3), (1, 5), (1, 7), (1, 8), (1, 9), (5, 0), (5, 1), (5, 2)];
    let mut rules = vec![json!({"allow": false, "access": "rwm"})];
    // A container may create device nodes, but it cannot open them.
    rules.extend(["c", "b"].map(|kind| json!({"allow": true, "type": kind, "access": "m"})));
    rules.extend(allowed.map(
        |(major, minor)| json!({"allow": true, "type": "c", "major": major, "minor": minor, "access": "rwm"}),
    ));
    rules.push(json!({"allow": true, "type": "c", "major": 136, "access": "rwm"}));
    rules.into()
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
        };
        let spec = resources(&given, &NODE).unwrap();
        assert_eq!(spec["cpu"], json!({"period": 100_000, "quota": 50_000, "shares": 256}));
        assert_eq!(spec["memory"], json!({"limit": 64 << 20, "swap": 128 << 20, "reservation": 32 << 20}));
        assert_eq!(spec["pids"], json!({"limit": 100}));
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
