//! The node with the live data: its daemon, its kernel's fence, and its task.

use std::time::Instant;

use lease::{Answer, Both, Fence, Holder, Request};

use crate::machine::{Daemon, Epoch, Machine, Message, Outbox, Party, Rule, TIMING};

pub struct Writer {
    pub machine: Machine,
    /// The fence around the task, if that runs.
    pub task: Option<Fence>,
    epoch: Epoch,
    holder: Holder,
    phase: Phase,
    round: u64,
    asked_at: Instant,
    is_last_round: bool,
    standby_waivers: u64,
}

/// The daemon can freeze or die between any two phases.
enum Phase {
    Starting,
    Asking(Both<Option<Answer>>),
    Applying { fence: Fence, decided_at: Instant },
    Resting,
}

impl Writer {
    pub fn new(machine: Machine) -> Self {
        Self {
            task: Some(Fence::Lifted),
            epoch: 0,
            holder: Holder::new(TIMING, machine.now),
            phase: Phase::Starting,
            round: 0,
            asked_at: machine.now,
            is_last_round: false,
            standby_waivers: 0,
            machine,
        }
    }

    pub fn serves(&self) -> bool {
        self.task.is_some_and(|fence| fence.is_open(self.machine.now))
    }

    pub fn restart(&mut self) {
        self.holder = Holder::new(TIMING, self.machine.now);
        self.phase = Phase::Starting;
        self.is_last_round = false;
        if self.machine.omits(Rule::StartOnlyWithLease) {
            self.task.get_or_insert(Fence::Lifted);
        }
    }

    pub fn receive(&mut self, from: Party, message: Message) {
        match (message, &mut self.phase) {
            (Message::Answer { round, answer }, Phase::Asking(answers)) if round == self.round => {
                let slot = if from == Party::Managers { &mut answers.managers } else { &mut answers.standby };
                *slot = Some(answer);
            }
            (Message::Lease { epoch, .. }, _) if epoch > self.epoch => {
                self.epoch = epoch;
                self.task = Some(Fence::Lifted);
                self.restart();
            }
            _ => {}
        }
    }

    pub fn step(&mut self) -> Outbox {
        let elapsed = self.machine.now - self.asked_at;
        match self.phase {
            Phase::Starting => return self.ask(),
            Phase::Asking(answers @ Both { managers: Some(_), standby: Some(_) }) => self.conclude(answers),
            Phase::Asking(answers) if elapsed >= TIMING.timeout() => self.conclude(answers),
            Phase::Applying { fence, decided_at } => self.apply(fence, decided_at),
            Phase::Resting if self.is_last_round => self.machine.daemon = Daemon::Dead,
            Phase::Resting if elapsed >= TIMING.interval() => return self.ask(),
            Phase::Asking(_) | Phase::Resting => {}
        }
        Outbox::new()
    }

    fn ask(&mut self) -> Outbox {
        if self.machine.daemon == Daemon::Stopping {
            self.holder.stop();
            self.is_last_round = true;
        }
        self.round += 1;
        self.asked_at = self.machine.now;
        self.phase = Phase::Asking(Both::default());

        let mut requests = self.holder.ask(self.asked_at);
        let is_fenced = self.task != Some(Fence::Lifted);
        if self.machine.omits(Rule::NoArmingOnReturn) && is_fenced && requests.standby == Request::Renew {
            requests.standby = Request::Arm { waivers: self.standby_waivers };
        }

        let message = |request| Message::Request { epoch: self.epoch, round: self.round, request };
        vec![(Party::Managers, message(requests.managers)), (Party::Standby, message(requests.standby))]
    }

    fn conclude(&mut self, answers: Both<Option<Answer>>) {
        if let Some(answer) = answers.standby {
            self.standby_waivers = answer.grantor.waivers;
        }
        if self.machine.omits(Rule::CountFromRequest) {
            self.holder.ask(self.machine.now);
        }
        self.phase = match self.holder.conclude(answers) {
            Some(fence) => Phase::Applying { fence, decided_at: self.machine.now },
            None => Phase::Resting,
        };
        if self.machine.omits(Rule::FenceBeforeArming) {
            self.holder.confirm();
        }
    }

    fn apply(&mut self, mut fence: Fence, decided_at: Instant) {
        self.phase = Phase::Resting;
        if let Fence::OpenUntil(deadline) = &mut fence {
            if self.machine.is_failing {
                return;
            }
            if self.machine.omits(Rule::AbsoluteDeadline) {
                *deadline += self.machine.now - decided_at;
            }
        }

        if self.task.is_some() || fence.is_open(self.machine.now) {
            self.task = Some(fence);
        }
        self.holder.confirm();
    }
}
