//! Counts what is well, and lists what is not.

use proto::model::{NodeState, Reachability};
use proto::stats::{Count, Overview, Query};

use super::query::{Selection, window};
use super::{nodes, services, sum};
use crate::error::{Error, enumerate};
use crate::features::copies::protection;
use crate::features::monitoring::problems::services::judge;
use crate::features::monitoring::problems::{Snapshot, list};

pub(super) fn get(snapshot: &Snapshot, query: &Query) -> Result<Overview, Error> {
    let selection = Selection::new(query)?;
    let judged =
        Vec::from_iter(services::of_stack(snapshot, &selection).map(|service| judge(snapshot, service)));
    let (services, tasks) = services::count(&judged);
    let nodes = || snapshot.tables.nodes().iter().filter(|_| selection.is_whole_swarm());

    let mut problems = list::with_services(snapshot, judged);
    problems.retain(|problem| selection.has_problem(problem));
    let total_problems = problems.len() as u32;
    let problems = window(problems, query.offset, query.limit);

    let ready = || nodes().filter(|node| node.status.state == NodeState::Ready);
    let reachable = snapshot.members.iter().filter(|member| member.reachability != Reachability::Unreachable);
    let count = |healthy: usize, total: usize| {
        selection.is_whole_swarm().then_some(Count { healthy: healthy as u64, total: total as u64 })
    };
    Ok(Overview {
        managers: count(reachable.count(), snapshot.members.len()),
        nodes: count(ready().count(), nodes().count()),
        services: Some(services),
        tasks: Some(tasks),
        problems: problems.collect(),
        total_problems,
        capacity: Some(sum(ready().map(|node| nodes::capacity(node)))),
        notes: unprotected_data(snapshot, &selection).into_iter().collect(),
    })
}

/// Until the swarm protects any data, such data is only worth a mention.
fn unprotected_data(snapshot: &Snapshot, selection: &Selection<'_>) -> Option<String> {
    if protection::is_expected(&snapshot.tables) {
        return None;
    }
    let selected =
        list::of_unprotected_data(snapshot).into_iter().filter(|problem| selection.has_problem(problem));
    let names = Vec::from_iter(selected.map(|problem| problem.name));

    (!names.is_empty()).then(|| {
        format!(
            "No backup or standby protects the data in {}: see `swarmctl backup target add` and `swarmctl volume update --standby`.",
            enumerate(&names)
        )
    })
}
