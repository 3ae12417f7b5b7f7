//! Estimates the memory that a manager needs for the tasks that services ask for.

use std::ops::{AddAssign, SubAssign};

use prost::Message as _;
use proto::model::{Mode, ServiceSpec};
use proto::wire;

/// The memory of a task without its spec: the object, its entries in the indexes, and its part of a snapshot.
const TASK_BYTES: u64 = 4 << 10;

/// The estimate for one task in each slot of a service, or the sum for several services. It is wide enough for any number of
/// replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskMemory {
    fixed_bytes: u128,
    bytes_per_node: u128,
}

impl TaskMemory {
    /// A service counts for at least one slot. A job keeps the tasks that have completed.
    pub fn of(spec: &ServiceSpec) -> Self {
        let slot = u128::from(Self::task_bytes(spec));
        match spec.mode {
            Mode::Replicated { replicas: slots } | Mode::ReplicatedJob { completions: slots, .. } => {
                let slots = spec.autoscale.as_ref().map_or(slots, |autoscale| autoscale.replicas.max);
                Self { fixed_bytes: slot * u128::from(slots.max(1)), bytes_per_node: 0 }
            }
            Mode::Global | Mode::GlobalJob => Self { fixed_bytes: 0, bytes_per_node: slot },
        }
    }

    /// A task has a copy of its spec and of the service's labels and ports, decoded and in the log.
    pub fn task_bytes(spec: &ServiceSpec) -> u64 {
        let task = wire::TaskSpec::from(&*spec.task).encoded_len();
        let labels: usize = spec.annotations.labels.iter().map(|(key, value)| key.len() + value.len()).sum();
        let ports: usize = spec.ports.iter().map(|port| wire::PortConfig::from(port).encoded_len()).sum();
        TASK_BYTES + 2 * (task + labels + ports) as u64
    }

    /// The memory in a swarm of this size.
    pub const fn bytes(self, nodes: usize) -> u128 {
        self.fixed_bytes + self.bytes_per_node * nodes as u128
    }
}

impl AddAssign for TaskMemory {
    fn add_assign(&mut self, other: Self) {
        self.fixed_bytes += other.fixed_bytes;
        self.bytes_per_node += other.bytes_per_node;
    }
}

impl SubAssign for TaskMemory {
    fn sub_assign(&mut self, other: Self) {
        self.fixed_bytes -= other.fixed_bytes;
        self.bytes_per_node -= other.bytes_per_node;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fixtures::service;

    #[test]
    fn a_task_counts_what_it_copies() {
        let mut spec = ServiceSpec::clone(&service("web", &[]).spec);
        let plain = TaskMemory::task_bytes(&spec);
        spec.annotations.labels.insert("k".into(), "v".repeat(999));
        assert_eq!(TaskMemory::task_bytes(&spec), plain + 2000);
        Arc::make_mut(&mut spec.task).container.env.push("v".repeat(1000));
        assert!(TaskMemory::task_bytes(&spec) >= plain + 4000);
    }
}
