//! Plans one service: brings each of its slots to its goal.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::{Duration, SystemTime};

use proto::model::{Mode, Service, ServiceId, Task, TaskId, TaskState, UpdateOrder};
use raft_store::Tables;

use super::service_plan::ServicePlan;
use super::slot_index::Selection;
use super::update::{self, Candidate, UpdateProgress};
use super::{Action, eviction, handover, job, large_update, rebalance, replicated, stopped};
use crate::rules::tasks::slot::{
    Goal, SlotId, SlotTasks, is_alive, is_up_to_date, is_viable, may_still_run, slots,
};
use crate::rules::tasks::{
    at_most_one, dependencies, global, restart, slot_addresses, stranded, update_state,
};

/// `now` is ahead of the wall clock by `lead`.
pub(super) fn service(view: &Tables, id: &ServiceId, now: SystemTime, lead: Duration) -> ServicePlan {
    let Some(service) = view.service(id) else {
        let mut plan = ServicePlan::default();
        view.tasks().by_service(id).for_each(|task| plan.raise_desired_state(task, TaskState::Remove));
        return plan;
    };
    if service.is_stopped() {
        return stopped::plan(view, service, now);
    }

    let replicas = match service.spec.mode {
        Mode::Replicated { replicas } => Some(replicas),
        Mode::Global => None,
        Mode::ReplicatedJob { .. } | Mode::GlobalJob => return job::plan(view, service, now, lead),
    };
    let slots = slots(view, service);
    let goals = match replicas {
        Some(replicas) => replicated::goals(view, service, replicas, &slots),
        None => global::goals(view, service, &slots),
    };
    plan_slots(view, service, &slots, &goals, UpdateProgress::default(), now)
}

/// Plans a replicated service from the slots that its index has selected.
pub(super) fn selection(
    view: &Tables,
    service: &Service,
    selection: Selection<'_>,
    now: SystemTime,
) -> ServicePlan {
    let goals = selection.slots.keys().map(|id| (id.clone(), Goal::Run)).collect();
    plan_slots(view, service, &selection.slots, &goals, selection.skipped, now)
}

fn plan_slots(
    view: &Tables,
    service: &Service,
    slots: &BTreeMap<SlotId, SlotTasks<'_>>,
    goals: &BTreeMap<SlotId, Goal>,
    progress: UpdateProgress<'_>,
    now: SystemTime,
) -> ServicePlan {
    let mut plan = ServicePlan::default();
    let moving = rebalance::follow_moves(view, service, slots, now, &mut plan);
    let staying = eviction::plan(view, service, slots, goals, now, &mut plan);
    let unmet = dependencies::unmet(view, service, now);
    unmet.as_ref().and_then(|unmet| unmet.until).into_iter().for_each(|at| plan.wake_up_at(at));
    let is_held = unmet.is_some();
    let keeps_addresses = slot_addresses::are_kept(view, service);
    Planner {
        view,
        service,
        now,
        plan,
        progress,
        stopping: Vec::new(),
        moving,
        staying,
        is_held,
        keeps_addresses,
    }
    .plan(slots, goals)
}

const EMPTY_SLOT: &SlotTasks<'static> = &SlotTasks { tasks: Vec::new() };

struct Planner<'a> {
    view: &'a Tables,
    service: &'a Service,
    now: SystemTime,
    plan: ServicePlan,
    progress: UpdateProgress<'a>,
    /// The tasks of the current slot that this plan stops: the tasks that follow them have to wait.
    stopping: Vec<&'a Task>,
    /// The second task of each slot that a rebalance moves. It is left to `rebalance`.
    moving: HashSet<&'a TaskId>,
    /// The slots whose task keeps running on a node that it has to leave. They are left to `eviction`.
    staying: BTreeSet<&'a SlotId>,
    /// A dependency is not met, so no task may start.
    is_held: bool,
    /// Each slot keeps its addresses from one task to the next.
    keeps_addresses: bool,
}

