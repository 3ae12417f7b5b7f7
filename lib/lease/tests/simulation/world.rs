//! Advances time, carries messages, and injects faults.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use lease::Fence;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::grantors::{Managers, Standby};
use crate::machine::{Daemon, Epoch, LEASE, Machine, Message, Outbox, Party, Rule};
use crate::writer::Writer;

const TICK: Duration = Duration::from_millis(250);
pub const PARTIES: [Party; 3] = [Party::Writer, Party::Standby, Party::Managers];

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// Loses the messages from the first party to the second.
    Cut(Party, Party),
    /// Delays some of them for up to three leases.
    Delay(Party, Party),
    Isolate(Party),
    Freeze(Party),
    Kill(Party),
    Stop(Party),
    PowerOff(Party),
    FailWrites(Party),
    DeposeLeader,
    /// Ends the faults of a machine.
    Recover(Party),
    /// Ends the faults of the network.
    Reconnect,
}

enum Link {
    Cut,
    Slow,
}

struct Packet {
    due: Duration,
    from: Party,
    to: Party,
    message: Message,
}

pub struct World {
    pub writer: Writer,
    pub standby: Standby,
    pub managers: Managers,
    pub history: Vec<(Duration, Fault)>,
    /// The writer has served after the promotion.
    pub had_two_writers: bool,
    pub had_outage: bool,
    /// The promotion has come less than a lease after the writer ran without a fence.
    pub had_hasty_failover: bool,
    /// The promotion has used a lease that was blocked while the writer was away.
    pub had_failover_by_return: bool,
    unfenced_at: Duration,
    /// The last time at which nothing blocked a failover, or the standby answered the writer.
    unblocked_at: Duration,
    blocked_lease: Option<Epoch>,
    rng: SmallRng,
    time: Duration,
    bad_links: BTreeMap<(Party, Party), Link>,
    in_flight: Vec<Packet>,
}

