//! Delays the start of a task whose volumes can fail over, until this node holds their lease.

use std::time::SystemTime;

use proto::model::{TaskState, TaskStatus};

use super::{Runner, RunnerContext};
use crate::leases::Ticket;
use crate::task::assigned::AssignedTask;
use crate::task::step::{Container, Progress};

pub(super) fn register(
    context: &RunnerContext,
    assigned: &AssignedTask,
    progress: &Progress,
) -> Option<Ticket> {
    let runs = matches!(progress.container, Container::Running { .. });
    if progress.state.is_terminal() && !runs {
        return None;
    }

    let ticket = context.gate.register(&assigned.task, assigned.can_be_fenced());
    if runs {
        ticket.adopt();
    }
    Some(ticket)
}

impl Runner {
    pub(super) async fn until_leased(&mut self) {
        let Some(ticket) = self.ticket.as_ref().filter(|ticket| !ticket.try_pass()) else { return };

        // Other tasks start meanwhile.
        self.permit = None;
        let state = self.progress.state.max(TaskState::Preparing);
        let status = TaskStatus::new(state, "waiting for the lease of its volumes", SystemTime::now());
        self.context.statuses.report(self.id(), status);
        ticket.until_passed().await;
    }
}