impl<'a> Planner<'a> {
    fn plan(
        mut self,
        slots: &'a BTreeMap<SlotId, SlotTasks<'a>>,
        goals: &'a BTreeMap<SlotId, Goal>,
    ) -> ServicePlan {
        for (id, goal) in goals {
            let slot = slots.get(id).unwrap_or(EMPTY_SLOT);
            self.stopping.clear();
            match goal {
                Goal::Remove => self.give_up(id, slot),
                Goal::Stop => self.stop_unless_stranded(slot.live()),
                Goal::Keep => {
                    self.stop_surplus_tasks(id, slot);
                }
                Goal::Run if self.staying.contains(id) => self.stay(slot),
                Goal::Run => self.run(id, slot),
            }
        }

        let steps = if global::keeps_old_tasks(self.view, self.service) {
            update::plan_without_nodes(self.service, &global::mismatch(self.view, self.service), self.now)
        } else {
            update::plan(self.service, &self.progress, self.now)
        };
        let (service, spec_version) = (self.service.id.clone(), self.service.spec_version);
        if let Some(cause) = steps.roll_back {
            // The other actions would restart tasks of the spec that has failed.
            return ServicePlan {
                actions: vec![Action::RollBack { service, spec_version, cause }],
                wake_up: None,
            };
        }
        for candidate in &steps.replace {
            self.update(candidate, steps.starts_first(candidate));
        }
        if let Some(status) = steps.status {
            self.plan.actions.push(Action::SetUpdateStatus { service, spec_version, status });
        }
        steps.wake_up.into_iter().for_each(|at| self.plan.wake_up_at(at));
        let is_moving = !self.moving.is_empty() || !self.staying.is_empty();
        let is_at_rest = self.plan.actions.is_empty() && !is_moving && !self.progress.is_stopping;
        if is_at_rest && !self.service.spec.mode.is_global() {
            rebalance::begin_moves(self.view, self.service, self.now, &mut self.plan);
        }
        self.plan
    }

    fn give_up(&mut self, id: &SlotId, slot: &SlotTasks<'a>) {
        let attachments = if self.keeps_addresses { slot_addresses::to_record(slot) } else { Vec::new() };
        if let (SlotId::Number(slot), false) = (id, attachments.is_empty()) {
            self.plan.actions.push(Action::KeepAddresses {
                service: self.service.id.clone(),
                slot: *slot,
                attachments,
            });
        }
        slot.tasks.iter().for_each(|task| self.plan.raise_desired_state(task, TaskState::Remove));
    }

    fn update(&mut self, candidate: &Candidate<'a>, start_first: bool) {
        self.stopping.clear();
        let waits_for_registry = |outdated| {
            let last = candidate.slot.without(outdated).not_removed().next_back();
            last.is_some_and(update_state::waits_for_registry)
        };
        match candidate.outdated {
            // The delay of the restart policy holds here as after any task that has failed.
            Some(outdated) if start_first && (candidate.has_failed || waits_for_registry(outdated)) => {
                return self.replace(candidate.id, &candidate.slot.without(outdated));
            }
            _ if start_first => return self.create(candidate.id, TaskState::Running),
            Some(outdated) if handover::prepares_first(self.view, self.service, outdated) => {
                return self.prepare_successor(candidate.id, &candidate.slot.without(outdated));
            }
            _ => {}
        }
        candidate.outdated.into_iter().for_each(|task| self.stop(task));
        if !candidate.outdated.is_some_and(|old| large_update::must_stop_first(self.view, self.service, old))
        {
            self.replace(candidate.id, candidate.slot);
        }
    }

    /// Creates a task that gets ready beside the running one. `attempts` are the other tasks of the slot.
    fn prepare_successor(&mut self, id: &SlotId, attempts: &SlotTasks<'a>) {
        match restart::creation_delayed_until(self.service, attempts).filter(|at| *at > self.now) {
            Some(at) => self.plan.wake_up_at(at),
            None => self.create(id, TaskState::Ready),
        }
    }

