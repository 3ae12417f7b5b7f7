//! Decides what the tasks of a sandbox, and the growth of its volumes, say about the backup.
//!
//! Invariant: only a health check on data from the backup makes it pass.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use proto::backup::verification::Verdict;
use proto::copy::LiveData;
use proto::model::{Task, TaskId, TaskState, VolumeName};
use raft_store::Tables;

use super::sandbox::Member;
use crate::rules::tasks::slot::cause;

const MAX_FAILED_TASKS: usize = 3;
/// A task without a health check must keep running for this long.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// A volume that grows to this many times its size was probably initialised anew.
const SUSPECT_GROWTH: u64 = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub kind: FindingKind,
    pub text: String,
    /// The task whose output may explain a failure.
    pub task: Option<TaskId>,
}

/// The last kind among the findings decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FindingKind {
    /// Nothing speaks for or against the backup.
    Remark,
    Healthy,
    /// A health check may have passed without the backup's data.
    Doubt,
    /// The service could not even start, which says nothing about the backup.
    Obstacle,
    Failure,
}

impl Finding {
    pub const fn new(kind: FindingKind, text: String) -> Self {
        Self { kind, text, task: None }
    }
}

pub(super) fn verdict(findings: &[Finding]) -> Option<Verdict> {
    match findings.iter().map(|finding| finding.kind).max() {
        None | Some(FindingKind::Remark | FindingKind::Doubt) => Some(Verdict::Unchecked),
        Some(FindingKind::Healthy) => Some(Verdict::Passed),
        Some(FindingKind::Obstacle) => None,
        Some(FindingKind::Failure) => Some(Verdict::Failed),
    }
}

/// Follows the tasks of one member that has data.
pub(super) struct Observer<'a> {
    pub member: &'a Member,
    /// The store may keep fewer tasks than these.
    failed: BTreeSet<TaskId>,
    excused_failures: usize,
}

impl<'a> Observer<'a> {
    pub const fn new(member: &'a Member) -> Self {
        Self { member, failed: BTreeSet::new(), excused_failures: 0 }
    }

    /// Returns `None` until the member has proved or disproved itself.
    pub fn observe(&mut self, view: &Tables, members: &[Member], now: SystemTime) -> Option<Finding> {
        self.failed.extend(tasks(view, self.member).filter(|it| has_failed(it)).map(|it| it.id.clone()));
        // An application may well fail while its database starts.
        if members.iter().any(|other| is_on_first_start(view, other)) {
            self.excused_failures = self.failed.len();
        }
        if self.failed.len() >= self.excused_failures + MAX_FAILED_TASKS {
            return Some(self.give_up(view, "keeps failing"));
        }

        let (kind, result) = tasks(view, self.member).find_map(|task| match task.status.state {
            TaskState::Complete => Some((FindingKind::Remark, "has exited with 0")),
            TaskState::Running if task.status.health().is_some() => {
                Some((FindingKind::Healthy, "is healthy"))
            }
            TaskState::Running if task.status.since() + SETTLE_TIME <= now => {
                Some((FindingKind::Remark, "runs, but has no health check"))
            }
            _ => None,
        })?;
        Some(Finding::new(kind, format!("service {} {result}", self.member.original)))
    }

    /// `symptom` completes a sentence about the service.
    pub fn give_up(&self, view: &Tables, symptom: &str) -> Finding {
        let has_run = |task: &Task| task.has_process() || task.status.state == TaskState::Failed;
        let task =
            tasks(view, self.member).max_by_key(|it| (has_run(it), has_failed(it), it.meta.created_at));

        let (kind, symptom) = match task {
            Some(task) if has_run(task) => (FindingKind::Failure, symptom),
            _ => (FindingKind::Obstacle, "could not start"),
        };
        let detail = task.map(|task| format!(" ({})", explain(task))).unwrap_or_default();
        let text = format!("service {} {symptom}{detail}", self.member.original);
        Finding { kind, text, task: task.map(|task| task.id.clone()) }
    }
}

fn tasks<'a>(view: &'a Tables, member: &'a Member) -> impl Iterator<Item = &'a Task> {
    view.tasks().by_service(&member.id).map(|task| &**task)
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// A member that waits for its dependencies has not begun to start.
fn is_on_first_start(view: &Tables, member: &Member) -> bool {
    let is_starting = |task: &Task| {
        task.desired == TaskState::Running && task.is_placed() && task.status.state < TaskState::Running
    };
    tasks(view, member).any(is_starting) && !tasks(view, member).any(has_failed)
}

fn explain(task: &Task) -> String {
    match task.status.health().and_then(|health| health.probes.last()).filter(|_| !has_failed(task)) {
        Some(probe) => format!("its health check exits with {}", probe.exit_code),
        None => cause(task).to_string(),
    }
}

/// A healthy service proves little if it has run without its data.
pub(super) fn weigh(finding: Finding, member: &Member, restored: &BTreeMap<VolumeName, LiveData>) -> Finding {
    match (finding.kind, &member.lacks) {
        (FindingKind::Healthy, Some(volume)) => Finding::new(
            FindingKind::Doubt,
            format!("{}, but the backup lacks its volume {volume}", finding.text),
        ),
        (FindingKind::Healthy, None) if member.volumes.iter().all(|name| restored[name].is_empty) => {
            Finding { kind: FindingKind::Remark, ..finding }
        }
        _ => finding,
    }
}

/// Compares a scratch volume before and after the services have run on it.
pub(super) fn growth(volume: &VolumeName, before: &LiveData, after: &LiveData) -> Option<Finding> {
    if before.is_empty {
        let (kind, remark) = if after.is_empty {
            (FindingKind::Remark, "")
        } else {
            (FindingKind::Failure, ", and its service has initialised it anew")
        };
        return Some(Finding::new(kind, format!("volume {volume} is empty in the backup{remark}")));
    }

    (after.size_bytes / SUSPECT_GROWTH > before.size_bytes).then(|| {
        let [from, to] = [before, after].map(|data| proto::units::rounded_bytes(data.size_bytes as f32));
        let text = format!(
            "volume {volume} has grown from {from} to {to}, so its service may have initialised it anew"
        );
        Finding::new(FindingKind::Doubt, text)
    })
}
