//! Writes to the leader's log why each task is placed, waits, is stopped or has ended.
//!
//! It reads the reasons from each commit and the state after it. So it covers whatever loop or call has made the
//! change, and logs nothing that was not committed.

use proto::model::{Availability, Node, NodeState, Service, Task, TaskState};
use proto::printable::abridged_to;
use raft_store::{Commit, Object, Tables};

use crate::infra::reconcile::{LeaderContext, versions};
use crate::rules::placement;
use crate::rules::tasks::slot::{self, has_lost_namespace};
use crate::rules::volumes::{affinity, holds};

/// A large service must not flood the journal.
const MAX_LINES_PER_COMMIT: usize = 50;
const MAX_REASON_BYTES: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Waits,
    Placed,
    /// The managers have told it to stop.
    Stopped,
    /// It has ended by itself, or its node could not start it.
    Ended,
}

pub async fn run(context: LeaderContext) {
    let follow = async {
        let mut watch = context.store.watch_except_new_data();
        loop {
            match watch.next().await {
                Ok(commit) => log(&commit),
                Err(_) => watch = context.store.watch_except_new_data(),
            }
        }
    };
    context.term_ended.run_until_cancelled(follow).await;
}

fn log(commit: &Commit) {
    let view = &commit.view;
    let mut events = commit.changes.iter().filter_map(|change| {
        let (before, Some(task)) = versions(change, Object::as_task) else { return None };
        Some((task, Event::of(before.map(AsRef::as_ref), task)?))
    });

    for (task, event) in events.by_ref().take(MAX_LINES_PER_COMMIT) {
        let node = node_of(view, task).map(Node::name);
        let reason = event.reason(view, task);
        let reason = &*abridged_to(&reason, MAX_REASON_BYTES);
        tracing::info!(task = task.annotations.name, node, reason, "{}", event.message());
    }

    let count = events.count();
    if count > 0 {
        tracing::info!(count, "more tasks have changed at once than the log shows; see `swarmctl task ls`");
    }
}

impl Event {
    fn of(before: Option<&Task>, task: &Task) -> Option<Self> {
        let becomes = |condition: fn(&Task) -> bool| condition(task) && !before.is_some_and(condition);
        let was_ended = before.is_some_and(|before| before.status.state.is_terminal());
        // The desired state of a job's task is COMPLETE.
        let is_stopped = |task: &Task| task.desired >= TaskState::Shutdown;
        let has_new_obstacle = task.status.state <= TaskState::Pending
            && !task.status.err.is_empty()
            && before.is_none_or(|before| before.status.err != task.status.err);

        if was_ended || before.is_some_and(is_stopped) {
            None
        } else if task.status.state.is_terminal() {
            Some(Self::Ended)
        } else if is_stopped(task) {
            Some(Self::Stopped)
        } else if becomes(|task| task.status.state >= TaskState::Assigned) {
            Some(Self::Placed)
        } else {
            has_new_obstacle.then_some(Self::Waits)
        }
    }

    fn message(self) -> &'static str {
        match self {
            Self::Waits => "a task waits",
            Self::Placed => "placed a task",
            Self::Stopped => "stopping a task",
            Self::Ended => "a task has ended",
        }
    }

    fn reason(self, view: &Tables, task: &Task) -> String {
        match (self, view.service(&task.service)) {
            (Self::Waits | Self::Ended, _) => slot::cause(task).into(),
            (Self::Placed | Self::Stopped, None) => "its service was removed".into(),
            (Self::Placed, Some(service)) => why_placed(view, service, task),
            (Self::Stopped, Some(service)) => why_stopped(view, service, task),
        }
    }
}

fn node_of<'a>(view: &'a Tables, task: &Task) -> Option<&'a Node> {
    view.node(task.node.as_ref()?).map(AsRef::as_ref)
}

fn why_placed(view: &Tables, service: &Service, task: &Task) -> String {
    if service.spec.mode.is_global() {
        return "its service runs on every suitable node".into();
    }
    if task.namespace_owner.is_some() {
        return "it shares a namespace of a task there".into();
    }

    let is_older = |claim: &affinity::Claim| {
        view.volumes().get(&claim.name).is_some_and(|volume| volume.meta.created_at < task.meta.created_at)
    };
    match affinity::of(view, task).into_iter().find(is_older) {
        Some(claim) => format!("its volume {} is there", claim.name),
        None => "the node suits it, and spreads its service best".into(),
    }
}

fn why_stopped(view: &Tables, service: &Service, task: &Task) -> String {
    if let Some((volume, _)) = holds::holder(view, task) {
        return format!("an operation needs its volume {}", volume.id);
    }

    let reason = if service.is_stopped() {
        "its stack was stopped"
    } else if let Some(reason) = unfit_node(view, task) {
        reason
    } else if has_lost_namespace(view, task) {
        "the task whose namespace it shares has ended"
    } else if !slot::is_up_to_date(service, task) {
        "its service was updated"
    } else if service.spec.mode.is_job() {
        "its run has ended or was replaced"
    } else if view.tasks().by_slot(&service.id, task.slot).any(|other| other.desired <= TaskState::Running) {
        "another task takes its place"
    } else {
        "its service needs fewer tasks"
    };
    reason.into()
}

fn unfit_node(view: &Tables, task: &Task) -> Option<&'static str> {
    let Some(node) = view.node(task.node.as_ref()?) else { return Some("its node was removed") };
    if node.status.state == NodeState::Down {
        Some("its node is down")
    } else if node.is_shutting_down() {
        Some("its node shuts down")
    } else if view.nodes().availability(node) == Availability::Drain {
        Some("its node is drained")
    } else if !placement::may_stay(&task.spec, node) {
        Some("its node no longer meets its constraints")
    } else {
        slot::is_lost(node, task).then_some("its node cannot start it")
    }
}

#[cfg(test)]
mod tests;
