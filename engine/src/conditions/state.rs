//! Decides from a series of readings when a condition begins and ends.
//!
//! Each change is a write to the managers' store, so a value that hovers around its threshold changes
//! nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::model::{NodeCondition, NodeConditions};
use proto::units::{duration, rounded_bytes};

const MAX_CLOCK_OFFSET_SECONDS: f64 = 30.0;
/// A condition ends when so many readings in a row have cleared its threshold by a quarter.
const READINGS_TO_END: u32 = 2;

#[derive(Clone, Copy, Debug)]
pub(super) enum Reading {
    Passed,
    Failed,
    /// A total of 0 means that there is no limit.
    Supply {
        free: u64,
        total: u64,
    },
    Offset {
        seconds: f64,
    },
}

#[derive(Default)]
pub(super) struct State(BTreeMap<NodeCondition, Series>);

#[derive(Default)]
struct Series {
    last: Option<Reading>,
    is_present: bool,
    /// The readings in a row that contradict `is_present`.
    contradictions: u32,
}

impl State {
    /// Returns the conditions after this reading.
    pub fn observe(&mut self, condition: NodeCondition, reading: Reading) -> NodeConditions {
        let series = self.0.entry(condition).or_default();
        let (margin, needed) =
            if series.is_present { (0.25, READINGS_TO_END) } else { (0.0, readings_to_begin(condition)) };
        let is_bad = match reading {
            Reading::Passed => false,
            Reading::Failed => true,
            Reading::Supply { free, total } => {
                (free as f64) < reserve(condition, total) as f64 * (1.0 + margin)
            }
            Reading::Offset { seconds } => seconds.abs() > MAX_CLOCK_OFFSET_SECONDS * (1.0 - margin),
        };

        series.last = Some(reading);
        series.contradictions = if is_bad == series.is_present { 0 } else { series.contradictions + 1 };
        if series.contradictions >= needed {
            series.is_present = is_bad;
            series.contradictions = 0;
        }
        self.conditions()
    }

    pub fn conditions(&self) -> NodeConditions {
        self.0.iter().filter(|(_, series)| series.is_present).map(|(condition, _)| *condition).collect()
    }

    pub fn reading(&self, condition: NodeCondition) -> Option<Reading> {
        self.0.get(&condition)?.last
    }

    pub fn warning(&self, condition: NodeCondition) -> String {
        let amount = |amount: u64| match condition {
            NodeCondition::DiskFull | NodeCondition::LowDiskSpace | NodeCondition::MemoryPressure => {
                rounded_bytes(amount as f32)
            }
            _ => amount.to_string(),
        };
        let measurement = match self.reading(condition) {
            Some(Reading::Supply { free, total }) => {
                format!(" ({} of {} are free)", amount(free), amount(total))
            }
            Some(Reading::Offset { seconds }) => {
                let direction = if seconds > 0.0 { "ahead" } else { "behind" };
                format!(" ({} {direction})", duration(Duration::from_secs(seconds.abs().round() as u64)))
            }
            Some(Reading::Passed | Reading::Failed) | None => String::new(),
        };
        format!("this node {}{measurement}: {}", condition.cause(), condition.remedy())
    }
}

/// The amount that must stay free. It has an upper limit, since a large machine works well with a small
/// share.
fn reserve(condition: NodeCondition, total: u64) -> u64 {
    match condition {
        NodeCondition::DiskFull => (total / 100).min(16 << 20),
        NodeCondition::LowDiskSpace => (total / 10).min(5 << 30),
        NodeCondition::LowInodes => (total / 20).min(100_000),
        NodeCondition::MemoryPressure => (total / 20).min(256 << 20),
        _ => total / 10,
    }
}

/// Memory has short peaks, a machine that has just booted is about to correct its clock, and the managers
/// are about to replace the tasks of a dead one.
const fn readings_to_begin(condition: NodeCondition) -> u32 {
    match condition {
        NodeCondition::MemoryPressure | NodeCondition::ClockSkew | NodeCondition::SilentBackends => 3,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use NodeCondition::*;

    use super::*;

    /// Shows `#` for each reading after which the condition is present.
    fn course(condition: NodeCondition, readings: impl IntoIterator<Item = Reading>) -> String {
        let mut state = State::default();
        readings
            .into_iter()
            .map(|it| if state.observe(condition, it).has(condition) { '#' } else { '.' })
            .collect()
    }

    #[test]
    fn a_supply_that_hovers_around_its_threshold_changes_nothing() {
        for (condition, total, free, expected) in [
            (LowDiskSpace, 1000, &[100, 99, 101, 124, 130, 99, 130, 130, 101][..], ".######.."),
            (LowDiskSpace, 500 << 30, &[6 << 30, 4 << 30], ".#"),
            (DiskFull, 500 << 30, &[17 << 20, 0], ".#"),
            (LowInodes, 1000, &[50, 49], ".#"),
            (LowInodes, 0, &[0], "."),
            (MemoryPressure, 1000, &[9, 9, 90, 9, 9, 9], ".....#"),
            (ConntrackFull, 8192, &[900, 800], ".#"),
        ] {
            let readings = free.iter().map(|&free| Reading::Supply { free, total });
            assert_eq!(course(condition, readings), expected, "{condition:?}");
        }
    }

    #[test]
    fn a_clock_is_wrong_in_both_directions() {
        for sign in [1.0, -1.0] {
            let offsets = [29.0, 31.0, 31.0, 31.0, 29.0, 1.0, 1.0];
            assert_eq!(
                course(ClockSkew, offsets.map(|it| Reading::Offset { seconds: it * sign })),
                "...###."
            );
        }
    }
}
