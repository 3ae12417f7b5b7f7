//! Decides for how long a node is avoided after it could not start tasks.
//!
//! The pause is as long as the trouble has lasted so far, so it doubles with each attempt, however many tasks one has.

use std::time::{Duration, SystemTime};

use proto::model::{Task, TaskState};

/// The first pause outlasts the replacement of the tasks that have failed.
const MIN_PAUSE: Duration = Duration::from_secs(10);
/// After a repair, the node gets tasks again within this time.
const MAX_PAUSE: Duration = Duration::from_secs(120);

/// The recent attempts of one node to start tasks.
#[derive(Default)]
pub struct NodeFaults {
    faults: Vec<SystemTime>,
    /// The creation of the newest task that runs. Faults before it are over.
    last_success: Option<SystemTime>,
}

impl NodeFaults {
    pub fn count(&mut self, task: &Task) {
        if task.status.is_node_fault() {
            self.faults.push(task.status.since());
        } else if matches!(task.status.state, TaskState::Running | TaskState::Complete) {
            self.last_success = self.last_success.max(Some(task.meta.created_at));
        }
    }

    pub fn is_avoided(&self, now: SystemTime) -> bool {
        let faults = || self.faults.iter().copied().filter(|at| Some(*at) >= self.last_success);
        let Some((first, last)) = faults().min().zip(faults().max()) else { return false };
        now < last + last.duration_since(first).unwrap_or_default().clamp(MIN_PAUSE, MAX_PAUSE)
    }
}
