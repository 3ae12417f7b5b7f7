//! The history of a node, a service, a stack or all machines.

use std::collections::BTreeMap;

use proto::stats::history::Point;
use proto::stats::history_request::Subject as Wanted;
use proto::stats::{History, HistoryRequest};

use crate::error::Error;
use crate::monitoring::problems::Snapshot;
use crate::monitoring::stats::{self, RECENT, Subject};
use crate::objects::validate::limits;

pub(super) fn get(snapshot: &Snapshot, request: &HistoryRequest) -> Result<History, Error> {
    limits::count("more_stacks", request.more_stacks.len())?;
    let period = proto::convert::duration("period", request.period)?.unwrap_or(RECENT);
    let subjects = match &request.subject {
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
    // All series are sampled at the same moments.
    let mut sums = BTreeMap::new();
    for Point { time, usage, tasks, .. } in
        subjects.iter().flat_map(|it| snapshot.stats.points(it, period, snapshot.now))
    {
        let sum = sums.entry(time).or_insert(Point { time, ..Point::default() });
        *sum.usage.get_or_insert_default() += usage.unwrap_or_default();
        sum.tasks += tasks;
    }
    let step = if period <= RECENT { stats::interval(&snapshot.tables) } else { RECENT };
    Ok(History { points: sums.into_values().collect(), step_seconds: step.as_secs() })
}
