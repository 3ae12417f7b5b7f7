//! Counts what is well, and lists what is not.

use proto::model::{NodeState, Reachability};
use proto::stats::{Condition, Count, Overview, Problem, Query, Severity};

use super::query::Selection;
use super::{Snapshot, networks, nodes, routes, services, stacks, sum, volumes};
use crate::error::Error;

pub(super) fn get(snapshot: &Snapshot, query: &Query) -> Result<Overview, Error> {
    let selection = Selection::new(query)?;
    let judged = Vec::from_iter(
        services::of_stack(snapshot, &selection).map(|service| services::judge(snapshot, service)),
    );
    let (services, tasks) = services::count(&judged);
    let nodes = || snapshot.tables.nodes().filter(|_| selection.is_whole_swarm());

    let of_nodes = nodes().map(|node| ("node", node.id.as_str(), node.name(), nodes::judge(snapshot, node)));
    let of_services =
        judged.into_iter().map(|it| ("service", it.service.id.as_str(), it.service.name(), it.condition));
    let of_stacks = stacks::deployed(snapshot, query).filter_map(|stack| {
        Some(("stack", stack.id.as_str(), stack.id.as_str(), stacks::judge_rollout(stack)?))
    });
    let of_networks = networks::overlays(snapshot, &selection)
        .map(|network| ("network", network.id.as_str(), network.name(), networks::judge(snapshot, network)));
    let of_routes = routes::judged(snapshot, &selection)
        .map(|(_, route, condition)| ("route", route.host.as_str(), route.host.as_str(), condition));
    let of_volumes = volumes::judged(snapshot, query)
        .map(|(volume, condition)| ("volume", volume.id.as_str(), volume.id.as_str(), condition));
    let all =
        of_nodes.chain(of_services).chain(of_routes).chain(of_stacks).chain(of_networks).chain(of_volumes);
    let problems = all.filter(|(_, id, name, condition)| {
        condition.severity() >= Severity::Warning && selection.has(id, name)
    });
    let (problems, total_problems) = selection
        .page(problems.collect(), |(kind, _, name, condition): &(_, _, _, Condition)| {
            (condition.severity(), (*kind, *name))
        });
    let problems = problems.into_iter().map(|(kind, id, name, condition)| Problem {
        kind: kind.into(),
        id: id.into(),
        name: name.into(),
        condition: Some(condition),
    });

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
    })
}
