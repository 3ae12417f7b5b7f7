//! The parts that all simulated parties have: a clock, a daemon, a disk, and messages.

use std::time::{Duration, Instant};

use lease::{Answer, Request, Timing};

pub const LEASE: Duration = Duration::from_secs(20);
pub const TIMING: Timing = Timing { length: LEASE };

/// Each lease of a run has the next number.
pub type Epoch = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    Writer,
    Standby,
    Managers,
}

#[derive(Clone, Copy, Debug)]
pub enum Message {
    Request { epoch: Epoch, round: u64, request: Request },
    Answer { round: u64, answer: Answer },
    Heartbeat,
    Lease { epoch: Epoch, is_revoked: bool },
    Expired(Epoch),
}

pub type Outbox = Vec<(Party, Message)>;

/// A rule that a run can leave out, to show that the checks notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    CountFromRequest,
    AbsoluteDeadline,
    FenceBeforeArming,
    QuoteWaivers,
    ConfirmQuorum,
    RefuseOldEpochs,
    DurableRevocation,
    StandbyMustBeArmed,
    WaitAfterArming,
    NoArmingOnReturn,
    Margin,
    StartOnlyWithLease,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Daemon {
    Running,
    Frozen,
    Stopping,
    Dead,
}

#[derive(Debug)]
pub struct Machine {
    pub now: Instant,
    pub clock_rate: f64,
    pub daemon: Daemon,
    /// A grantor cannot write to its disk, and the writer cannot change its fence.
    pub is_failing: bool,
    pub omitted: Option<Rule>,
}

impl Machine {
    pub fn omits(&self, rule: Rule) -> bool {
        self.omitted == Some(rule)
    }

    pub fn runs(&self) -> bool {
        matches!(self.daemon, Daemon::Running | Daemon::Stopping)
    }
}
