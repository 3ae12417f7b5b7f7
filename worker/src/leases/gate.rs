//! Holds back the tasks that need a lease, and gives them their fences.
//!
//! Only a lease's holder writes its fences, so that no late renewal can follow a lift.
//!
//! Invariant: a task under a lease starts only after it has got that lease's fence, and while that is open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use lease::Fence;
use netdriver::Fences;
use proto::model::{Lease, LeaseId, Task, TaskId, VolumeName};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::task_network::sandbox_key;

type Volumes = BTreeSet<VolumeName>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("task {0} has a network that cannot be fenced")]
    Unfenceable(TaskId),
    #[error(transparent)]
    Kernel(#[from] netdriver::Error),
}

pub struct Gate {
    fences: Option<Arc<Fences>>,
    state: watch::Sender<State>,
    /// Cancelled once all tasks that an earlier process has started have their tickets.
    pub adopted: CancellationToken,
    /// Wakes the holders when a task begins to wait.
    pub(super) arrivals: Notify,
}

#[derive(Default)]
struct State {
    leases: BTreeMap<LeaseId, Volumes>,
    tasks: BTreeMap<TaskId, Entry>,
}

#[derive(Clone)]
struct Entry {
    task: Arc<Task>,
    can_be_fenced: bool,
    stage: Stage,
    fence: Option<Fence>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The sandbox may be incomplete.
    Preparing,
    Waiting,
    Started,
    /// The task's data are no longer the live ones.
    Superseded,
}

/// A task's registration, which ends when this is dropped.
pub struct Ticket {
    gate: Arc<Gate>,
    task: TaskId,
}

impl Gate {
    pub fn new(fences: Option<Arc<Fences>>) -> Self {
        Self {
            fences,
            state: watch::Sender::default(),
            adopted: CancellationToken::new(),
            arrivals: Notify::new(),
        }
    }

    pub fn register(self: &Arc<Self>, task: &Task, can_be_fenced: bool) -> Ticket {
        let entry =
            Entry { task: Arc::new(task.clone()), can_be_fenced, stage: Stage::Preparing, fence: None };
        self.state.send_modify(|state| _ = state.tasks.insert(task.id.clone(), entry));
        Ticket { gate: Arc::clone(self), task: task.id.clone() }
    }

    pub fn leased_volumes(&self) -> Volumes {
        self.state.borrow().leases.values().flatten().cloned().collect()
    }

    pub(super) fn lease_ids(&self) -> Vec<LeaseId> {
        self.state.borrow().leases.keys().cloned().collect()
    }

    pub(super) fn require(&self, lease: &Lease) {
        self.state.send_modify(|state| _ = state.leases.insert(lease.id.clone(), lease.volumes.clone()));
    }

    /// Gives all tasks of the volumes this fence, and starts those that wait if it is open.
    pub(super) async fn set_fence(&self, volumes: &Volumes, fence: Fence) -> Result<(), Error> {
        let mut result = Ok(());
        for entry in self.entries_of(volumes) {
            let is_lifted_already = fence == Fence::Lifted && entry.fence == Some(fence);
            if matches!(entry.stage, Stage::Preparing | Stage::Superseded) || is_lifted_already {
                continue;
            }

            let written = self.write(&entry, fence).await;
            self.update(&entry.task.id, |entry| {
                entry.fence = written.is_ok().then_some(fence);
                if written.is_ok() && fence.is_open(Instant::now()) {
                    entry.stage = Stage::Started;
                }
            });
            result = result.and(written);
        }
        result
    }

    /// Lets the tasks of a lease that has ended do without one.
    pub(super) async fn release(&self, lease: &Lease) -> Result<(), Error> {
        // A task that is still preparing may have the fence of an earlier process.
        for entry in self.entries_of(&lease.volumes) {
            if entry.stage != Stage::Superseded {
                self.write(&entry, Fence::Lifted).await?;
            }
        }
        self.state.send_modify(|state| _ = state.leases.remove(&lease.id));
        Ok(())
    }

    /// Cuts off the present tasks of these volumes for good.
    pub(super) async fn supersede(&self, volumes: &Volumes) -> Result<(), Error> {
        for entry in self.entries_of(volumes) {
            if entry.stage == Stage::Started && entry.can_be_fenced {
                self.write(&entry, Fence::OpenUntil(Instant::now())).await?;
            }
            self.update(&entry.task.id, |entry| entry.stage = Stage::Superseded);
        }
        Ok(())
    }

