//! The latest status of every task of this node, and whether a manager has acknowledged it.
//!
//! Runners report statuses here; the session sends those that are not acknowledged.
//!
//! Invariant: the state of a task never goes back, and a status that was not acknowledged is sent to the next manager.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::model::{MountFacts, TaskId, TaskState, TaskStatus};
use tokio::sync::watch;

#[derive(Debug, Clone, Default)]
pub struct TaskStatuses {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    entries: Mutex<BTreeMap<TaskId, Entry>>,
    /// The number of changes so far.
    changes: watch::Sender<u64>,
}

#[derive(Debug)]
struct Entry {
    status: TaskStatus,
    /// Grows with each change, so that the acknowledgement of an older status does not count for a newer one.
    revision: u64,
    is_acknowledged: bool,
}

/// A status to send to a manager.
#[derive(Debug, Clone)]
pub struct Update {
    pub task: TaskId,
    pub status: TaskStatus,
    revision: u64,
}

impl TaskStatuses {
    /// Takes over the new status of a task. It is ignored if its state is behind the one reported before.
    pub fn report(&self, task: &TaskId, status: TaskStatus) {
        let mut entries = self.shared.entries.lock();
        let revision = match entries.get(task) {
            Some(entry) if entry.status.state > status.state => return,
            Some(entry) => entry.revision + 1,
            None => 0,
        };
        entries.insert(task.clone(), Entry { status, revision, is_acknowledged: false });
        drop(entries);
        self.notify();
    }

    /// Sends the status of a task again if `known`, the state that a manager has of it, is behind.
    pub fn resend_if_behind(&self, task: &TaskId, known: TaskState) {
        let mut entries = self.shared.entries.lock();
        if let Some(entry) = entries.get_mut(task).filter(|entry| known < entry.status.state) {
            entry.is_acknowledged = false;
        }
        drop(entries);
        self.notify();
    }

    /// Sends the status of a task again if it names kept data, which a manager of an earlier release may have dropped.
    pub fn resend_kept_data(&self, task: &TaskId) {
        let mut entries = self.shared.entries.lock();
        let Some(entry) = entries.get_mut(task).filter(|entry| entry.status.keeps_data()) else { return };
        entry.is_acknowledged = false;
        drop(entries);
        self.notify();
    }

    /// Sends the last status of a task again, with new facts about its mounts.
    pub fn report_mounts(&self, task: &TaskId, mounts: MountFacts) {
        let last = self.shared.entries.lock().get(task).map(|entry| entry.status.clone());
        let Some(mut status) = last else { return };
        if let Some(container) = &mut status.container {
            container.mounts = mounts;
            self.report(task, status);
        }
    }

    /// Sends the last status of a task again. `status` is used if there is none.
    pub fn resend_or_report(&self, task: &TaskId, status: impl FnOnce() -> TaskStatus) {
        let last = self.shared.entries.lock().get(task).map(|entry| entry.status.clone());
        self.report(task, last.unwrap_or_else(status));
    }

    pub fn remove(&self, task: &TaskId) {
        self.shared.entries.lock().remove(task);
        self.notify();
    }

    /// At most `max` statuses that no manager has acknowledged.
    pub fn unacknowledged(&self, max: usize) -> Vec<Update> {
        let entries = self.shared.entries.lock();
        let unacknowledged = entries.iter().filter(|(_, entry)| !entry.is_acknowledged).take(max);
        let update = |(task, entry): (&TaskId, &Entry)| Update {
            task: task.clone(),
            status: entry.status.clone(),
            revision: entry.revision,
        };
        unacknowledged.map(update).collect()
    }

    /// A manager has made `updates` durable.
    pub fn acknowledge(&self, updates: &[Update]) {
        let mut entries = self.shared.entries.lock();
        for update in updates {
            let entry = entries.get_mut(&update.task);
            if let Some(entry) = entry.filter(|entry| entry.revision == update.revision) {
                entry.is_acknowledged = true;
            }
        }
        drop(entries);
        self.notify();
    }

    /// Changes with every status and every acknowledgement.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.changes.subscribe()
    }

    /// Resolves once every task of this node has ended.
    pub async fn until_all_ended(&self) {
        self.until(|entries| entries.values().all(|entry| entry.status.state.is_terminal())).await;
    }

    /// Resolves once a manager has acknowledged the latest status of `task`.
    pub async fn until_acknowledged(&self, task: &TaskId) {
        self.until(|entries| entries.get(task).is_none_or(|entry| entry.is_acknowledged)).await;
    }

    /// Resolves once a manager has acknowledged the latest status of every task.
    pub async fn until_all_acknowledged(&self) {
        self.until(|entries| entries.values().all(|entry| entry.is_acknowledged)).await;
    }

    async fn until(&self, condition: impl Fn(&BTreeMap<TaskId, Entry>) -> bool) {
        let mut changes = self.changes();
        // The sender lives as long as self.
        let _ = changes.wait_for(|_| condition(&self.shared.entries.lock())).await;
    }

    fn notify(&self) {
        self.shared.changes.send_modify(|count| *count += 1);
    }

    /// The number of tasks in `state`.
    pub fn count(&self, state: TaskState) -> usize {
        self.shared.entries.lock().values().filter(|entry| entry.status.state == state).count()
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use futures_util::FutureExt;

    use super::*;

    fn status(state: TaskState) -> TaskStatus {
        TaskStatus::new(state, state.name(), SystemTime::UNIX_EPOCH)
    }

    fn states(statuses: &TaskStatuses) -> Vec<TaskState> {
        statuses.unacknowledged(10).iter().map(|update| update.status.state).collect()
    }

    #[test]
    fn only_the_latest_status_is_sent_and_its_state_never_goes_back() {
        let (statuses, task) = (TaskStatuses::default(), TaskId::from("t1"));
        statuses.report(&task, status(TaskState::Accepted));
        let first = statuses.unacknowledged(10);
        statuses.report(&task, status(TaskState::Running));
        statuses.report(&task, status(TaskState::Ready));
        assert_eq!(states(&statuses), [TaskState::Running]);
        statuses.acknowledge(&first);
        assert_eq!(states(&statuses), [TaskState::Running], "an old acknowledgement does not count");
        assert!(statuses.until_acknowledged(&task).now_or_never().is_none());
        statuses.acknowledge(&statuses.unacknowledged(10));
        assert!(states(&statuses).is_empty());
        statuses.until_acknowledged(&task).now_or_never().unwrap();
    }

    #[test]
    fn a_status_is_sent_again_to_a_manager_that_is_behind() {
        let (statuses, task) = (TaskStatuses::default(), TaskId::from("t1"));
        statuses.report(&task, status(TaskState::Running));
        statuses.acknowledge(&statuses.unacknowledged(10));
        statuses.resend_if_behind(&task, TaskState::Running);
        assert!(states(&statuses).is_empty());
        statuses.resend_if_behind(&task, TaskState::Assigned);
        assert_eq!(states(&statuses), [TaskState::Running]);
    }
}
