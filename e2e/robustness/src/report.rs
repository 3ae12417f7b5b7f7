//! The outcome of a history.

use std::fmt;
use std::panic::Location;

use serde::{Deserialize, Serialize};

use crate::history::Action;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Invariant {
    DataStays,
    SuccessIsTrue,
    AllIsWell,
    RemediesHelp,
    OneWriter,
    ReleaseIsWhole,
    /// The swarm has panicked or hung.
    KeepsRunning,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Violation {
    pub invariant: Invariant,
    /// The place of the check in this crate.
    pub check: String,
    /// `None` in the audit at the end.
    pub after: Option<Action>,
    pub detail: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The operator's commands with their output, and the events in between.
    pub transcript: Vec<String>,
    pub violation: Option<Violation>,
}

impl Invariant {
    /// Fails unless the invariant `holds`.
    #[track_caller]
    pub(crate) fn require(self, holds: bool, detail: impl FnOnce() -> String) -> Result<(), Violation> {
        if holds {
            return Ok(());
        }
        Err(Violation {
            invariant: self,
            check: Location::caller().to_string(),
            after: None,
            detail: detail(),
        })
    }

    const fn text(self) -> &'static str {
        match self {
            Self::DataStays => "data is gone only if a command said so, or its retention has ended",
            Self::SuccessIsTrue => "exit code 0 means that the user has what they asked for",
            Self::AllIsWell => "if all is well, every listed backup and standby can be restored",
            Self::RemediesHelp => "no remedy deletes the newest data, and the remedies end the problem",
            Self::OneWriter => "a volume never has two writers",
            Self::ReleaseIsWhole => {
                "a stack ends on a version that somebody deployed, and its status is true"
            }
            Self::KeepsRunning => "the swarm neither panics nor hangs",
        }
    }
}

impl Violation {
    /// Two violations of one kind probably have the same cause.
    pub fn kind(&self) -> String {
        let step = self.after.map_or("the audit".into(), |action| format!("{action:?}"));
        format!("{:?} in {step}, at {}", self.invariant, self.check)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.transcript.iter().try_for_each(|line| writeln!(formatter, "    {line}"))?;
        match &self.violation {
            Some(Violation { invariant, detail, .. }) => {
                writeln!(formatter, "Violated: {}.\n{detail}", invariant.text())
            }
            None => Ok(()),
        }
    }
}
