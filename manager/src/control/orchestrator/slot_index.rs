//! Sorts the slots of a replicated service by what they mean for its next plan, so that the plan can skip most of them.
//!
//! A slot is *settled* if it has one task that runs or starts, or waits for an old task to stop, and needs no action. A plan
//! must read all other slots. Of the settled ones it needs only the next to update, the next to stop waiting and the last to
//! have started, and the number of the rest.
//!
//! Invariant: planning the [`Selection`] gives the same result as planning all slots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Service, Slot, Task, TaskState};
use raft_store::{ServiceSnapshot, Tables};

use super::large_update;
use super::update::UpdateProgress;
use crate::rules::tasks::slot::{
    SlotId, SlotTasks, is_alive, is_up_to_date, is_viable, may_still_run, node_to_leave, room_for_slots,
};
use crate::rules::tasks::{restart, update_state};

/// Finding the slots on a changed node costs about as much as reading so many slots.
const SLOTS_PER_NODE: usize = 100;

pub(super) struct SlotIndex {
    service: Arc<Service>,
    snapshot: ServiceSnapshot,
    /// The slots that exist, each with its place in `sorted`.
    slots: BTreeMap<Slot, Vec<Key>>,
    sorted: BTreeSet<(Key, Slot)>,
    starting: usize,
    /// All slots before this one exist.
    first_vacant: Slot,
    /// No task that was read is younger.
    last_creation: SystemTime,
    last_prepared_slot: u64,
}

/// A reason for which a plan may need a slot. A slot can have several. Range queries rely on the variants' order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Unsettled,
    /// The task is created or starts at this time, even if its predecessor has not stopped.
    WaitsUntil(SystemTime),
    /// A task of the current spec is on its way.
    Starting,
    /// The running task has this earlier version of the spec.
    Outdated(u64),
    /// The last change of a task that was told to stop.
    StoppedAt(SystemTime),
    RunningSince(SystemTime),
}

/// The slots that a plan reads, including the ones to create. All of them shall run a task.
pub(super) struct Selection<'a> {
    pub(super) slots: BTreeMap<SlotId, SlotTasks<'a>>,
    /// The progress of all other slots.
    pub(super) skipped: UpdateProgress<'a>,
}

impl SlotIndex {
    pub(super) fn new(view: &Tables, service: &Arc<Service>) -> Self {
        Self {
            service: Arc::clone(service),
            snapshot: ServiceSnapshot::default(),
            slots: BTreeMap::new(),
            sorted: BTreeSet::new(),
            starting: 0,
            first_vacant: Slot(1),
            last_creation: SystemTime::UNIX_EPOCH,
            last_prepared_slot: large_update::last_prepared_slot(view, service),
        }
    }

    /// Reads the slots whose tasks or nodes have changed since the last call, or all if the spec has changed.
    pub(super) fn refresh(&mut self, view: &Tables, service: &Arc<Service>) {
        let snapshot = ServiceSnapshot::new(view, &service.id);
        let max_nodes = self.slots.len().div_ceil(SLOTS_PER_NODE);
        let mut nodes = Vec::from_iter(snapshot.changed_nodes(&self.snapshot).take(max_nodes + 1).cloned());
        if nodes.len() > max_nodes || !self.is_valid_for(view, service) {
            *self = Self::new(view, service);
            nodes.clear();
        }
        let on_nodes = nodes
            .iter()
            .flat_map(|node| view.tasks().by_node(node))
            .filter(|task| task.service == service.id);
        for slot in
            BTreeSet::from_iter(on_nodes.map(|task| task.slot).chain(snapshot.changed_slots(&self.snapshot)))
        {
            let read = SlotTasks::read(view, service, slot);
            let created = read.tasks.iter().map(|task| task.meta.created_at);
            self.last_creation = created.fold(self.last_creation, SystemTime::max);
            self.set(slot, keys(view, service, &read));
        }
        while self.slots.contains_key(&self.first_vacant) {
            self.first_vacant.0 += 1;
        }
        self.snapshot = snapshot;
        self.service = Arc::clone(service);
    }

    /// The status of an update matters only for the tasks that were created since it has started.
    fn is_valid_for(&self, view: &Tables, service: &Service) -> bool {
        let started_at = |service: &Service| service.update_status.as_ref()?.started_at;
        let own = &*self.service;
        service.spec_version == own.spec_version
            && large_update::last_prepared_slot(view, service) == self.last_prepared_slot
            && service.endpoint == own.endpoint
            && service.update_config() == own.update_config()
            && (started_at(service) == started_at(own) || started_at(service) > Some(self.last_creation))
    }

    fn set(&mut self, slot: Slot, keys: Vec<Key>) {
        let known = self.slots.entry(slot).or_default();
        for key in known.iter().filter(|key| !keys.contains(key)) {
            self.starting -= usize::from(*key == Key::Starting);
            self.sorted.remove(&(*key, slot));
        }
        for key in keys.iter().filter(|key| !known.contains(key)) {
            self.starting += usize::from(*key == Key::Starting);
            self.sorted.insert((*key, slot));
        }
        *known = keys;
        if known.is_empty() {
            self.slots.remove(&slot);
            self.first_vacant = slot.clamp(Slot(1), self.first_vacant);
        }
    }

