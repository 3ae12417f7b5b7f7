//! The condition and the load of services.

use std::sync::Arc;

use proto::model::Service;
use proto::stats::{Count, Query, ServiceList, ServiceSummary};

use super::query::Selection;
use super::resources;
use crate::error::Error;
use crate::features::monitoring::problems::Snapshot;
use crate::features::monitoring::problems::services::{Judged, judge};
use crate::features::monitoring::scaling;
use crate::features::monitoring::stats::Subject;

pub(super) fn list(snapshot: &Snapshot, query: &Query) -> Result<ServiceList, Error> {
    let selection = Selection::new(query)?;
    let services =
        of_stack(snapshot, &selection).filter(|service| selection.has(service.id.as_str(), service.name()));
    let judged = services.map(|service| judge(snapshot, service)).collect();
    let (judged, total) =
        selection.page(judged, |it: &Judged<'_>| (it.condition.severity(), it.service.name()));
    Ok(ServiceList { services: judged.into_iter().map(|judged| summary(snapshot, judged)).collect(), total })
}

pub(super) fn of_stack<'a>(
    snapshot: &'a Snapshot,
    selection: &Selection<'_>,
) -> impl Iterator<Item = &'a Service> {
    snapshot
        .tables
        .services()
        .iter()
        .map(Arc::as_ref)
        .filter(|service| selection.has_stack_of(&service.spec.annotations))
}

/// Counts the healthy services, and the running tasks. Jobs have no tasks that should run.
pub(super) fn count(all: &[Judged<'_>]) -> (Count, Count) {
    let healthy = all.iter().filter(|it| it.is_healthy()).count();
    let tasks = || all.iter().filter(|it| !it.service.spec.mode.is_job()).map(|it| it.tasks);
    let tasks =
        Count { healthy: tasks().map(|it| it.healthy).sum(), total: tasks().map(|it| it.total).sum() };
    (Count { healthy: healthy as u64, total: all.len() as u64 }, tasks)
}

fn summary(snapshot: &Snapshot, Judged { service, tasks, condition }: Judged<'_>) -> ServiceSummary {
    let task = &service.spec.task;
    let decision = scaling::decide(&snapshot.stats, &snapshot.tables, service, snapshot.now);
    ServiceSummary {
        id: service.id.to_string(),
        name: service.name().into(),
        condition: Some(condition),
        stack: service.spec.annotations.stack().unwrap_or_default().into(),
        image: task.container.image.clone(),
        tasks: Some(tasks),
        usage: snapshot.usage(&Subject::Service(service.id.clone())),
        reserved: Some(resources(task.reservations, tasks.healthy)),
        limit: Some(resources(task.limits, tasks.healthy)),
        autoscaling: decision.map(|decision| decision.to_string()).unwrap_or_default(),
    }
}