impl World {
    pub fn new(seed: u64, omitted: Option<Rule>) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut machine = || Machine {
            now: Instant::now(),
            clock_rate: [0.9, 1.0, 1.1][rng.random_range(0..3)],
            daemon: Daemon::Running,
            is_failing: false,
            omitted,
        };
        Self {
            writer: Writer::new(machine()),
            standby: Standby::new(machine()),
            managers: Managers::new(machine()),
            history: Vec::new(),
            had_two_writers: false,
            had_outage: false,
            had_hasty_failover: false,
            had_failover_by_return: false,
            unfenced_at: Duration::ZERO,
            unblocked_at: Duration::ZERO,
            blocked_lease: None,
            rng,
            time: Duration::ZERO,
            bad_links: BTreeMap::new(),
            in_flight: Vec::new(),
        }
    }

    pub fn is_armed(&self) -> bool {
        self.managers.grantor.is_armed() && self.standby.grantor.is_armed()
    }

    pub fn is_safe(&self) -> bool {
        !(self.had_two_writers || self.had_hasty_failover || self.had_failover_by_return)
    }

    pub fn choose<T: Copy>(&mut self, values: &[T]) -> T {
        *values.choose(&mut self.rng).expect("there is a choice")
    }

    pub fn random_time(&mut self, limit: Duration) -> Duration {
        limit.mul_f64(self.rng.random())
    }

    pub fn inject(&mut self, fault: Fault) {
        self.history.push((self.time, fault));
        match fault {
            Fault::Cut(from, to) => _ = self.bad_links.insert((from, to), Link::Cut),
            Fault::Delay(from, to) => _ = self.bad_links.insert((from, to), Link::Slow),
            Fault::Isolate(party) => {
                let links = PARTIES.into_iter().flat_map(|other| [(party, other), (other, party)]);
                self.bad_links.extend(links.map(|link| (link, Link::Cut)));
            }
            Fault::Freeze(party) | Fault::Stop(party) if self.machine(party).daemon != Daemon::Running => {}
            Fault::Freeze(party) => self.machine(party).daemon = Daemon::Frozen,
            Fault::Stop(party) => self.machine(party).daemon = Daemon::Stopping,
            Fault::PowerOff(Party::Writer) => {
                self.writer.machine.daemon = Daemon::Dead;
                self.writer.task = None;
            }
            Fault::Kill(party) | Fault::PowerOff(party) => self.machine(party).daemon = Daemon::Dead,
            Fault::FailWrites(party) => self.machine(party).is_failing = true,
            Fault::DeposeLeader => {
                self.managers.deposed = Some(self.managers.grantor);
                self.managers.elect();
            }
            Fault::Recover(party) => self.recover(party),
            Fault::Reconnect => {
                self.bad_links.clear();
                self.managers.deposed = None;
            }
        }
    }

    fn recover(&mut self, party: Party) {
        let machine = self.machine(party);
        machine.is_failing = false;
        match (party, std::mem::replace(&mut machine.daemon, Daemon::Running)) {
            (Party::Managers, _) => self.managers.elect(),
            (_, Daemon::Running | Daemon::Frozen) => {}
            (Party::Writer, _) => self.writer.restart(),
            (Party::Standby, _) => self.standby.restart(),
        }
    }

    pub fn run(&mut self, time: Duration) {
        let end = self.time + time;
        while self.time < end {
            self.time += TICK;
            let had_promoted = self.managers.has_promoted;
            PARTIES.into_iter().for_each(|party| self.step(party));

            self.observe();
            if self.managers.has_promoted && !had_promoted {
                self.had_hasty_failover = self.time < self.unfenced_at + LEASE;
                self.had_failover_by_return = self.blocked_lease == Some(self.managers.epoch);
            }
        }
    }

    fn observe(&mut self) {
        self.had_two_writers |= self.writer.serves() && self.managers.has_promoted;
        self.had_outage |= !self.writer.serves();

        let is_unfenced = self.writer.task == Some(Fence::Lifted);
        if is_unfenced {
            self.unfenced_at = self.time;
        }

        if !(is_unfenced && self.standby.grantor.is_revoked) {
            self.unblocked_at = self.time;
        } else if self.time > self.unblocked_at + 2 * LEASE {
            self.blocked_lease = Some(self.standby.epoch);
        }
    }

    fn step(&mut self, party: Party) {
        let machine = self.machine(party);
        machine.now += TICK.mul_f64(machine.clock_rate);
        // A frozen daemon finds its messages when it thaws.
        if machine.daemon != Daemon::Frozen {
            self.deliver(party);
        }
        if !self.machine(party).runs() {
            return;
        }

        let is_full_second = self.time.subsec_nanos() == 0;
        let outbox = match party {
            Party::Writer => {
                let mut outbox = self.writer.step();
                outbox.extend(is_full_second.then_some((Party::Managers, Message::Heartbeat)));
                outbox
            }
            Party::Standby => self.standby.step(),
            Party::Managers => {
                self.managers.step();
                if is_full_second { self.managers.announce() } else { Outbox::new() }
            }
        };
        outbox.into_iter().for_each(|(to, message)| self.send(party, to, message));
    }

    fn deliver(&mut self, party: Party) {
        let due = self.in_flight.extract_if(.., |packet| packet.to == party && packet.due <= self.time);
        for Packet { from, message, .. } in Vec::from_iter(due) {
            let reply = match party {
                _ if !self.machine(party).runs() => None,
                Party::Writer => {
                    if from == Party::Standby {
                        self.unblocked_at = self.time;
                    }
                    self.writer.receive(from, message);
                    None
                }
                Party::Standby => self.standby.receive(message),
                Party::Managers => self.managers.receive(message),
            };
            if let Some(reply) = reply {
                self.send(party, from, reply);
            }
        }
    }

    fn send(&mut self, from: Party, to: Party, message: Message) {
        let limit = match self.bad_links.get(&(from, to)) {
            Some(Link::Cut) => return,
            Some(Link::Slow) => self.choose(&[TICK, 3 * LEASE]),
            None => 2 * TICK,
        };
        let due = self.time + self.random_time(limit);
        self.in_flight.push(Packet { due, from, to, message });
    }

    fn machine(&mut self, party: Party) -> &mut Machine {
        match party {
            Party::Writer => &mut self.writer.machine,
            Party::Standby => &mut self.standby.machine,
            Party::Managers => &mut self.managers.machine,
        }
    }
}
