//! The settings of a service that scales itself, and their text form. See `docs/guides/autoscaling.md`.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use crate::units;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Autoscale {
    pub replicas: ReplicaRange,
    /// The one that needs the most replicas decides.
    pub targets: Vec<ScaleTarget>,
    /// The load must have been low for this long before replicas are removed.
    pub down_delay: Duration,
}

impl Autoscale {
    pub const DEFAULT_DOWN_DELAY: Duration = Duration::from_secs(5 * 60);
}

/// `2..20`, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaRange {
    pub min: u64,
    pub max: u64,
}

impl ReplicaRange {
    pub fn contains(self, replicas: u64) -> bool {
        (self.min..=self.max).contains(&replicas)
    }

    pub fn nearest(self, replicas: u64) -> u64 {
        replicas.min(self.max).max(self.min)
    }
}

impl FromStr for ReplicaRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |text: &str| text.trim().parse().ok();
        let range =
            text.split_once("..").and_then(|(min, max)| Some(Self { min: number(min)?, max: number(max)? }));
        range.ok_or_else(|| format!("{text:?} is not a range such as 2..20"))
    }
}

impl fmt::Display for ReplicaRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.min, self.max)
    }
}

/// The load that each task should have on average.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScaleTarget {
    pub metric: ScaleMetric,
    pub value: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScaleMetric {
    /// Percent of the reservation, or else of the limit, or else of one CPU.
    CpuPercent,
    /// Percent of the reservation, or else of the limit.
    MemoryPercent,
    MemoryBytes,
    /// Accepted TCP connections per second.
    Connections,
    /// The requests per second that routes forward.
    Requests,
}

impl ScaleMetric {
    pub const fn name(self) -> &'static str {
        match self {
            Self::CpuPercent => "cpu",
            Self::MemoryPercent | Self::MemoryBytes => "memory",
            Self::Connections => "connections",
            Self::Requests => "requests",
        }
    }
}

impl ScaleTarget {
    /// Reads `cpu=70%,connections=100`. The result does not depend on the order.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        let mut targets = text.split(',').map(str::parse).collect::<Result<Vec<Self>, _>>()?;
        targets.sort_unstable();
        Ok(targets)
    }

    pub fn format_list(targets: &[Self]) -> String {
        Vec::from_iter(targets.iter().map(Self::to_string)).join(",")
    }
}

impl FromStr for ScaleTarget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let compact = text.to_ascii_lowercase().replace(char::is_whitespace, "");
        let (name, value) = compact.split_once('=').unwrap_or_default();
        let target = |metric, value: Option<u64>| value.map(|value| Self { metric, value });
        let parsed = match (name, value.strip_suffix('%')) {
            ("cpu", Some(percent)) => target(ScaleMetric::CpuPercent, percent.parse().ok()),
            ("memory", Some(percent)) => target(ScaleMetric::MemoryPercent, percent.parse().ok()),
            // A bare number is more likely a percentage without its sign than a number of bytes.
            ("memory", None) if value.ends_with(char::is_alphabetic) => {
                target(ScaleMetric::MemoryBytes, units::parse_bytes(value).ok())
            }
            ("connections", None) => {
                target(ScaleMetric::Connections, value.trim_end_matches("/s").parse().ok())
            }
            ("requests", None) => target(ScaleMetric::Requests, value.trim_end_matches("/s").parse().ok()),
            _ => None,
        };
        parsed.ok_or_else(|| {
            format!("{text:?} is not a target such as cpu=70%, memory=80%, memory=512m, connections=100 or requests=100")
        })
    }
}

impl fmt::Display for ScaleTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, value) = (self.metric.name(), self.value);
        match self.metric {
            ScaleMetric::CpuPercent | ScaleMetric::MemoryPercent => write!(f, "{name}={value}%"),
            ScaleMetric::MemoryBytes if value.is_multiple_of(1 << 20) => {
                write!(f, "{name}={}MiB", value >> 20)
            }
            ScaleMetric::MemoryBytes => write!(f, "{name}={value}B"),
            ScaleMetric::Connections | ScaleMetric::Requests => write!(f, "{name}={value}/s"),
        }
    }
}

/// A change that the autoscaler has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scaling {
    pub at: SystemTime,
    pub from: u64,
    pub to: u64,
    pub reason: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_read_in_any_order_case_and_spacing() {
        let targets =
            ScaleTarget::parse_list("requests=5/s,Connections = 100, MEMORY=0.5G ,cpu=70 %").unwrap();
        assert_eq!(
            ScaleTarget::format_list(&targets),
            "cpu=70%,memory=512MiB,connections=100/s,requests=5/s"
        );
    }

    #[test]
    fn ambiguous_targets_are_refused() {
        for text in ["", "cpu", "cpu=70", "cpu=0.7", "cpu=-1%", "memory=80", "connections=5%", "disk=1%"] {
            assert!(ScaleTarget::parse_list(text).unwrap_err().contains("such as cpu=70%"), "{text}");
        }
    }
}
