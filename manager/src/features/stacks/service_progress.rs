//! Judges how far a stop, a start or a restart has come. The client only shows the verdict.

use std::time::SystemTime;

use proto::model::{Service, TaskState};
use proto::stack::{Failure, StackProgressRequest, StackProgressResponse};
use raft_store::Tables;

use super::members;
use crate::rules::tasks::convergence::{Convergence, convergence};
use crate::rules::tasks::slot::may_still_run;
use crate::rules::volumes::listing;

pub fn service_progress(
    view: &Tables,
    request: &StackProgressRequest,
    now: SystemTime,
) -> StackProgressResponse {
    let since = request.since.and_then(|since| since.try_into().ok()).unwrap_or(now);
    let mut progress = StackProgressResponse::default();

    for name in &request.services {
        let Ok(service) = members::service(view, &request.name, name) else {
            progress.failures.push(failure(name, "somebody has removed it"));
            continue;
        };
        match (request.is_stop, service.is_stopped()) {
            (true, true) => judge_stop(view, service, &mut progress),
            (false, false) => judge_start(view, service, since, now, &mut progress),
            (true, false) => progress.failures.push(failure(name, "somebody has started it again")),
            (false, true) => progress.failures.push(failure(name, "somebody has stopped it")),
        }
    }
    progress
}

fn judge_stop(view: &Tables, service: &Service, progress: &mut StackProgressResponse) {
    for task in view.tasks().by_service(&service.id).filter(|task| !task.status.state.is_terminal()) {
        if task.desired <= TaskState::Running || may_still_run(view, task) {
            progress.pending.insert(service.name().into(), "stopping".into());
        } else if task.is_placed()
            && let Some(node) = task.node.as_ref().and_then(|id| view.node(id))
        {
            progress.warnings.push(format!(
                "task {} may still run on node {}, which does not answer: it stops when the node is back",
                task.annotations.name,
                node.hostname()
            ));
        }
    }
}

fn judge_start(
    view: &Tables,
    service: &Service,
    since: SystemTime,
    now: SystemTime,
    progress: &mut StackProgressResponse,
) {
    match convergence(view, service, since, now) {
        Convergence::Converged => {
            progress
                .warnings
                .extend(listing::failover_warnings(view, view.volumes().by_service(service.name())));
        }
        Convergence::Failed { reason, task } => {
            let task_id = task.map(|task| task.id.to_string()).unwrap_or_default();
            progress.failures.push(Failure { task_id, ..failure(service.name(), &reason) });
        }
        progressing @ Convergence::Progressing { .. } => {
            progress.pending.insert(service.name().into(), progressing.describe(view, service, now));
        }
    }
}

fn failure(service: &str, reason: &str) -> Failure {
    Failure { service: service.into(), reason: reason.into(), task_id: String::new() }
}
