//! The recent changes to this machine's objects, and on a manager to those of the swarm, for `docker events`.

use std::cell::LazyCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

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
    Secret,
    Config,
    Task,
}

impl Kind {
    /// The type in Docker's API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Container => "container",
            Self::Image => "image",
            Self::Network | Self::SwarmNetwork => "network",
            Self::Volume => "volume",
            Self::Node => "node",
            Self::Service => "service",
            Self::Secret => "secret",
            Self::Config => "config",
            Self::Task => "task",
        }
    }

    pub const fn scope(self) -> &'static str {
        match self {
            Self::Container | Self::Image | Self::Network | Self::Volume => "local",
            Self::Node | Self::Service | Self::SwarmNetwork | Self::Secret | Self::Config | Self::Task => {
                "swarm"
            }
        }
    }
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

#[derive(Clone, Default)]
pub struct Events {
    objects: Feed,
    /// One large service has thousands of these, which must not displace the others.
    tasks: Feed,
}

type LazyEvent = LazyCell<Arc<Event>, Box<dyn FnOnce() -> Arc<Event> + Send>>;

#[derive(Clone)]
struct Feed {
    past: Arc<Mutex<VecDeque<LazyEvent>>>,
    live: broadcast::Sender<Arc<Event>>,
}

impl Default for Feed {
    fn default() -> Self {
        Self { past: Arc::default(), live: broadcast::Sender::new(KEPT) }
    }
}

impl Events {
    pub fn publish(&self, kind: Kind, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        let (action, id) = (action.to_owned(), id.to_owned());
        self.publish_lazily(kind, move |time| Event { time, kind, action, id, attributes });
    }

    /// Builds the event only if a subscriber reads it. `build` gets the time of this call.
    pub fn publish_lazily(&self, kind: Kind, build: impl FnOnce(SystemTime) -> Event + Send + 'static) {
        let feed = if kind == Kind::Task { &self.tasks } else { &self.objects };
        let mut past = feed.past.lock();
        let time = SystemTime::now();
        let event = LazyEvent::new(Box::new(move || Arc::new(build(time))));
        if feed.live.receiver_count() > 0 {
            // The last subscriber may just have left.
            let _ = feed.live.send(Arc::clone(&event));
        }
        if past.len() == KEPT {
            past.pop_front();
        }
        past.push_back(event);
    }

    /// Subscribes to all events but those of tasks.
    pub fn subscribe(&self) -> Subscription {
        self.objects.subscribe()
    }

    pub fn subscribe_to_tasks(&self) -> Subscription {
        self.tasks.subscribe()
    }
}

/// The past events, oldest first, and a receiver for exactly those that follow them.
pub type Subscription = (Vec<Arc<Event>>, broadcast::Receiver<Arc<Event>>);

impl Feed {
    fn subscribe(&self) -> Subscription {
        let past = self.past.lock();
        (past.iter().map(|event| Arc::clone(event)).collect(), self.live.subscribe())
    }
}

/// Publishes the events of one container, whoever owns it.
#[derive(Debug, Clone, Default)]
pub struct ContainerEvents {
    id: String,
    attributes: BTreeMap<String, String>,
}

impl ContainerEvents {
    pub(crate) fn new(id: &str, name: &str, image: &str, labels: &BTreeMap<String, String>) -> Self {
        let mut attributes = labels.clone();
        attributes.extend([("name".to_owned(), name.to_owned()), ("image".to_owned(), image.to_owned())]);
        Self { id: id.to_owned(), attributes }
    }

    /// The attributes that each event has.
    pub(crate) fn attributes(&self) -> &BTreeMap<String, String> {
        &self.attributes
    }

    pub(crate) fn publish(&self, events: &Events, action: &str, details: &[(&str, String)]) {
        let mut attributes = self.attributes.clone();
        attributes.extend(details.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        events.publish(Kind::Container, action, &self.id, attributes);
    }

    /// `length` is the duration of the run, if the owner knows it.
    pub(crate) fn exited(&self, events: &Events, code: u32, oom: bool, length: Option<Duration>) {
        if oom {
            self.publish(events, "oom", &[]);
        }
        let mut details = vec![("exitCode", code.to_string())];
        details.extend(length.map(|length| ("execDuration", length.as_secs().to_string())));
        self.publish(events, "die", &details);
    }
}
