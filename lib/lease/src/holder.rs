//! Decides what the node with the live data asks its grantors, and how long its fence stays open.
//!
//! The caller runs one round at a time: [`Holder::ask`], [`Holder::conclude`] with the answers to exactly those
//! requests, and [`Holder::confirm`] once the kernel has the fence. Nothing here must survive a restart.

use std::time::Instant;

use crate::grantor::{Answer, Arming, Cause, Grantor, Request, Verdict};
use crate::timing::Timing;

/// One value for each grantor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Both<T> {
    pub managers: T,
    pub standby: T,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fence {
    Lifted,
    OpenUntil(Instant),
}

impl Fence {
    pub fn is_open(self, now: Instant) -> bool {
        match self {
            Self::Lifted => true,
            Self::OpenUntil(deadline) => now < deadline,
        }
    }
}

#[derive(Debug)]
pub struct Holder {
    timing: Timing,
    state: State,
    contacts: Both<Contact>,
    asked_at: Instant,
    deadline: Instant,
    /// The round since which the kernel may lack the fence.
    unconfirmed_since: Option<Instant>,
    /// The last round that the standby has answered.
    standby_heard_at: Instant,
    /// The holder was out of touch with the standby, and has not found the lease intact since.
    was_away: bool,
    is_stopping: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The kernel has whatever an earlier process has left.
    Starting,
    Fenced,
    Lifted,
    /// The fence stays up for good, whatever the other grantor says.
    Revoked,
}

#[derive(Clone, Copy, Debug, Default)]
enum Contact {
    #[default]
    NotAsked,
    Answered(Grantor),
    SilentSince(Instant),
}

impl Holder {
    pub fn new(timing: Timing, now: Instant) -> Self {
        Self {
            timing,
            state: State::Starting,
            contacts: Both::default(),
            asked_at: now,
            deadline: now,
            unconfirmed_since: None,
            standby_heard_at: now,
            was_away: true,
            is_stopping: false,
        }
    }

    /// Makes the next round ask for a waiver, because the tasks must outlive the daemon.
    pub fn stop(&mut self) {
        self.is_stopping = true;
    }

    /// Starts a round. The requests must not be sent before `now`.
    pub fn ask(&mut self, now: Instant) -> Both<Request> {
        self.asked_at = now;
        self.was_away |= now > self.standby_heard_at + self.timing.length;

        let standby = self.request(self.contacts.standby);
        let is_standby_armed = matches!(self.contacts.standby, Contact::Answered(it) if it.is_armed());
        let managers = match self.request(self.contacts.managers) {
            // Users see the managers' record, so it is armed last.
            Request::Arm { .. } if !is_standby_armed => Request::Renew,
            request => request,
        };
        Both { managers, standby }
    }

    fn request(&self, contact: Contact) -> Request {
        if self.is_stopping && self.state != State::Revoked {
            return Request::Disarm(Cause::DaemonStopped);
        }
        // A grantor whose disk is full or stalls can still renew.
        let Contact::Answered(grantor) = contact else { return Request::Renew };

        match (self.state, self.cause_to_disarm()) {
            // Its own return must not start the failover that its absence has blocked.
            (State::Revoked, _) if self.was_away => Request::Renew,
            (State::Fenced, None) | (State::Revoked, _) => {
                let may_arm = self.unconfirmed_since.is_none() && !grantor.is_armed();
                if may_arm { Request::Arm { waivers: grantor.waivers } } else { Request::Renew }
            }
            (State::Lifted, Some(cause)) if grantor.arming == Arming::Disarmed(cause) => Request::Renew,
            (_, Some(cause)) => Request::Disarm(cause),
            (_, None) => Request::Renew,
        }
    }

    fn cause_to_disarm(&self) -> Option<Cause> {
        // A working fence is not given up for an election or a restart.
        let counts = |since| self.state != State::Fenced || self.asked_at >= since + self.timing.length;
        let troubles = [
            (self.contacts.managers.silent_since(), Cause::ManagersSilent),
            (self.contacts.standby.silent_since(), Cause::StandbySilent),
            (self.unconfirmed_since, Cause::FenceFailed),
        ];
        troubles.into_iter().find(|(since, _)| since.is_some_and(counts)).map(|(_, cause)| cause)
    }

    /// Ends a round, and returns the fence that the tasks must have. `None` leaves the kernel as it is, and
    /// lets no task start.
    pub fn conclude(&mut self, answers: Both<Option<Answer>>) -> Option<Fence> {
        self.contacts.managers.record(answers.managers, self.asked_at);
        self.contacts.standby.record(answers.standby, self.asked_at);
        if let Some(answer) = answers.standby {
            self.standby_heard_at = self.asked_at;
            self.was_away &= answer.grantor.is_revoked;
        }

        let answers = Vec::from_iter(answers.managers.into_iter().chain(answers.standby));
        if answers.iter().any(|answer| answer.verdict != Verdict::Refused) {
            self.deadline = self.asked_at + self.timing.length;
        }
        self.state = self.state.after(&answers);

        let fence = match self.state {
            State::Starting => return None,
            State::Lifted => Fence::Lifted,
            State::Fenced | State::Revoked => Fence::OpenUntil(self.deadline),
        };
        self.unconfirmed_since.get_or_insert(self.asked_at);
        Some(fence)
    }

    /// Records that all tasks have the fence of the last round.
    pub fn confirm(&mut self) {
        self.unconfirmed_since = None;
    }
}

impl State {
    fn after(self, answers: &[Answer]) -> Self {
        let has = |verdict| answers.iter().any(|answer| answer.verdict == verdict);
        if self == Self::Revoked || has(Verdict::Refused) {
            return Self::Revoked;
        }
        if has(Verdict::Waived) {
            return Self::Lifted;
        }

        match answers {
            [_, _] => Self::Fenced,
            // The earlier process has probably left a fence, which is about to close.
            [only] if self == Self::Starting && only.grantor.is_armed() => Self::Fenced,
            _ => self,
        }
    }
}

impl Contact {
    fn record(&mut self, answer: Option<Answer>, asked_at: Instant) {
        *self = match answer {
            Some(answer) => Self::Answered(answer.grantor),
            None => Self::SilentSince(self.silent_since().unwrap_or(asked_at)),
        };
    }

    fn silent_since(self) -> Option<Instant> {
        if let Self::SilentSince(since) = self { Some(since) } else { None }
    }
}
