//! Decides when a standby may take the holder's place.

use std::time::Instant;

use crate::grantor::Grantor;
use crate::timing::Timing;

/// The holder's node as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Present,
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Revoke,
    /// The holder has returned in time, and gets a new lease.
    Replace,
    Promote,
}

/// The leader's next step. `has_expired` is the standby's report that its [`Wait`] is over.
pub fn plan(managers: Grantor, has_expired: bool, holder: Presence) -> Option<Step> {
    match holder {
        Presence::Present => managers.is_revoked.then_some(Step::Replace),
        Presence::Lost if !managers.is_armed() => None,
        Presence::Lost if !managers.is_revoked => Some(Step::Revoke),
        Presence::Lost => has_expired.then_some(Step::Promote),
    }
}

/// The standby's wait for the last renewal of either grantor to run out.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    end: Instant,
}

impl Wait {
    /// Both grantors must have revoked the lease before `now`.
    pub fn start(timing: Timing, now: Instant) -> Self {
        Self { end: now + timing.length_with_margin() }
    }

    pub fn end(self) -> Instant {
        self.end
    }

    /// A standby that has waived the fence waits until the holder has raised it again.
    pub fn is_over(self, standby: Grantor, now: Instant) -> bool {
        standby.is_armed() && now >= self.end
    }
}
