//! Judges routes: by what the store knows, and by the responses that the entry nodes have counted.

use proto::model::{Route, Service};
use proto::stats::{Condition, ProblemCode, Severity};

use super::snapshot::Snapshot;
use crate::monitoring::condition::{condition, warning, worst};
use crate::monitoring::stats::Responses;
use crate::network::routes::status::RouteJudge;

/// Fewer errors may be an accident.
const MIN_ERRORS: u64 = 3;
/// A route fails if one in so many responses is an error.
const RESPONSES_PER_ERROR: u64 = 4;

/// The route's most urgent problem, or else its state.
pub fn judge(snapshot: &Snapshot, judge: &RouteJudge<'_>, service: &Service, route: &Route) -> Condition {
    worst(problems(snapshot, judge, service, route)).unwrap_or_else(|| condition(Severity::Healthy, "ready"))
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

fn errors(snapshot: &Snapshot, service: &Service, route: &Route) -> Option<Condition> {
    let Responses { all, errors } = snapshot.stats.routes.recent(service, snapshot.now);
    if errors < MIN_ERRORS || errors.saturating_mul(RESPONSES_PER_ERROR) < all {
        return None;
    }

    let name = service.name();
    let reason = format!("{errors} of the last {all} responses of {name} had a status of 500 or more");
    let remedy = format!(
        "Check that it listens on port {}, and read its output: `swarmctl service logs {name}`",
        route.port
    );
    Some(warning(ProblemCode::RouteErrors, "failing", &reason, &remedy))
}
