//! The result of planning one service, to which each part of the orchestrator adds its actions.

use std::time::SystemTime;

use proto::model::{RestartPolicy, Task, TaskState};

use super::Action;
use crate::rules::tasks::restart;
use crate::rules::tasks::slot::SlotTasks;

#[derive(Debug, Default)]
pub(super) struct ServicePlan {
    pub(super) actions: Vec<Action>,
    /// The time at which the service is planned again even if nothing has changed.
    pub(super) wake_up: Option<SystemTime>,
}

impl ServicePlan {
    pub(super) fn raise_desired_state(&mut self, task: &Task, desired: TaskState) {
        if task.desired < desired {
            self.actions.push(Action::RaiseDesiredState { task: task.id.clone(), desired });
        }
    }

    /// Users see the error of the last task, which otherwise would not tell that no other one follows.
    pub(super) fn say_if_given_up(&mut self, slot: &SlotTasks<'_>, policy: &RestartPolicy) {
        let given_up = restart::given_up(slot, policy);
        if let Some((task, note)) = given_up.filter(|(task, _)| !task.status.is_given_up) {
            self.actions.push(Action::GiveUp { task: task.id.clone(), note });
        }
    }

    pub(super) fn wake_up_at(&mut self, at: SystemTime) {
        self.wake_up = Some(self.wake_up.map_or(at, |earlier| earlier.min(at)));
    }
}
