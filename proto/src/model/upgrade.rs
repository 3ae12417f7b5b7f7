//! The swarm's last upgrade. See `docs/internals/upgrades.md`.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::{Meta, NodeId, UpgradeId};
use crate::upgrade::{Phase, Piece, Source, State, Step, StepState, Timing};

#[derive(Clone, Debug, PartialEq)]
pub struct Upgrade {
    pub id: UpgradeId,
    pub meta: Meta,
    pub version: String,
    /// The release's `SHA256SUMS`, which identifies it.
    pub index: String,
    /// Empty unless the managers have verified it.
    pub signature: String,
    pub timing: Timing,
    pub sources: Vec<Source>,
    pub steps: Vec<Step>,
    pub state: State,
    /// The reason why it has stopped.
    pub error: String,
}

impl Upgrade {
    /// Returns whether the leader still works on it.
    pub const fn is_active(&self) -> bool {
        matches!(self.state, State::Running | State::Cancelling)
    }

    pub fn steps_in(&self, state: StepState) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(move |step| step.state() == state)
    }

    /// At most one node switches at a time.
    pub fn switching(&self) -> Option<&Step> {
        self.steps_in(StepState::Switching).next()
    }

    pub fn set_step(&mut self, node_id: &str, state: StepState) {
        if let Some(step) = self.steps.iter_mut().find(|step| step.node_id == node_id) {
            step.set_state(state);
        }
    }
}

impl Step {
    pub fn node(&self) -> NodeId {
        self.node_id.as_str().into()
    }
}

impl Source {
    /// The package's file name.
    pub fn name(&self) -> &str {
        self.package.as_ref().map_or("", |package| &package.name)
    }
}

impl Timing {
    /// The allowed values of both settings.
    pub const SECONDS: RangeInclusive<u32> = 1..=3600;

    pub fn timeout(self) -> Duration {
        Duration::from_secs(self.timeout_seconds.into())
    }

    pub fn monitor(self) -> Duration {
        Duration::from_secs(self.monitor_seconds.into())
    }

    /// The longest silence of a switching node: both daemons' time, and some for the package manager.
    pub fn max_silence(self) -> Duration {
        2 * self.timeout() + Duration::from_mins(10)
    }
}

impl Piece {
    pub const MAX_BYTES: usize = 1 << 20;
    /// The largest encoded message that carries a piece.
    pub const MAX_MESSAGE_BYTES: usize = Self::MAX_BYTES + 1024;
}

impl Phase {
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Upgraded | Self::Refused | Self::RolledBack | Self::Stranded)
    }
}
