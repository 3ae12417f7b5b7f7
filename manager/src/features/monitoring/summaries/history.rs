//! The history of a node, a service, a stack or all machines, or the history of their routes.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use access_log::names_route;
use proto::stats::history::Point;
use proto::stats::history_request::Subject as Wanted;
use proto::stats::{History, HistoryRequest};

use crate::error::Error;
use crate::features::monitoring::problems::Snapshot;
use crate::features::monitoring::stats::{self, RECENT, RouteKey, Subject};
use crate::rules::validate::limits;

pub(super) fn get(snapshot: &Snapshot, request: &HistoryRequest) -> Result<History, Error> {
    limits::count("more_stacks", request.more_stacks.len())?;
    let period = proto::convert::duration("period", request.period)?.unwrap_or(RECENT);
    let subjects = match &request.subject {
        Some(Wanted::NodeId(id)) if request.route.is_some() => {
            return Err(Error::invalid("node_id", id, "the traffic of routes is not kept for single nodes"));
        }
        Some(Wanted::NodeId(id)) => vec![Subject::Node(id.as_str().into())],
        Some(Wanted::ServiceId(id)) => vec![Subject::Service(id.as_str().into())],
        Some(Wanted::Stack(name)) if !name.is_empty() => {
            let is_wanted = |stack: &str| stack == name || request.more_stacks.iter().any(|it| it == stack);
            let members = snapshot
                .tables
                .services()
                .iter()
                .filter(|service| service.spec.annotations.stack().is_some_and(is_wanted));
            members.map(|service| Subject::Service(service.id.clone())).collect()
        }
        Some(Wanted::Stack(_)) | None => vec![Subject::Swarm],
    };

    let points = match &request.route {
        Some(name) => traffic(snapshot, &subjects, name, period),
        None => usage(snapshot, &subjects, period),
    };
    let step = if period <= RECENT { stats::interval(&snapshot.tables) } else { RECENT };
    Ok(History { points, step_seconds: step.as_secs() })
}

/// The sum of the subjects' series, which are all sampled at the same moments.
fn usage(snapshot: &Snapshot, subjects: &[Subject], period: Duration) -> Vec<Point> {
    let points = subjects.iter().flat_map(|subject| snapshot.stats.points(subject, period, snapshot.now));

    let mut sums = BTreeMap::new();
    for Point { time, usage, tasks, .. } in points {
        let sum = sums.entry(time).or_insert(Point { time, ..Point::default() });
        *sum.usage.get_or_insert_default() += usage.unwrap_or_default();
        sum.tasks += tasks;
    }
    sums.into_values().collect()
}

/// The traffic of the subjects' routes that have this name. An empty name selects all of them.
fn traffic(snapshot: &Snapshot, subjects: &[Subject], name: &str, period: Duration) -> Vec<Point> {
    let subjects: HashSet<_> = subjects.iter().collect();
    let is_wanted = |route: &RouteKey| {
        (name.is_empty() || names_route(name, &route.location))
            && (subjects.contains(&Subject::Swarm)
                || subjects.contains(&Subject::Service(route.service.clone())))
    };
    snapshot.stats.traffic.points(is_wanted, period, snapshot.now)
}
