//! Derives the events of tasks, which of them run and their health, from the calls that the worker makes to
//! [`Containers`](super::Containers).
//!
//! A client may see the end of a container several times and by several calls, and it is published once.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

use crate::events::{ContainerEvents, Events};
use crate::health::Health;
use crate::owner::{SERVICE_ID_LABEL, TASK_NAME_LABEL};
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
    /// The process and the time of its start, while it runs.
    process: Option<(u32, SystemTime)>,
    /// `None` without a health check.
    health: Option<Health>,
}

#[derive(Debug, Clone)]
pub struct RunningTask {
    pub id: String,
    pub name: String,
    pub service_id: String,
    pub pid: u32,
    pub started_at: SystemTime,
}

impl Tracked {
    fn new(id: &str, image: &str, labels: &BTreeMap<String, String>) -> Self {
        let name = labels.get(TASK_NAME_LABEL).map_or(id, String::as_str);
        Self { events: ContainerEvents::new(id, name, image, labels), process: None, health: None }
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
        let process = || match status {
            Status::Running { pid } => Some((*pid, start_time(*pid).unwrap_or_else(SystemTime::now))),
            _ => None,
        };
        self.tracked
            .lock()
            .entry(id.clone())
            .or_insert_with(|| Tracked { process: process(), ..Tracked::new(id, image, labels) });
        if let Status::Exited(exit) = status {
            self.exited(id, exit);
        }
    }

    pub fn started(&self, id: &str, pid: u32) {
        if let Some(container) = self.set_process(id, Some((pid, SystemTime::now()))) {
            container.publish(&self.events, "start", &[]);
        }
    }

    /// The first report is no event: the task is starting, or an earlier process has published its status.
    pub fn checked(&self, id: &str, health: &Health) {
        let mut tracked = self.tracked.lock();
        let Some(tracked) = tracked.get_mut(id) else { return };

        let before = tracked.health.replace(health.clone());
        if before.is_some_and(|before| before.status != health.status) {
            tracked.events.publish(&self.events, &format!("health_status: {}", health.status.as_str()), &[]);
        }
    }

    pub fn health(&self, id: &str) -> Option<Health> {
        self.tracked.lock().get(id)?.health.clone()
    }

    pub fn stopped(&self, id: &str) {
        if let Some(tracked) = self.tracked.lock().get(id).filter(|tracked| tracked.process.is_some()) {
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

    pub fn running(&self) -> Vec<RunningTask> {
        let task = |(id, tracked): (&String, &Tracked)| {
            let (pid, started_at) = tracked.process?;
            let label = |name| tracked.events.attributes().get(name).cloned();
            Some(RunningTask {
                id: id.clone(),
                name: label(TASK_NAME_LABEL)?,
                service_id: label(SERVICE_ID_LABEL)?,
                pid,
                started_at,
            })
        };
        self.tracked.lock().iter().filter_map(task).collect()
    }

    fn died(&self, id: &str, code: u32, oom: bool) {
        if let Some(container) = self.set_process(id, None) {
            container.exited(&self.events, code, oom, None);
        }
    }

    /// Returns the container's publisher if this is a change.
    fn set_process(&self, id: &str, process: Option<(u32, SystemTime)>) -> Option<ContainerEvents> {
        let mut tracked = self.tracked.lock();
        let tracked = tracked.get_mut(id).filter(|tracked| tracked.process.is_some() != process.is_some())?;
        tracked.process = process;
        Some(tracked.events.clone())
    }
}

fn start_time(pid: u32) -> Option<SystemTime> {
    let ticks = procfs::process::Process::new(pid.cast_signed()).ok()?.stat().ok()?.starttime;
    let seconds = procfs::boot_time_secs().ok()? + ticks / procfs::ticks_per_second();
    Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
}