    /// An update waits until the slot has moved, which also gives it a task of the current spec.
    fn stay(&mut self, slot: &SlotTasks<'a>) {
        self.progress.count(self.service, slot, None);
        if slot.live().any(|task| !is_up_to_date(self.service, task)) {
            self.progress.count_starting(false);
        }
    }

    /// Brings the slot to one viable task. Whether a task of an earlier spec is replaced now is up to `update`: here
    /// the slot only becomes a candidate.
    fn run(&mut self, id: &'a SlotId, slot: &'a SlotTasks<'a>) {
        let (up_to_date, outdated) = self.stop_surplus_tasks(id, slot);
        self.progress.beside_old.extend(up_to_date.filter(|_| outdated.is_some()));
        self.progress.is_stopping |= !self.stopping.is_empty();
        for task in slot.tasks.iter().filter(|task| task.desired > TaskState::Running) {
            self.progress.is_stopping |= may_still_run(self.view, task);
            self.progress.room_since = self.progress.room_since.max(Some(task.meta.updated_at));
        }
        let has_failed = self.progress.count(self.service, slot, up_to_date);
        let candidate = |outdated| Candidate { id, slot, outdated, has_failed };
        let policy = &self.service.spec.task.restart;
        match (up_to_date, outdated) {
            (Some(_), _) => {}
            // The new spec has used up its attempts here, beside the old task.
            (None, Some(task)) if has_failed && !restart::is_allowed(&slot.without(task), policy) => {
                self.plan.say_if_given_up(&slot.without(task), policy);
            }
            (None, Some(task)) => self.progress.candidates.push(candidate(Some(task))),
            (None, None) if restart::is_allowed(slot, policy) => {
                self.progress.count_starting(has_failed);
                self.replace(id, slot);
            }
            // The task has ended for good; a new spec is a reason to try again.
            (None, None)
                if slot.not_removed().next_back().is_some_and(|last| !is_up_to_date(self.service, last)) =>
            {
                self.progress.candidates.push(candidate(None));
            }
            (None, None) => self.plan.say_if_given_up(slot, policy),
        }
    }

    /// Leaves at most one viable task of the current spec and one of an earlier spec, and returns them. Starts them if
    /// it is time, and stops all others. A stranded task is stopped only once another one has a node.
    fn stop_surplus_tasks(
        &mut self,
        id: &SlotId,
        slot: &SlotTasks<'a>,
    ) -> (Option<&'a Task>, Option<&'a Task>) {
        let (view, service) = (self.view, self.service);
        let can_go_on =
            |task: &&Task| is_viable(view, task) && !stranded::has_ended_with_reboot(view, slot, task);
        let (viable, others): (Vec<&Task>, Vec<&Task>) = slot.live().partition(can_go_on);
        if viable.iter().all(|task| !task.is_placed() && task.desired == TaskState::Ready) {
            self.stop_unless_stranded(others);
        } else {
            others.into_iter().for_each(|task| self.stop(task));
        }

        let up_to_date = self.furthest(&viable, |task| is_up_to_date(service, task));
        let outdated = self.furthest(&viable, |task| !is_up_to_date(service, task));
        if let (Some(new), Some(old)) = (up_to_date, outdated)
            && handover::has_wrong_order(service, old, new)
        {
            self.stop(new);
            return (None, outdated);
        }

        let start_first = service.update_config().order == UpdateOrder::StartFirst;
        if let (Some(up_to_date), Some(outdated)) = (up_to_date, outdated)
            && (!start_first || outdated.has_unnamed_volume() || is_alive(up_to_date))
        {
            if handover::waits_for(view, service, outdated, up_to_date) {
                return (Some(up_to_date), Some(outdated));
            }
            self.stop(outdated);
            self.start(id, slot, up_to_date);
            return (Some(up_to_date), None);
        }
        up_to_date.into_iter().chain(outdated).for_each(|task| self.start(id, slot, task));
        (up_to_date, outdated)
    }

    fn stop(&mut self, task: &'a Task) {
        self.plan.raise_desired_state(task, TaskState::Shutdown);
        self.stopping.push(task);
    }