    /// Returns `None` if the service has surplus slots: choosing them takes all slots into account.
    pub(super) fn select<'a>(
        &self,
        view: &'a Tables,
        replicas: u64,
        now: SystemTime,
    ) -> Option<Selection<'a>> {
        let service = &*self.service;
        let missing = usize::try_from(replicas).ok()?.checked_sub(self.slots.len())?;
        let mut selected = BTreeSet::from_iter(self.with(Key::Unsettled));
        let mut unsettled =
            self.with(Key::Unsettled).flat_map(|slot| view.tasks().by_slot(&service.id, slot));
        // An update fails if none of its starting slots finds a node.
        let may_be_stuck =
            update_state::is_under_way(service) && view.tasks().waiting().count(&service.id) >= self.starting;
        // A slot that starts may hold a turn of an eviction.
        if may_be_stuck || unsettled.any(|task| node_to_leave(view, service, task).is_some()) {
            selected.extend(self.with(Key::Starting));
        }
        selected.extend(self.next_to_update().chain(self.next_to_start(now)).chain(self.latest(now)));
        let starting = selected.iter().filter(|slot| self.slots[slot].contains(&Key::Starting)).count();
        let skipped =
            UpdateProgress::of_settled_slots(self.slots.len() - selected.len(), self.starting - starting);
        if missing > 0 {
            let vacant = (self.first_vacant.0..).map(Slot).filter(|slot| !self.slots.contains_key(slot));
            selected.extend(vacant.take(missing.min(room_for_slots(view, service))));
        }
        let slots =
            selected.into_iter().map(|slot| (SlotId::Number(slot), SlotTasks::read(view, service, slot)));
        Some(Selection { slots: slots.collect(), skipped })
    }

    fn with(&self, key: Key) -> impl Iterator<Item = Slot> {
        self.sorted.range((key, Slot(0))..=(key, Slot(u64::MAX))).map(|(_, slot)| *slot)
    }

    /// The slots whose wait is over, and the one whose wait ends next.
    fn next_to_start(&self, now: SystemTime) -> impl Iterator<Item = Slot> {
        let due = (Key::WaitsUntil(now), Slot(u64::MAX));
        let next = self.sorted.range(due..(Key::Starting, Slot(0))).next();
        self.sorted.range((Key::Unsettled, Slot(u64::MAX))..due).chain(next).map(|(_, slot)| *slot)
    }

    /// As many slots of each earlier spec as an update may replace now. At least one shows that the update is not over.
    fn next_to_update(&self) -> impl Iterator<Item = Slot> {
        let parallelism =
            usize::try_from(self.service.update_config().parallelism).ok().filter(|count| *count > 0);
        let next = |key: &Key| self.sorted.range((*key, Slot(u64::MAX))..).next().map(|(key, _)| *key);
        let specs = std::iter::successors(next(&Key::Starting), next)
            .take_while(|key| matches!(key, Key::Outdated(_)));
        let count = parallelism.map_or(usize::MAX, |all| all.saturating_sub(self.starting).max(1));
        specs.flat_map(move |key| self.with(key).take(count))
    }

    /// The slots from which delays and time limits count: the last in which a task has stopped, the last in which one has
    /// started, and all whose delay is not over.
    fn latest(&self, now: SystemTime) -> impl Iterator<Item = Slot> {
        let delay = self.service.update_config().delay.max(self.service.spec.update.delay);
        let is_delayed =
            move |(key, _): &&(Key, Slot)| matches!(key, Key::RunningSince(at) if *at + delay > now);
        let stopped = self.sorted.range(..(Key::RunningSince(SystemTime::UNIX_EPOCH), Slot(0))).next_back();
        self.sorted
            .iter()
            .rev()
            .take_while(is_delayed)
            .chain(self.sorted.last())
            .chain(stopped)
            .map(|(_, slot)| *slot)
    }
}

/// Returns no keys for a slot that does not exist.
fn keys(view: &Tables, service: &Service, slot: &SlotTasks<'_>) -> Vec<Key> {
    if !slot.exists() {
        return Vec::new();
    }
    let stopped = slot.tasks.iter().filter(|task| task.desired > TaskState::Running);
    let settled = match Vec::from_iter(slot.live())[..] {
        _ if update_state::failed_task(service, slot).is_some() => None,
        [] => {
            large_update::vacant_until(view, service, slot).map(|at| vec![Key::Starting, Key::WaitsUntil(at)])
        }
        [task] => task_keys(view, service, slot, task),
        _ => None,
    };
    let stopped_at = stopped.map(|task| Key::StoppedAt(task.meta.updated_at)).max();
    settled.map_or_else(|| vec![Key::Unsettled], |keys| [&keys, stopped_at.as_slice()].concat())
}

/// Returns `None` if the slot, whose only live task is `task`, is not settled.
fn task_keys(view: &Tables, service: &Service, slot: &SlotTasks<'_>, task: &Task) -> Option<Vec<Key>> {
    // Whether a task that shares a namespace is viable depends on another service.
    if !is_viable(view, task) || task.namespace_owner.is_some() {
        return None;
    }
    let is_stopping =
        slot.tasks.iter().any(|old| old.desired > TaskState::Running && may_still_run(view, old));
    let may_run = task.desired == TaskState::Running && !is_stopping;
    let waits = task.desired < TaskState::Running && is_stopping;
    let running = Key::RunningSince(task.status.since());
    Some(match (is_up_to_date(service, task), is_alive(task)) {
        (true, true) if may_run => vec![running],
        (true, false) if may_run => vec![Key::Starting],
        (true, false) if waits => {
            vec![Key::Starting, Key::WaitsUntil(restart::start_of(view, slot, task))]
        }
        (false, true) if may_run => vec![running, Key::Outdated(task.spec_version)],
        _ => return None,
    })
}
