//! Keeps a rollout from adding a second writer to a volume or host path that had one.

use std::sync::Arc;

use proto::model::{
    Mount, MountType, Service, ServiceId, ServiceSpec, StackSpec, Task, TaskState, UpdateOrder,
};
use proto::volume::holding::Storage;
use raft_store::Tables;

use super::context::{Context, hostname};
use super::{host_paths, placing};
use crate::error::{Error, enumerate};
use crate::stacks::members::Members;
use crate::volumes::affinity::{self, overlap};

/// Where a mount writes.
#[derive(Clone, Copy)]
enum Place<'a> {
    Volume(&'a str),
    Path(&'a str),
}

/// Returns the services that must stop before `spec` is applied, because they hand their data to another one.
pub(in crate::stacks) fn predecessors(
    view: &Tables,
    context: &mut Context<'_>,
    spec: &StackSpec,
    obsolete: &Members,
) -> Result<Vec<ServiceId>, Error> {
    let mut predecessors = Vec::new();
    for service in spec.services.iter().map(|service| &service.spec) {
        let current = view.service_by_name(&service.annotations.name);
        for mount in &service.task.container.mounts {
            let Some(place) = Place::of(mount).filter(|place| holds_data(view, context, *place)) else {
                continue;
            };
            if !current.is_some_and(|current| writes(&current.spec, place)) {
                let found = of_new_writer(view, context, spec, obsolete, mount, place);
                predecessors
                    .extend(found.map_err(|error| error.about("service", &service.annotations.name))?);
                warn_of_overlap(context, service, place);
            }
        }
    }
    Ok(predecessors)
}

fn of_new_writer(
    view: &Tables,
    context: &mut Context<'_>,
    spec: &StackSpec,
    obsolete: &Members,
    mount: &Mount,
    place: Place<'_>,
) -> Result<Vec<ServiceId>, Error> {
    let wanted = |old: &Service| spec.services.iter().find(|wanted| wanted.name() == old.name());
    let writers = view
        .services()
        .map(|service| &**service)
        .filter(|it| writes(&it.spec, place) && !it.spec.annotations.is_one_off());
    let (own, foreign): (Vec<&Service>, Vec<&Service>) =
        writers.partition(|it| it.spec.annotations.stack() == Some(context.stack));

    // The project itself says that several services write there.
    let is_inactive = |old: &Service| context.premises.inactive_services.contains(old.name());
    if own.iter().any(|old| is_inactive(old) || wanted(old).is_some_and(|wanted| writes(&wanted.spec, place)))
    {
        return Ok(Vec::new());
    }

    let is_leaving =
        |old: &&Service| wanted(old).is_some() || obsolete.services.iter().any(|it| it.id == old.id);
    let (leaving, left): (Vec<&Service>, Vec<&Service>) = own.iter().copied().partition(is_leaving);
    if let Some(old) = left.into_iter().find(|old| may_run(view, old)) {
        return Err(Error::Precondition(format!(
            "{place} would get a second writer, since service {} still has it: deploy with --prune, which stops that \
             service first",
            old.name()
        )));
    }
    if own.is_empty() && !placing::is_external(mount) && !context.is_rollback {
        let other = foreign.iter().find(|it| matches!(place, Place::Volume(_)) && may_run(view, it));
        if let Some(other) = other {
            return Err(Error::Precondition(format!(
                "{place} would get a second writer, since service {} runs with it: remove that service, or declare the \
                 volume with \"external: true\" to share it",
                other.name()
            )));
        }
        check_containers(view, context, place)?;
    }
    Ok(leaving.into_iter().map(|old| old.id.clone()).collect())
}

fn check_containers(view: &Tables, context: &mut Context<'_>, place: Place<'_>) -> Result<(), Error> {
    for (node, report) in &context.survey().reports {
        let holdings = match place {
            Place::Volume(name) => Vec::from_iter(report.volumes.get(name)),
            Place::Path(path) => {
                report.paths.iter().filter(|(own, _)| overlap(own, path)).map(|(_, it)| it).collect()
            }
        };
        if let Some(holding) = holdings.into_iter().find(|holding| !holding.writers.is_empty()) {
            return context.refuse_for_now(format!(
                "{place} would get a second writer, since the container {} runs with it on node {}: stop it first, such as \
                 with \"docker compose down\"",
                enumerate(&holding.writers),
                hostname(view, node)
            ));
        }
    }
    Ok(())
}

fn warn_of_overlap(context: &mut Context<'_>, service: &ServiceSpec, place: Place<'_>) {
    if service.update.order == UpdateOrder::StartFirst && service.mode.replicas() == Some(1) {
        context.warnings.push(format!(
            "service {}: with the order start-first, two tasks write to {place} during each update, which a database does \
             not survive",
            service.annotations.name
        ));
    }
}

fn holds_data(view: &Tables, context: &Context<'_>, place: Place<'_>) -> bool {
    let Place::Path(path) = place else { return true };
    affinity::stack_paths_around(view, context.stack, path).next().is_some()
        || host_paths::storage(context, path).is_some_and(|storage| storage != Storage::System)
}

fn writes(service: &ServiceSpec, place: Place<'_>) -> bool {
    service.task.container.mounts.iter().filter_map(Place::of).any(|own| match (own, place) {
        (Place::Volume(own), Place::Volume(other)) => own == other,
        (Place::Path(own), Place::Path(other)) => own != "/" && overlap(own, other),
        _ => false,
    })
}

/// Only a service without replicas, or one whose tasks have ended for good, writes nothing. A task that has just crashed has no
/// successor yet, and neither has a stopped service.
fn may_run(view: &Tables, service: &Service) -> bool {
    let is_over = |task: &Arc<Task>| {
        let is_done = service.spec.mode.is_job() && task.status.state == TaskState::Complete;
        is_done || (task.desired >= TaskState::Shutdown && task.status.state.is_terminal())
    };
    let mut tasks = view.tasks_by_service(&service.id).peekable();
    let has_ended = tasks.peek().is_some() && tasks.all(is_over);
    let starts_again = service.spec.schedule.is_some() || service.is_stopped();

    service.spec.mode.replicas() != Some(0) && (starts_again || !has_ended)
}

impl<'a> Place<'a> {
    fn of(mount: &'a Mount) -> Option<Self> {
        if mount.read_only || !mount.has_plain_name() || mount.is_volume_in_memory() {
            return None;
        }
        match mount.host_path() {
            Some(path) => Some(Self::Path(path)),
            None => (mount.kind == MountType::Volume).then_some(Self::Volume(&mount.source)),
        }
    }
}

impl std::fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::Path(path) => write!(f, "path {path}"),
        }
    }
}
