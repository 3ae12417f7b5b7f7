//! One exec: its settings, and how far it has come.

use tokio::sync::watch;

use super::Target;
use crate::events::Events;
use crate::name::random_id;
use crate::runtime::{ExecConfig, ProcessId};

#[derive(Debug)]
pub struct Exec {
    pub id: String,
    pub container: Target,
    pub config: ExecConfig,
    pub detach_keys: String,
    pub(super) state: watch::Sender<ExecState>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExecState {
    Created,
    Starting,
    Running {
        pid: u32,
    },
    /// `pid` is 0 if the process could not be started.
    Exited {
        pid: u32,
        code: u32,
    },
}

impl Exec {
    pub(super) fn new(container: Target, config: ExecConfig, detach_keys: String) -> Self {
        Self {
            id: random_id(),
            container,
            config,
            detach_keys,
            state: watch::Sender::new(ExecState::Created),
        }
    }

    pub fn state(&self) -> ExecState {
        *self.state.borrow()
    }

    pub(super) fn process(&self) -> ProcessId<'_> {
        ProcessId { container: &self.container.id, exec: &self.id }
    }

    pub(super) async fn wait_for(&self, is_reached: fn(&ExecState) -> bool) -> ExecState {
        *self.state.subscribe().wait_for(is_reached).await.expect("the sender is a part of the exec")
    }

    pub(super) async fn exited(&self) {
        self.wait_for(|state| matches!(state, ExecState::Exited { .. })).await;
    }

    pub(super) fn publish(&self, events: &Events, action: &str) {
        let action = format!("{action}: {}", self.config.command.join(" "));
        self.container.events.publish(events, &action, &[("execID", self.id.clone())]);
    }
}
