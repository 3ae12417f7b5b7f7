//! Publishes the life of the containers that a client drives through [`Containers`](super::Containers).
//!
//! A client may see the end of a container several times and by several calls, and it is published once.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::events::{Events, Kind};
use crate::owner::TASK_NAME_LABEL;
use crate::runtime::{ContainerConfig, ContainerState, Exit, Status};

/// The exit code of a container that was killed by its removal.
const KILLED: u32 = 137;

#[derive(Clone, Default)]
pub(crate) struct ContainerEvents {
    pub events: Events,
    tracked: Arc<Mutex<HashMap<String, Tracked>>>,
}

struct Tracked {
    attributes: BTreeMap<String, String>,
    is_running: bool,
}

impl Tracked {
    fn new(id: &str, image: &str, labels: &BTreeMap<String, String>) -> Self {
        let name = labels.get(TASK_NAME_LABEL).map_or(id, String::as_str);
        let mut attributes = labels.clone();
        attributes.extend([("name".to_owned(), name.to_owned()), ("image".to_owned(), image.to_owned())]);
        Self { attributes, is_running: false }
    }
}

impl ContainerEvents {
    pub fn created(&self, config: &ContainerConfig) {
        let tracked = Tracked::new(&config.id, &config.image, &config.labels);
        self.publish("create", &config.id, tracked.attributes.clone());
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
        if let Some(attributes) = self.set_running(id, true) {
            self.publish("start", id, attributes);
        }
    }

    pub fn stopped(&self, id: &str) {
        if let Some(tracked) = self.tracked.lock().get(id).filter(|tracked| tracked.is_running) {
            self.publish("stop", id, tracked.attributes.clone());
        }
    }

    pub fn exited(&self, id: &str, exit: &Exit) {
        self.died(id, exit.code, exit.oom);
    }

    pub fn removed(&self, id: &str) {
        self.died(id, KILLED, false);
        if let Some(tracked) = self.tracked.lock().remove(id) {
            self.publish("destroy", id, tracked.attributes);
        }
    }

    fn died(&self, id: &str, code: u32, oom: bool) {
        let Some(mut attributes) = self.set_running(id, false) else { return };
        if oom {
            self.publish("oom", id, attributes.clone());
        }
        attributes.insert("exitCode".to_owned(), code.to_string());
        self.publish("die", id, attributes);
    }

    /// Returns the attributes of the container if this is a change.
    fn set_running(&self, id: &str, is_running: bool) -> Option<BTreeMap<String, String>> {
        let mut tracked = self.tracked.lock();
        let tracked = tracked.get_mut(id).filter(|tracked| tracked.is_running != is_running)?;
        tracked.is_running = is_running;
        Some(tracked.attributes.clone())
    }

    fn publish(&self, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        self.events.publish(Kind::Container, action, id, attributes);
    }
}
