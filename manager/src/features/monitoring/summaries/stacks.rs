//! The condition and the load of stacks, whichever client has deployed them.

use std::collections::BTreeMap;

use proto::model::Stack;
use proto::stats::{Condition, Query, Severity, StackList, StackSummary, Usage};

use super::query::Selection;
use super::services;
use crate::error::Error;
use crate::features::delivery::images::findings;
use crate::features::monitoring::problems::services::{Judged, judge};
use crate::features::monitoring::problems::stacks::judge_rollout;
use crate::features::monitoring::problems::{Snapshot, sources};
use crate::features::monitoring::stats::Subject;
use crate::rules::condition::{condition, problem};

pub(super) fn list(snapshot: &Snapshot, query: &Query) -> Result<StackList, Error> {
    let selection = Selection::new(query)?;
    let mut members =
        BTreeMap::from_iter(deployed(snapshot, query).map(|stack| (stack.id.as_str(), Vec::new())));
    for source in snapshot.tables.sources().iter().filter(|source| query.covers(Some(source.stack()))) {
        members.entry(source.stack()).or_default();
    }
    for service in services::of_stack(snapshot, &selection) {
        if let Some(stack) = service.member_of() {
            members.entry(stack).or_default().push(judge(snapshot, service));
        }
    }
    let selected = members.into_iter().filter(|(name, _)| selection.has(name, name));
    let stacks = selected.map(|(name, services)| summary(snapshot, name, &services)).collect();
    let severity =
        |stack: &StackSummary| stack.condition.as_ref().map(Condition::severity).unwrap_or_default();
    let (stacks, total) = selection.page(stacks, |stack| (severity(stack), ()));
    Ok(StackList { stacks, total })
}

fn deployed<'a>(snapshot: &'a Snapshot, query: &Query) -> impl Iterator<Item = &'a Stack> {
    snapshot
        .tables
        .stacks()
        .iter()
        .map(|stack| &**stack)
        .filter(|stack| query.covers(Some(stack.id.as_str())))
}

fn summary(snapshot: &Snapshot, name: &str, members: &[Judged<'_>]) -> StackSummary {
    let of_services = match members.iter().max_by_key(|it| it.condition.severity()) {
        Some(Judged { service, condition: worst, .. }) if worst.severity() >= Severity::Warning => problem(
            worst.code(),
            worst.severity(),
            "degraded",
            &format!("{}: {}", service.name(), worst.reason),
            &worst.remedy,
        ),
        Some(worst) if worst.condition.severity() == Severity::Healthy => {
            condition(Severity::Healthy, "healthy")
        }
        Some(worst) => worst.condition.clone(),
        None => condition(Severity::Idle, "empty"),
    };
    let (services, tasks) = services::count(members);
    let usages = members.iter().filter_map(|it| snapshot.usage(&Subject::Service(it.service.id.clone())));

    let tables = &snapshot.tables;
    let stack = tables.stacks().by_name(name);
    let own = stack.and_then(|stack| judge_rollout(tables, stack, snapshot.now)).unwrap_or(of_services);
    let of_source =
        tables.sources().by_stack(name).and_then(|source| sources::problems(tables, source).next());
    let is_calm = own.severity() < Severity::Changing;

    StackSummary {
        name: name.into(),
        condition: Some(of_source.filter(|_| is_calm).unwrap_or(own)),
        commit: crate::features::stacks::deployed_commit(tables, name).unwrap_or_default().into(),
        newer_images: stack.map_or(0, |stack| findings::current(tables, stack).len() as u32),
        services: Some(services),
        tasks: Some(tasks),
        usage: usages.reduce(|a, b| Usage::zip(a, b, |a, b| a + b)),
    }
}
