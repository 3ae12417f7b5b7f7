//! Counts the failed tasks of each slot. A count lasts as long as this node has a task of the slot, even an ended one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use metrics::Scrape;
use parking_lot::Mutex;
use proto::model::{Slot, Task, TaskState};

static SLOTS: Mutex<BTreeMap<(String, Slot), Weak<SlotFailures>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
pub(crate) struct SlotFailures(AtomicU64);

impl SlotFailures {
    pub(crate) fn of(task: &Task) -> Arc<Self> {
        let mut slots = SLOTS.lock();
        slots.retain(|_, failures| failures.strong_count() > 0);
        let known = slots.entry((task.service_annotations.name.clone(), task.slot)).or_default();
        let failures = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&failures);
        failures
    }

    pub(crate) fn record_end(&self, state: TaskState) {
        if matches!(state, TaskState::Failed | TaskState::Rejected) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

pub fn collect_metrics(scrape: &Scrape) {
    let total = scrape.counter(
        "swarm_task_failures_total",
        "Tasks of the slot that have failed or were rejected on this node.",
        ["service", "slot"],
    );
    for ((service, slot), failures) in &*SLOTS.lock() {
        if let Some(failures) = failures.upgrade() {
            total.add([service, &slot.0.to_string()], failures.0.load(Ordering::Relaxed) as f64);
        }
    }
}
