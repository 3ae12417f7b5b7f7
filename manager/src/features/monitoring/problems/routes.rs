//! Judges routes: by what the store knows, and by the responses that the entry nodes have counted.

use proto::model::{Route, Service};
use proto::stats::{Condition, Incident, ProblemCode};

use super::services::read_logs;
use super::snapshot::Snapshot;
use crate::features::monitoring::stats::{LastError, Responses};
use crate::features::network::routes::status::{RouteJudge, healthy};
use crate::rules::condition::{warning, worst};

/// Fewer errors may be an accident.
const MIN_ERRORS: u64 = 3;
/// A route fails if one in so many responses is an error.
const RESPONSES_PER_ERROR: u64 = 4;

/// The route's most urgent problem, or else its state.
pub fn judge(snapshot: &Snapshot, judge: &RouteJudge<'_>, service: &Service, route: &Route) -> Condition {
    worst(problems(snapshot, judge, service, route)).unwrap_or_else(|| healthy(route))
}

pub(super) fn problems(
    snapshot: &Snapshot,
    judge: &RouteJudge<'_>,
    service: &Service,
    route: &Route,
) -> Vec<Condition> {
    let mut problems = judge.problems(service, route);
    if problems.iter().all(|problem| problem.code() != ProblemCode::RouteWithoutTasks) {
        problems.extend(errors(snapshot, service, route));
    }
    problems
}

pub(super) fn errors(snapshot: &Snapshot, service: &Service, route: &Route) -> Option<Condition> {
    let Responses { all, errors, last_error } = snapshot.stats.routes.recent(service, route, snapshot.now);
    if errors < MIN_ERRORS || errors.saturating_mul(RESPONSES_PER_ERROR) < all {
        return None;
    }

    let LastError { reported_at, cause, task } = last_error?;
    let name = service.name();
    let location = route.location();
    let task = snapshot.tables.task(&task).filter(|task| task.service == service.id);

    let culprit = task.map(|task| format!(" in task {}", task.id)).unwrap_or_default();
    let reason = format!(
        "{errors} of the last {all} responses of {name} for {location} had a status of 500 or more; \
         the last cause was {cause}{culprit}"
    );
    // A shell would expand a wildcard.
    let quote = if location.contains('*') { "'" } else { "" };
    let remedy = format!(
        "{}See the failed requests: `swarmctl route logs --errors {quote}{location}{quote}`",
        advice(&cause, name, route).unwrap_or_default()
    );

    let incident = Incident {
        // Logs have the time of the nodes' clocks, from which the swarm's time may differ.
        time: Some(
            (snapshot.wall_time - snapshot.now.duration_since(reported_at).unwrap_or_default()).into(),
        ),
        service_name: name.into(),
        task_id: task.map(|task| task.id.to_string()).unwrap_or_default(),
        route: location,
    };
    Some(Condition {
        incident: Some(incident),
        ..warning(ProblemCode::RouteErrors, "failing", &reason, &remedy)
    })
}

fn advice(cause: &str, service: &str, route: &Route) -> Option<String> {
    let port = route.port;
    Some(match cause {
        "connect_refused" => format!("Check that it listens on port {port}, and not only on localhost. "),
        "connect" | "connect_timeout" => "Check the network between the nodes. ".into(),
        "bad_response" => format!("If port {port} expects TLS or HTTP/2, add the option task-tls or h2c. "),
        "timeout" => "Add replicas, or raise the route's option timeout. ".into(),
        "task_tls" => "Check the task's certificate, and the route's option task-tls. ".into(),
        "application" | "send" => format!("{}. ", read_logs(service)),
        _ => return None,
    })
}
