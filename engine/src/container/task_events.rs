//! Derives the events of tasks from the calls that the worker makes to [`Containers`](super::Containers).
//!
//! A client may see the end of a container several times and by several calls, and it is published once.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::events::{ContainerEvents, Events};
use crate::owner::TASK_NAME_LABEL;
use crate::runtime::{ContainerConfig, ContainerState, Exit, Status};

/// The exit code of a container that was killed by its removal.
const KILLED: u32 = 137;

#[derive(Clone)]
pub(crate) struct TaskEvents {
    events: Events,
    tracked: Arc<Mutex<HashMap<String, Tracked>>>,
}

struct Tracked {
    events: ContainerEvents,
    is_running: bool,
}

impl Tracked {
    fn new(id: &str, image: &str, labels: &BTreeMap<String, String>) -> Self {
        let name = labels.get(TASK_NAME_LABEL).map_or(id, String::as_str);
        Self { events: ContainerEvents::new(id, name, image, labels), is_running: false }
    }
}

impl TaskEvents {
    pub fn new(events: Events) -> Self {
        Self { events, tracked: Arc::default() }
    }

    pub fn created(&self, config: &ContainerConfig) {
        let tracked = Tracked::new(&config.id, &config.image, &config.labels);
        tracked.events.publish(&self.events, "create", &[]);
        self.tracked.lock().insert(config.id.clone(), tracked);
    }

    /// Learns of a container that an earlier process has created, or of a change that no other call has shown.
    pub fn observed(&self, ContainerState { id, image, labels, status }: &ContainerState) {
        let is_running = matches!(status, Status::Running { .. });
        self.tracked
            .lock()
            .entry(id.clone())
            .or_insert_with(|| Tracked { is_running, ..Tracked::new(id, image, labels) });
        if let Status::Exited(exit) = status {
            self.exited(id, exit);
        }
    }

    pub fn started(&self, id: &str) {
        if let Some(container) = self.set_running(id, true) {
            container.publish(&self.events, "start", &[]);
        }
    }

    pub fn stopped(&self, id: &str) {
        if let Some(tracked) = self.tracked.lock().get(id).filter(|tracked| tracked.is_running) {
            tracked.events.publish(&self.events, "stop", &[]);
        }
    }

    pub fn exited(&self, id: &str, exit: &Exit) {
        self.died(id, exit.code, exit.oom);
    }

    pub fn removed(&self, id: &str) {
        self.died(id, KILLED, false);
        if let Some(tracked) = self.tracked.lock().remove(id) {
            tracked.events.publish(&self.events, "destroy", &[]);
        }
    }

    fn died(&self, id: &str, code: u32, oom: bool) {
        if let Some(container) = self.set_running(id, false) {
            container.exited(&self.events, code, oom, None);
        }
    }

    /// Returns the container's publisher if this is a change.
    fn set_running(&self, id: &str, is_running: bool) -> Option<ContainerEvents> {
        let mut tracked = self.tracked.lock();
        let tracked = tracked.get_mut(id).filter(|tracked| tracked.is_running != is_running)?;
        tracked.is_running = is_running;
        Some(tracked.events.clone())
    }
}
