//! Kills a party of a move, or cuts its power.

use std::time::Duration;

use e2e::Host;
use rand::RngExt as _;
use rand::rngs::StdRng;

use super::bank::{Bank, VOLUME, Worker};

/// Failpoints, each with a number of times that every move passes it.
type Steps = &'static [(&'static str, u32)];

const LEADER_STEPS: Steps = &[("operation: switch", 1)];
const SOURCE_STEPS: Steps = &[("tree-copy: index", 8), ("swap: ", 20)];
const TARGET_STEPS: Steps = &[("tree-copy: change", 900), ("tree-copy: state", 24), ("swap: ", 20)];
/// About the length of a move.
const MAX_DELAY_MS: u64 = 4000;

#[derive(Debug)]
pub enum Fault {
    Client(Duration),
    Leader(Moment),
    Source(Moment, Blow),
    Target(Moment, Blow),
}

#[derive(Debug)]
pub enum Moment {
    After(Duration),
    At(String),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Blow {
    Kill,
    PowerCut,
}

impl Fault {
    pub fn random(random: &mut StdRng) -> Self {
        let blow = if random.random_bool(0.6) { Blow::PowerCut } else { Blow::Kill };
        match random.random_range(0..10) {
            0 => Self::Client(delay(random)),
            1..3 => Self::Leader(Moment::random(random, LEADER_STEPS)),
            3..6 => Self::Source(Moment::random(random, SOURCE_STEPS), blow),
            _ => Self::Target(Moment::random(random, TARGET_STEPS), blow),
        }
    }

    /// Starts a move, lets this fault happen, and waits until the same move has succeeded.
    pub fn strike_move(&self, bank: &Bank<'_>, source: &Worker<'_>, target: &Worker<'_>) {
        let command = format!("volume move {VOLUME} {}", target.host.name());
        let (victim, moment, disk) = match self {
            Self::Client(delay) => return kill_client(bank, &command, *delay),
            Self::Leader(moment) => (bank.manager, moment, None),
            Self::Source(moment, blow) => {
                (source.host, moment, (*blow == Blow::PowerCut).then_some(&source.disk))
            }
            Self::Target(moment, blow) => {
                (target.host, moment, (*blow == Blow::PowerCut).then_some(&target.disk))
            }
        };

        moment.prepare(victim);
        let operation = bank.insist(&format!("{command} --detach"));
        moment.wait(victim);
        match disk {
            Some(disk) => disk.cut_power(),
            None if matches!(moment, Moment::After(_)) => victim.kill(),
            None => {}
        }

        victim.start();
        bank.insist(&format!("volume operation watch {operation}"));
    }
}

impl Moment {
    fn random(random: &mut StdRng, steps: Steps) -> Self {
        if random.random_bool(0.5) {
            return Self::After(delay(random));
        }
        let (step, times) = steps[random.random_range(0..steps.len())];
        Self::At(format!("{step}@{}", random.random_range(1..=times)))
    }

    fn prepare(&self, victim: &Host) {
        if let Self::At(step) = self {
            victim.terminate();
            victim.launch_with_failpoint(step);
            victim.wait_ready();
        }
    }

    fn wait(&self, victim: &Host) {
        match self {
            Self::After(delay) => std::thread::sleep(*delay),
            Self::At(_) => _ = victim.wait_exit(),
        }
    }
}

fn delay(random: &mut StdRng) -> Duration {
    Duration::from_millis(random.random_range(1..MAX_DELAY_MS))
}

/// The user repeats the command, since the first one may not have reached a manager.
fn kill_client(bank: &Bank<'_>, command: &str, delay: Duration) {
    bank.manager
        .sh(&format!("timeout --signal=KILL {} swarmctl {command} || true", delay.as_secs_f32()))
        .ok();
    bank.insist(command);
}
