//! Advances time, carries messages, and injects faults.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::grantors::{Managers, Standby};
use crate::machine::{Daemon, LEASE, Machine, Message, Outbox, Party, Rule};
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
            rng,
            time: Duration::ZERO,
            bad_links: BTreeMap::new(),
            in_flight: Vec::new(),
        }
    }

    pub fn is_armed(&self) -> bool {
        self.managers.grantor.is_armed() && self.standby.grantor.is_armed()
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
            PARTIES.into_iter().for_each(|party| self.step(party));

            self.had_two_writers |= self.writer.serves() && self.managers.has_promoted;
            self.had_outage |= !self.writer.serves();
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
