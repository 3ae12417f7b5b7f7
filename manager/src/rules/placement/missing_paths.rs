//! Derives which nodes lack the source of a bind mount from the tasks that they have rejected for it.
//!
//! The last rejection of each node is all that is known, so the reaper keeps it whatever the history limit is. It holds
//! for the tasks of the same spec, and only for those of the same slot if the path depends on the task.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, SystemTime};

use proto::model::Mount;
use proto::model::MountType;
use proto::model::{Node, NodeId, Slot, Task, TaskId, TaskSpec, TaskState};
use raft_store::Tables;

use crate::rules::volumes::affinity::has_placeholder;

/// The time until a node is tried again. Each node that lacks the path adds a second, so that a large swarm has no more
/// attempts than one in a second.
const MIN_PAUSE: Duration = Duration::from_secs(30);
const MAX_PAUSE: Duration = Duration::from_secs(10 * 60);

/// After this time the node counts as any other.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(15 * 60);

/// The most nodes that the reason of a waiting task names.
const MAX_NAMED_NODES: usize = 10;

/// The last rejection of each node that lacks a path.
#[derive(Default)]
pub struct MissingPaths<'a>(HashMap<&'a NodeId, &'a Task>);

impl<'a> MissingPaths<'a> {
    /// Finds the nodes that lack a path of `task`.
    pub fn of(view: &'a Tables, task: &Task, now: SystemTime) -> Self {
        match slot_of(task) {
            Some(slot) => {
                Self::among(view.tasks().by_slot(&task.service, slot).map(|task| &**task), task, now)
            }
            None => Self::of_all_slots(view, task, now),
        }
    }

    /// Finds the nodes that lack a path of any task with the spec of `task`.
    pub fn of_all_slots(view: &'a Tables, task: &Task, now: SystemTime) -> Self {
        Self::among(view.tasks().by_service(&task.service).map(|task| &**task), task, now)
    }

    fn among(tasks: impl Iterator<Item = &'a Task>, like: &Task, now: SystemTime) -> Self {
        if !has_bind_mounts(&like.spec) {
            return Self::default();
        }
        // A task that has run since shows that the path is there now.
        let tells = |task: &&Task| {
            (is_rejection(task, now) || matches!(task.status.state, TaskState::Running | TaskState::Complete))
                && (task.spec_version == like.spec_version || task.spec == like.spec)
        };
        let mut tasks: Vec<&Task> = tasks.filter(tells).collect();
        tasks.sort_by_key(|task| (task.status.since(), task.status.state));
        let mut last: HashMap<_, _> =
            tasks.into_iter().filter_map(|task| Some((task.node.as_ref()?, task))).collect();
        last.retain(|_, task| task.status.is_missing_path());
        Self(last)
    }

    /// The time from which on the node is tried again; `None` if it is not known to lack a path.
    pub fn retry_at(&self, node: &NodeId) -> Option<SystemTime> {
        let pause = (MIN_PAUSE + Duration::from_secs(self.0.len() as u64)).min(MAX_PAUSE);
        self.0.get(node).map(|task| task.status.since() + pause)
    }

    pub fn next_retry(&self, now: SystemTime) -> Option<SystemTime> {
        self.0.keys().filter_map(|node| self.retry_at(node)).filter(|at| *at > now).min()
    }

    /// Repeats the errors, which name the paths, each with its nodes.
    pub fn explain<'n>(&self, nodes: impl Iterator<Item = &'n Node>) -> String {
        let lacking =
            nodes.filter_map(|node| Some((self.0.get(&node.id)?.status.err.as_str(), node.hostname())));
        let mut lacking: Vec<(&str, &str)> = lacking.collect();
        lacking.sort_unstable();
        let others = lacking.len().saturating_sub(MAX_NAMED_NODES);
        lacking.truncate(MAX_NAMED_NODES);
        let errors = lacking.chunk_by(|a, b| a.0 == b.0).map(|same| {
            let hostnames: Vec<&str> = same.iter().map(|(_, hostname)| *hostname).collect();
            format!("{} on {}", same[0].0, hostnames.join(", "))
        });
        let others = if others == 0 { String::new() } else { format!(" and {others} more") };
        format!("{}{others}", Vec::from_iter(errors).join(", "))
    }
}

fn has_bind_mounts(spec: &TaskSpec) -> bool {
    bind_mounts(spec).next().is_some()
}

/// The slot of the task, if its paths differ from those of other slots.
pub fn slot_of(task: &Task) -> Option<Slot> {
    let differs = bind_mounts(&task.spec).any(|mount| has_placeholder(&mount.source, ".Task."));
    Some(task.slot).filter(|slot| differs && *slot != Slot(0))
}

/// The tasks of one service from which missing paths are derived.
pub fn needed_rejections<'a>(tasks: impl Iterator<Item = &'a Task>, now: SystemTime) -> HashSet<&'a TaskId> {
    let mut rejections: Vec<&Task> = tasks.filter(|task| is_rejection(task, now)).collect();
    rejections.sort_by_key(|task| task.status.since());
    let by_scope =
        rejections.into_iter().map(|task| ((task.spec_version, slot_of(task), &task.node), &task.id));
    by_scope.collect::<HashMap<_, _>>().into_values().collect()
}

fn is_rejection(task: &Task, now: SystemTime) -> bool {
    task.status.is_missing_path() && now < task.status.since() + FORGOTTEN_AFTER
}

fn bind_mounts(spec: &TaskSpec) -> impl Iterator<Item = &Mount> {
    spec.container.mounts_of(MountType::Bind)
}
