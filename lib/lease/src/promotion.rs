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

/// The standby's wait for the last renewal of either grantor to run out. It is also the holder's time to return.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    end: Instant,
}

impl Wait {
    /// Returns `None` until the standby is revoked and armed, which is final. So a holder that has run without a fence
    /// gets the whole wait after it has raised the fence again.
    pub fn start(timing: Timing, standby: Grantor, now: Instant) -> Option<Self> {
        (standby.is_revoked && standby.is_armed()).then(|| Self { end: now + timing.length_with_margin() })
    }

    pub fn end(self) -> Instant {
        self.end
    }
}
