//! Conditions: the ways in which a node's machine can be unwell, each with its cause and its remedy.
//!
//! A node decides about its own conditions, and reports only their names. The measurements stay on the node.

use std::fmt;

/// The engine label with the node's conditions. A node without conditions does not have it.
pub const CONDITIONS_LABEL: &str = "swarm.conditions";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeCondition {
    DiskStalled,
    DiskErrors,
    DiskFull,
    LowDiskSpace,
    LowInodes,
    MemoryPressure,
    ClockSkew,
    ConntrackFull,
    SilentBackends,
    AppArmorFailed,
}

impl NodeCondition {
    pub const ALL: [Self; 10] = [
        Self::DiskStalled,
        Self::DiskErrors,
        Self::DiskFull,
        Self::LowDiskSpace,
        Self::LowInodes,
        Self::MemoryPressure,
        Self::ClockSkew,
        Self::ConntrackFull,
        Self::SilentBackends,
        Self::AppArmorFailed,
    ];

    /// The name in reports and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::DiskStalled => "disk_stalled",
            Self::DiskErrors => "disk_errors",
            Self::DiskFull => "disk_full",
            Self::LowDiskSpace => "low_disk_space",
            Self::LowInodes => "low_inodes",
            Self::MemoryPressure => "memory_pressure",
            Self::ClockSkew => "clock_skew",
            Self::ConntrackFull => "conntrack_full",
            Self::SilentBackends => "silent_backends",
            Self::AppArmorFailed => "apparmor_failed",
        }
    }

    /// Completes "node NAME …".
    pub const fn cause(self) -> &'static str {
        match self {
            Self::DiskStalled => "has a disk that does not answer",
            Self::DiskErrors => "cannot write to its disk",
            Self::DiskFull => "has a full disk",
            Self::LowDiskSpace => "is low on disk space",
            Self::LowInodes => "is low on inodes",
            Self::MemoryPressure => "is low on memory",
            Self::ClockSkew => "has a clock that differs from the leader's",
            Self::ConntrackFull => "has a nearly full conntrack table",
            Self::SilentBackends => "gets no answer from ready tasks of other nodes",
            Self::AppArmorFailed => "starts containers without their AppArmor profile",
        }
    }

    pub const fn remedy(self) -> &'static str {
        match self {
            Self::DiskStalled => {
                "look for disk errors in the node's \"dmesg\", and for a backup that has left its file system frozen"
            }
            Self::DiskErrors => {
                "look for disk errors in the node's \"dmesg\", and check whether its file system is read-only"
            }
            Self::DiskFull | Self::LowDiskSpace => {
                "free space or enlarge the disk; \"swarmctl image prune\" on the node removes unused images"
            }
            Self::LowInodes => {
                "enlarge the file system, or find the folders with many files with \"du --inodes\" on the node"
            }
            Self::MemoryPressure => {
                "add memory, or find the largest services with \"swarmctl service stats\" and set --limit-memory"
            }
            Self::ClockSkew => {
                "check the time synchronisation of the node and the leader with \"timedatectl\""
            }
            Self::ConntrackFull => {
                "raise the sysctl net.netfilter.nf_conntrack_max on the node, or it drops new connections"
            }
            Self::SilentBackends => {
                "run \"swarmctl status\" on the node to see which, and \"swarmctl network trace\" to see why"
            }
            Self::AppArmorFailed => {
                "install the package apparmor or find the cause in swarmd's log, and then restart the node's tasks"
            }
        }
    }

    /// Returns whether the node can start no task at all. With another condition it is the scheduler's last
    /// choice.
    pub const fn blocks_tasks(self) -> bool {
        matches!(self, Self::DiskStalled | Self::DiskErrors)
    }

    const fn bit(self) -> u16 {
        1 << self as u16
    }
}

/// A set of conditions. It is displayed as in reports: names, separated by commas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeConditions(u16);

impl NodeConditions {
    /// Reads a report, and skips the names that a later version has added.
    pub fn parse(report: &str) -> Self {
        let is_named = |condition: &NodeCondition| report.split(',').any(|name| name == condition.name());
        NodeCondition::ALL.into_iter().filter(is_named).collect()
    }

    pub const fn has(self, condition: NodeCondition) -> bool {
        self.0 & condition.bit() != 0
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn iter(self) -> impl Iterator<Item = NodeCondition> {
        NodeCondition::ALL.into_iter().filter(move |condition| self.has(*condition))
    }

    /// The conditions for people, who need not be told that a full disk is also low on space.
    pub fn to_show(self) -> impl Iterator<Item = NodeCondition> {
        let implied = self.has(NodeCondition::DiskFull).then_some(NodeCondition::LowDiskSpace);
        self.iter().filter(move |condition| Some(*condition) != implied)
    }

    /// The first condition with which the node can start no task.
    pub fn blocking(self) -> Option<NodeCondition> {
        self.iter().find(|condition| condition.blocks_tasks())
    }
}

impl FromIterator<NodeCondition> for NodeConditions {
    fn from_iter<I: IntoIterator<Item = NodeCondition>>(conditions: I) -> Self {
        Self(conditions.into_iter().fold(0, |bits, condition| bits | condition.bit()))
    }
}

impl fmt::Display for NodeConditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.iter().map(NodeCondition::name)).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_report_is_read_back_and_unknown_names_are_skipped() {
        for set in (0..1 << NodeCondition::ALL.len()).map(NodeConditions) {
            assert_eq!(NodeConditions::parse(&set.to_string()), set);
            assert_eq!(NodeConditions::parse(&format!("on_fire,{set},,low_inodes2")), set);
        }
    }
}
