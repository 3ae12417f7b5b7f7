//! Decides when the differences between the list and the announced problems become a message.
//!
//! No I/O and no clock. Only the ages of the differences are kept here, and a new leader starts them again.
//!
//! Invariant: an end is announced only for a problem whose beginning was.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant, SystemTime};

use proto::notify::{Delivery, Notice, Notification};
use proto::stats::{Condition, Problem, ProblemCode, Severity};

use super::message;
use crate::features::monitoring::problems::stacks::included_service;

/// A change that is due waits for later ones until it is so many delays old.
const MAX_DELAYS: u32 = 3;
/// Further warnings wait until others have ended. Critical problems have twice the room.
const MAX_ANNOUNCED: usize = 1000;
/// The most beginnings, and the most ends, that a message describes. It counts the others.
const MAX_DESCRIBED: usize = 25;
const MAX_OUTBOX: usize = 16;

/// Identifies a problem over time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    id: String,
    code: ProblemCode,
    /// Tells the diverged copies of a volume apart, so that each failover is announced.
    state: Option<String>,
}

impl Key {
    /// The stages of one fault have one key, so that a step to the next stage is not taken for an end.
    fn of(problem: &Problem) -> Self {
        use ProblemCode::*;
        let code = match problem.code() {
            NodeDisconnected | ManagerUnreachable => NodeDown,
            TasksUnplaced | TasksFailing | UpdateBlocked | UpdatePaused | JobFailed => ReplicasMissing,
            DiskFull => LowDiskSpace,
            RouteWithoutTasks => RouteErrors,
            CertificateExpiring => CertificateInvalid,
            other => other,
        };
        let state = (code == DataDiverged).then(|| problem.state().to_owned());
        Self { id: problem.id.clone(), code, state }
    }
}

/// The times at which a problem was in the list, without having been announced with its severity.
struct Sightings {
    first: Instant,
    last: Instant,
}

struct Change<'a> {
    problem: &'a Problem,
    age: Duration,
}

/// The changes for one message.
#[derive(Debug)]
pub struct Batch {
    begun: Vec<Problem>,
    ended: Vec<Problem>,
    open: usize,
}

pub struct Changes {
    delay: Duration,
    unannounced: HashMap<Key, Sightings>,
    /// The announced problems that the list lacks.
    absent_since: HashMap<Key, Instant>,
}

impl Changes {
    pub fn new(delay: Duration) -> Self {
        Self { delay, unannounced: HashMap::new(), absent_since: HashMap::new() }
    }

    /// Returns the changes to announce now, if there are any. `list` has the most urgent problems first.
    pub fn observe(&mut self, list: &[&Problem], announced: &[Problem], now: Instant) -> Option<Batch> {
        let begun = self.beginnings(list, announced, now);
        let ended = self.ends(list, announced, now);

        let ages = || begun.iter().chain(&ended).map(|change| change.age);
        if ages().min()? < self.delay && ages().max()? < self.delay * MAX_DELAYS {
            return None;
        }

        let due = |changes: &[Change<'_>]| {
            changes.iter().filter(|it| it.age >= self.delay).map(|it| it.problem.clone()).collect()
        };
        let batch = Batch { begun: due(&begun), ended: due(&ended), open: list.len() };
        for problem in &batch.begun {
            self.unannounced.remove(&Key::of(problem));
        }
        Some(batch)
    }

    fn beginnings<'a>(
        &mut self,
        list: &[&'a Problem],
        announced: &[Problem],
        now: Instant,
    ) -> Vec<Change<'a>> {
        let mut known: HashMap<_, _> = announced.iter().map(|it| (Key::of(it), it.severity())).collect();
        let mut changes = Vec::new();

        for &problem in list {
            let key = Key::of(problem);
            let severity = problem.severity();
            let room = if severity == Severity::Critical { 2 * MAX_ANNOUNCED } else { MAX_ANNOUNCED };
            let is_news = known.get(&key).map_or(known.len() < room, |known| *known < severity);
            if !is_news {
                continue;
            }

            known.insert(key.clone(), severity);
            let sightings = self.unannounced.entry(key).or_insert(Sightings { first: now, last: now });
            sightings.last = now;
            changes.push(Change { problem, age: now - sightings.first });
        }

        self.unannounced.retain(|_, sightings| now - sightings.last < self.delay);
        changes
    }

    fn ends<'a>(&mut self, list: &[&Problem], announced: &'a [Problem], now: Instant) -> Vec<Change<'a>> {
        let listed: HashSet<_> = list.iter().map(|problem| Key::of(problem)).collect();
        let in_deploys: HashSet<_> = list.iter().copied().filter_map(included_service).collect();
        let before = std::mem::take(&mut self.absent_since);
        let mut changes = Vec::new();

        for problem in announced {
            let key = Key::of(problem);
            // A node that is away reports nothing, which does not mean that its disk has recovered.
            let is_unknown = listed.contains(&Key { code: ProblemCode::NodeDown, ..key.clone() });
            let is_in_deploy = problem.kind == "service" && in_deploys.contains(problem.name.as_str());
            if is_unknown || is_in_deploy || listed.contains(&key) {
                continue;
            }

            let since = before.get(&key).copied().unwrap_or(now);
            self.absent_since.insert(key, since);
            changes.push(Change { problem, age: now - since });
        }
        changes
    }
}

impl Batch {
    /// Records the changes as announced, and adds their message to the outbox.
    pub fn enqueue(self, delivery: &mut Delivery, id: String, time: SystemTime) {
        let changed: HashSet<_> = self.begun.iter().chain(&self.ended).map(Key::of).collect();
        delivery.announced.retain(|problem| !changed.contains(&Key::of(problem)));
        delivery.announced.extend(self.begun.iter().map(without_details));

        let notification = Notification {
            id,
            time: Some(time.into()),
            total_begun: self.begun.len() as u32,
            total_ended: self.ended.len() as u32,
            total_open: self.open as u32,
            begun: self.begun.into_iter().take(MAX_DESCRIBED).collect(),
            ended: self.ended.into_iter().take(MAX_DESCRIBED).collect(),
            ..Notification::default()
        };
        push(&mut delivery.outbox, notification);
    }
}

/// Notices join a message of notices that still waits, so that they displace few messages about problems.
pub fn enqueue_notices(delivery: &mut Delivery, new: Vec<Notice>, open_problems: usize, time: SystemTime) {
    if new.is_empty() {
        return;
    }

    // The oldest message may have arrived, although its sending has failed.
    let waiting =
        delivery.outbox.iter().skip(1).position(|it| it.total_notices > 0).map(|position| position + 1);
    let mut notification = waiting.map(|position| delivery.outbox.remove(position)).unwrap_or_default();

    notification.id = message::new_id();
    notification.time = Some(time.into());
    notification.total_open = open_problems as u32;
    notification.total_notices = notification.total_notices.saturating_add(new.len() as u32);
    notification.notices.extend(new);
    notification.notices.truncate(MAX_DESCRIBED);
    push(&mut delivery.outbox, notification);
}

fn push(outbox: &mut Vec<Notification>, notification: Notification) {
    outbox.push(notification);
    if outbox.len() > MAX_OUTBOX {
        let oldest = outbox.remove(0);
        outbox[0].dropped = oldest.dropped.saturating_add(1);
    }
}

fn without_details(problem: &Problem) -> Problem {
    let condition = problem.condition.clone();
    let condition =
        condition.map(|it| Condition { reason: String::new(), remedy: String::new(), incident: None, ..it });
    Problem { condition, ..problem.clone() }
}
