//! The standby's node, and the managers as one party with a linearizable store.

use std::time::{Duration, Instant};

use lease::promotion::{self, Presence, Step, Wait};
use lease::{Answer, Arming, Cause, Grantor, Request, Timing};

use crate::machine::{Daemon, Epoch, LEASE, Machine, Message, Outbox, Party, Rule, TIMING};

/// Answers only if the new state can be saved.
fn answer(machine: &Machine, saved: &mut Grantor, mut request: Request) -> Option<Answer> {
    if let Request::Arm { waivers } = &mut request
        && machine.omits(Rule::QuoteWaivers)
    {
        *waivers = saved.waivers;
    }

    let answer = saved.answer(request);
    if machine.is_failing && answer.grantor != *saved {
        return None;
    }
    *saved = answer.grantor;
    Some(answer)
}

pub struct Standby {
    pub machine: Machine,
    pub grantor: Grantor,
    pub epoch: Epoch,
    wait: Option<Wait>,
}

impl Standby {
    pub fn new(machine: Machine) -> Self {
        Self { machine, grantor: Grantor::default(), epoch: 0, wait: None }
    }

    pub fn restart(&mut self) {
        self.wait = None;
        self.grantor.is_revoked &= !self.machine.omits(Rule::DurableRevocation);
    }

    pub fn receive(&mut self, message: Message) -> Option<Message> {
        match message {
            Message::Request { epoch, round, mut request } if epoch == self.epoch => {
                if self.machine.daemon == Daemon::Stopping {
                    self.machine.daemon = Daemon::Dead;
                    request = Request::Disarm(Cause::DaemonStopped);
                }
                Some(Message::Answer { round, answer: answer(&self.machine, &mut self.grantor, request)? })
            }
            Message::Lease { epoch, is_revoked } if epoch >= self.epoch && !self.machine.is_failing => {
                if epoch > self.epoch {
                    self.epoch = epoch;
                    self.grantor = Grantor::default();
                    self.wait = None;
                }
                self.grantor.is_revoked |= is_revoked;
                None
            }
            _ => None,
        }
    }

    pub fn step(&mut self) -> Outbox {
        if !self.grantor.is_revoked {
            return Outbox::new();
        }
        let timing = if self.machine.omits(Rule::Margin) { Timing { length: LEASE * 4 / 5 } } else { TIMING };
        if self.machine.omits(Rule::StandbyMustBeArmed) {
            self.grantor.arming = Arming::Armed;
        }

        let mut at_start = self.grantor;
        if self.machine.omits(Rule::WaitAfterArming) {
            at_start.arming = Arming::Armed;
        }

        self.wait = self.wait.or(Wait::start(timing, at_start, self.machine.now));
        let is_over = self.grantor.is_armed() && self.wait.is_some_and(|wait| self.machine.now >= wait.end());
        Outbox::from_iter(is_over.then_some((Party::Managers, Message::Expired(self.epoch))))
    }
}

pub struct Managers {
    pub machine: Machine,
    pub grantor: Grantor,
    pub has_promoted: bool,
    /// The silence after which the writer counts as lost.
    pub patience: Duration,
    pub epoch: Epoch,
    has_expired: bool,
    heard_at: Instant,
    /// The outdated state of a deposed leader, while the writer's messages go there.
    pub deposed: Option<Grantor>,
}

impl Managers {
    pub fn new(machine: Machine) -> Self {
        Self {
            grantor: Grantor::default(),
            has_promoted: false,
            patience: Duration::from_millis(3500),
            epoch: 0,
            has_expired: false,
            heard_at: machine.now,
            deposed: None,
            machine,
        }
    }

    /// A new leader gives the writer time to report.
    pub fn elect(&mut self) {
        self.heard_at = self.machine.now;
    }

    pub fn receive(&mut self, message: Message) -> Option<Message> {
        let is_current = |epoch| epoch == self.epoch || self.machine.omits(Rule::RefuseOldEpochs);
        match (message, self.deposed) {
            (Message::Expired(epoch), _) if is_current(epoch) => self.has_expired = true,
            (Message::Heartbeat, None) => self.heard_at = self.machine.now,
            (Message::Request { epoch, round, request }, None) if is_current(epoch) => {
                let answer = answer(&self.machine, &mut self.grantor, request)?;
                return Some(Message::Answer { round, answer });
            }
            (Message::Request { round, .. }, Some(outdated)) if self.machine.omits(Rule::ConfirmQuorum) => {
                return Some(Message::Answer { round, answer: outdated.answer(Request::Renew) });
            }
            _ => {}
        }
        None
    }

    pub fn step(&mut self) {
        if self.has_promoted || self.machine.is_failing {
            return;
        }
        let is_lost = self.machine.now - self.heard_at > self.patience;
        let writer = if is_lost { Presence::Lost } else { Presence::Present };

        match promotion::plan(self.grantor, self.has_expired, writer) {
            Some(Step::Revoke) => self.grantor = self.grantor.revoked(),
            Some(Step::Replace) => {
                self.epoch += 1;
                self.grantor = Grantor::default();
                self.has_expired = false;
            }
            Some(Step::Promote) => self.has_promoted = true,
            None => {}
        }
    }

    pub fn announce(&self) -> Outbox {
        let lease = Message::Lease { epoch: self.epoch, is_revoked: self.grantor.is_revoked };
        vec![(Party::Writer, lease), (Party::Standby, lease)]
    }
}
