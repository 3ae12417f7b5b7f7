//! Decides which slots a replicated service has.
//!
//! Slots are counted, not tasks: a start-first update leaves two tasks in one slot for a while. A slot exists while
//! it has a task whose desired state is not Remove, so a slot whose task has ended for good is not filled again.
//!
//! Surplus slots are removed in this order: those without a running task, those that have failed in a paused update, those
//! on the nodes with the most slots of the service (the rest stays spread), and then the highest numbers, so that scaling
//! up again reuses the same numbers.
//! If the replicas have volumes, only the number counts, so that the name of a volume tells whether it is in use.

use std::collections::{BTreeMap, HashMap};

use proto::model::{NodeId, Service, Slot, TaskState, UpdateState};
use raft_store::Tables;

use crate::rules::tasks::slot::{Goal, SlotId, SlotTasks, room_for_slots};
use crate::rules::tasks::update_state::failed_task;
use crate::rules::volumes::affinity;

pub(super) fn goals(
    view: &Tables,
    service: &Service,
    replicas: u64,
    slots: &BTreeMap<SlotId, SlotTasks<'_>>,
) -> BTreeMap<SlotId, Goal> {
    let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
    let mut existing = Vec::from_iter(slots.iter().filter(|(_, slot)| slot.exists()).map(|(id, _)| id));
    if existing.len() > replicas && !affinity::has_placed_volumes(view, service) {
        existing = in_order_to_keep(view, service, slots);
    }
    let surplus = existing.split_off(replicas.min(existing.len()));
    let removed = surplus.into_iter().map(|id| (id.clone(), Goal::Remove));

    let missing = match replicas - existing.len() {
        0 => 0,
        missing => missing.min(room_for_slots(view, service)),
    };
    let vacant = (1..).map(|number| SlotId::Number(Slot(number)));
    let vacant = vacant.filter(|id| !slots.get(id).is_some_and(SlotTasks::exists));
    let filled = existing.iter().map(|id| (*id).clone()).chain(vacant.take(missing));
    filled.map(|id| (id, Goal::Run)).chain(removed).collect()
}

/// The existing slots, ordered so that surplus ones come last.
fn in_order_to_keep<'s>(
    view: &Tables,
    service: &Service,
    slots: &'s BTreeMap<SlotId, SlotTasks<'_>>,
) -> Vec<&'s SlotId> {
    let is_paused = service.update_status.as_ref().is_some_and(|status| status.state == UpdateState::Paused);
    let mut slots_on_node: HashMap<NodeId, usize> = HashMap::new();
    let mut order: Vec<(u8, usize, &SlotId)> = Vec::new();
    for (id, slot) in slots.iter().filter(|(_, slot)| slot.exists()) {
        let best = slot.viable(view).max_by_key(|task| task.status.state);
        let unfitness = match best {
            None => 3,
            Some(task) if task.status.state != TaskState::Running => 2,
            Some(_) if is_paused && failed_task(service, slot).is_some() => 1,
            Some(_) => 0,
        };
        // Counts the slots on the same node up to this one.
        let number_on_node = best.and_then(|task| task.node.clone()).map_or(0, |node| {
            let count = slots_on_node.entry(node).or_default();
            *count += 1;
            *count
        });
        order.push((unfitness, number_on_node, id));
    }
    order.sort();
    order.into_iter().map(|(_, _, id)| id).collect()
}