    async fn write(&self, entry: &Entry, fence: Fence) -> Result<(), Error> {
        let sandbox = sandbox_key(&entry.task.id);
        match (self.fences.as_ref().filter(|_| entry.can_be_fenced), fence) {
            (Some(fences), Fence::OpenUntil(deadline)) => Ok(fences.open_until(&sandbox, deadline).await?),
            (Some(fences), Fence::Lifted) => Ok(fences.lift(&sandbox).await?),
            (None, Fence::OpenUntil(_)) => Err(Error::Unfenceable(entry.task.id.clone())),
            (None, Fence::Lifted) => Ok(()),
        }
    }

    fn entries_of(&self, volumes: &Volumes) -> Vec<Entry> {
        self.state.borrow().tasks.values().filter(|entry| entry.task.uses_any(volumes)).cloned().collect()
    }

    fn update(&self, task: &TaskId, change: impl FnOnce(&mut Entry)) {
        self.state.send_if_modified(|state| state.tasks.get_mut(task).map(change).is_some());
    }
}

impl Ticket {
    /// Records that an earlier process has started the task.
    pub fn adopt(&self) {
        self.gate.update(&self.task, |entry| entry.stage = Stage::Started);
    }

    /// Returns whether the task may start. Its sandbox must be complete.
    pub fn try_pass(&self) -> bool {
        let mut has_passed = false;
        self.gate.state.send_if_modified(|State { leases, tasks }| {
            let entry = tasks.get_mut(&self.task).expect("a ticket keeps its entry");
            if matches!(entry.stage, Stage::Preparing | Stage::Waiting) {
                let needs_lease = leases.values().any(|volumes| entry.task.uses_any(volumes));
                entry.stage = if needs_lease { Stage::Waiting } else { Stage::Started };
            }
            has_passed = entry.stage == Stage::Started;
            false
        });
        has_passed
    }

    pub async fn until_passed(&self) {
        let mut changes = self.gate.state.subscribe();
        self.gate.arrivals.notify_waiters();
        while !self.try_pass() {
            changes.changed().await.expect("a ticket keeps its gate");
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.gate.state.send_modify(|state| _ = state.tasks.remove(&self.task));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lease::{Grantor, Timing};
    use proto::model::{Meta, Slot};

    use super::*;
    use crate::task::samples;

    /// Returns a gate without a kernel, which requires a lease for the volumes of the slots 1 and 2.
    fn gate() -> (Arc<Gate>, Lease) {
        let lease = Lease {
            id: "lease".into(),
            meta: Meta::default(),
            volumes: ["web.1:/srv".into(), "web.2:/srv".into()].into(),
            holder: "n1".into(),
            standby: "n2".into(),
            timing: Timing { length: Duration::from_hours(1) },
            managers: Grantor::default(),
            lost_at: None,
            has_expired: false,
        };
        let gate = Arc::new(Gate::new(None));
        gate.require(&lease);
        (gate, lease)
    }

    fn ticket(gate: &Arc<Gate>, slot: u64) -> Ticket {
        let task = Task::try_from(samples::wire_task(&format!("task{slot}"))).unwrap();
        gate.register(&Task { slot: Slot(slot), ..task }, true)
    }

    #[tokio::test]
    async fn a_task_that_gets_no_fence_waits_for_a_waiver() {
        let (gate, lease) = gate();
        let tickets = [1, 3].map(|slot| ticket(&gate, slot));
        assert_eq!(tickets.each_ref().map(Ticket::try_pass), [false, true]);

        let renewal = Fence::OpenUntil(Instant::now() + lease.timing.length);
        gate.set_fence(&lease.volumes, renewal).await.unwrap_err();
        assert!(!tickets[0].try_pass());

        gate.set_fence(&lease.volumes, Fence::Lifted).await.unwrap();
        assert!(tickets[0].try_pass());
    }

    #[tokio::test]
    async fn the_end_of_a_lease_frees_only_the_tasks_whose_data_are_still_live() {
        let (gate, lease) = gate();
        let tickets = [1, 2].map(|slot| ticket(&gate, slot));

        gate.supersede(&["web.1:/srv".into()].into()).await.unwrap();
        gate.release(&lease).await.unwrap();
        assert_eq!(tickets.each_ref().map(Ticket::try_pass), [false, true]);
    }
}