    fn stop_unless_stranded(&mut self, tasks: impl IntoIterator<Item = &'a Task>) {
        for task in tasks {
            if !stranded::is_stranded(self.view, self.service, task) {
                self.stop(task);
            }
        }
    }

    /// Returns the viable task that has come furthest among those that `belongs` accepts, and stops the others: there
    /// are several after an update that was superseded, for example.
    fn furthest(&mut self, viable: &[&'a Task], belongs: impl Fn(&Task) -> bool) -> Option<&'a Task> {
        let mut tasks: Vec<&Task> =
            viable.iter().copied().filter(|task| belongs(task) && !self.moving.contains(&task.id)).collect();
        // The sort is stable: among equals the oldest stays.
        tasks.sort_by_key(|task| std::cmp::Reverse((task.desired, task.status.state)));
        let mut tasks = tasks.into_iter();
        let furthest = tasks.next();
        for task in tasks {
            // The replacement of a stranded task that has returned is not worth a place in the history.
            if task.desired == TaskState::Ready && furthest.is_some_and(is_alive) {
                self.plan.raise_desired_state(task, TaskState::Remove);
            } else {
                self.stop(task);
            }
        }
        furthest
    }

    /// Lets a task that is held back run, if it is time.
    fn start(&mut self, id: &SlotId, slot: &SlotTasks<'a>, task: &Task) {
        if task.desired >= TaskState::Running || self.is_held || self.spares_stranded_task(slot) {
            return;
        }
        // The commit that stops a task leads to the next plan.
        let must_wait = self.stopping.iter().any(|task| may_still_run(self.view, task));
        if must_wait || at_most_one::holds_back(self.view, self.service, slot) {
            return;
        }

        // The slot's addresses may still become free, or may have done so since the allocator planned.
        let may_miss_addresses = self.keeps_addresses && task.status.state == TaskState::New;
        if may_miss_addresses || (!task.is_placed() && self.awaits_addresses(slot)) {
            return;
        }
        if self.keeps_addresses
            && is_up_to_date(self.service, task)
            && slot_addresses::are_missed_by(self.view, task)
        {
            self.plan.raise_desired_state(task, TaskState::Remove);
            return self.create(id, TaskState::Ready);
        }

        let at = restart::start_of(self.view, slot, task);
        if at <= self.now {
            self.plan.raise_desired_state(task, TaskState::Running);
        } else {
            self.plan.wake_up_at(at);
        }
    }

    /// Creates the next task of the slot as soon as the restart policy allows it, and holds it back until it may start.
    fn replace(&mut self, id: &SlotId, slot: &SlotTasks<'a>) {
        let vacant_until = large_update::vacant_until(self.view, self.service, slot)
            .or_else(|| restart::creation_delayed_until(self.service, slot));
        if let Some(at) = vacant_until.filter(|at| *at > self.now) {
            return self.plan.wake_up_at(at);
        }
        let at = restart::start_of_new_task(self.view, self.service, slot, &self.stopping, self.now);
        let may_start = at <= self.now
            && !at_most_one::holds_back(self.view, self.service, slot)
            && !self.spares_stranded_task(slot)
            && !self.awaits_addresses(slot);
        self.create(id, if may_start { TaskState::Running } else { TaskState::Ready });
    }

    /// The slot's addresses become free if its node returns.
    fn awaits_addresses(&self, slot: &SlotTasks<'a>) -> bool {
        self.keeps_addresses && slot.is_on_down_node(self.view)
    }

    fn spares_stranded_task(&self, slot: &SlotTasks<'a>) -> bool {
        let is_spared = |task: &Task| self.stopping.iter().all(|stopped| stopped.id != task.id);
        slot.live().any(|task| stranded::is_stranded(self.view, self.service, task) && is_spared(task))
    }

    fn create(&mut self, slot: &SlotId, desired: TaskState) {
        let desired = if self.is_held { TaskState::Ready } else { desired };
        let (service, spec_version) = (self.service.id.clone(), self.service.spec_version);
        self.plan.actions.push(Action::CreateTask { service, spec_version, slot: slot.clone(), desired });
    }
}
