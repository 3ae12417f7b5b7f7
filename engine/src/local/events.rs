//! The recent changes to this machine's objects, and on a manager to those of the swarm, for `docker events`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use tokio::sync::broadcast;

/// The number of past events that are kept. A subscriber may fall behind by as many.
const KEPT: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Container,
    Image,
    Network,
    Volume,
    Node,
    Service,
    SwarmNetwork,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub time: SystemTime,
    pub kind: Kind,
    /// Docker's word for the change, such as `start` or `health_status: healthy`.
    pub action: String,
    pub id: String,
    pub attributes: BTreeMap<String, String>,
}

#[derive(Clone)]
pub struct Events {
    past: Arc<Mutex<VecDeque<Arc<Event>>>>,
    live: broadcast::Sender<Arc<Event>>,
}

impl Default for Events {
    fn default() -> Self {
        Self { past: Arc::default(), live: broadcast::Sender::new(KEPT) }
    }
}

impl Events {
    pub fn publish(&self, kind: Kind, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        let mut past = self.past.lock();
        let (action, id) = (action.to_owned(), id.to_owned());
        let event = Arc::new(Event { time: SystemTime::now(), kind, action, id, attributes });
        if past.len() == KEPT {
            past.pop_front();
        }
        past.push_back(event.clone());
        // There may be no subscriber.
        let _ = self.live.send(event);
    }

    /// The past events, oldest first, and a receiver for exactly those that follow them.
    pub fn subscribe(&self) -> (Vec<Arc<Event>>, broadcast::Receiver<Arc<Event>>) {
        let past = self.past.lock();
        (past.iter().cloned().collect(), self.live.subscribe())
    }
}
