//! Keeps a rollout from adding a second writer to a volume or host path that had one.

use std::sync::Arc;

use proto::model::{
    Mount, MountType, Service, ServiceId, ServiceSpec, StackSpec, Task, TaskSpec, TaskState, UpdateOrder,
    Volume, VolumeKind,
};
use proto::volume::holding::Storage;
use raft_store::Tables;

use super::context::{Context, hostname};
use super::{host_paths, placing};
use crate::error::{Error, enumerate};
use crate::features::stacks::members::Members;
use crate::rules::volumes::affinity::{self, overlap};
use crate::rules::volumes::slot_names;

/// Where a mount writes.
#[derive(Clone, Copy)]
enum Place<'a> {
    Volume(&'a str),
    /// Its replica writes there, and so does any service that mounts it by name.
    Unnamed(&'a Volume),
    Path(&'a str),
}

/// Other stacks and containers may write only to a shared place.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sharing {
    Exclusive,
    Shared,
}

/// Returns the services that must stop before `spec` is applied, because they hand their data to another one.
pub(in crate::features::stacks) fn predecessors(
    view: &Tables,
    context: &mut Context<'_>,
    spec: &StackSpec,
    obsolete: &Members,
) -> Result<Vec<ServiceId>, Error> {
    let mut predecessors = Vec::new();
    for service in spec.services.iter().map(|service| &service.spec) {
        let current = view.services().by_name(&service.annotations.name);
        for (place, sharing) in places_of(view, service) {
            let is_new = !current.is_some_and(|current| writes_now(view, current, place));
            if is_new && holds_data(view, context, place) {
                let found = of_new_writer(view, context, spec, obsolete, place, sharing);
                predecessors
                    .extend(found.map_err(|error| error.about("service", &service.annotations.name))?);
                warn_of_overlap(context, service, place);
            }
        }
    }
    Ok(predecessors)
}

/// The places to which the tasks of a service write.
fn places_of<'a>(view: &'a Tables, service: &'a ServiceSpec) -> Vec<(Place<'a>, Sharing)> {
    let is_unnamed = |volume: &&Volume| matches!(volume.kind, VolumeKind::Unnamed(_));
    let mut places = Vec::new();

    for mount in &service.task.container.mounts {
        let Some(place) = Place::of(mount) else { continue };
        let unnamed = view.volumes().get(&mount.source.as_str().into()).map(|it| &**it).filter(is_unnamed);
        let sharing = if placing::is_external(mount) { Sharing::Shared } else { Sharing::Exclusive };
        places.push((unnamed.map_or(place, Place::Unnamed), sharing));
    }

    // A renamed service takes the unnamed volumes of several replicas along by a name with a placeholder.
    let by_pattern = slot_names::of(service).into_iter().filter(|(_, mount)| !mount.read_only);
    let by_pattern = by_pattern.filter_map(|(name, _)| view.volumes().get(&name)).map(|it| &**it);
    places.extend(by_pattern.filter(is_unnamed).map(|volume| (Place::Unnamed(volume), Sharing::Exclusive)));

    // A project cannot declare these external.
    let of_slots = affinity::in_slots_of(view, service).filter(is_unnamed);
    places.extend(of_slots.map(|volume| (Place::Unnamed(volume), Sharing::Shared)));
    places
}

fn of_new_writer(
    view: &Tables,
    context: &mut Context<'_>,
    spec: &StackSpec,
    obsolete: &Members,
    place: Place<'_>,
    sharing: Sharing,
) -> Result<Vec<ServiceId>, Error> {
    let wanted = |old: &Service| spec.services.iter().find(|wanted| wanted.name() == old.name());
    let writers = view
        .services()
        .iter()
        .map(|service| &**service)
        .filter(|it| writes_now(view, it, place) && !it.spec.annotations.is_one_off());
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
            "{place} would get a second writer, since service {} still has it: stop or remove that service first",
            old.name()
        )));
    }
    if own.is_empty() && sharing == Sharing::Exclusive && !context.kind.is_rollback() {
        check_other_stacks(view, context, place, &foreign)?;
        check_containers(view, context, place)?;
    }
    Ok(leaving.into_iter().map(|old| old.id.clone()).collect())
}

/// Stacks often share a host path on purpose, and have no way to declare that.
fn check_other_stacks(
    view: &Tables,
    context: &mut Context<'_>,
    place: Place<'_>,
    writers: &[&Service],
) -> Result<(), Error> {
    let Some(other) = writers.iter().find(|it| may_run(view, it)).map(|it| it.name()) else { return Ok(()) };
    if let Place::Path(_) = place {
        context.warnings.push(format!(
            "service {other} writes to {place} too: if you have renamed the stack, remove the old one"
        ));
        return Ok(());
    }
    Err(Error::Precondition(format!(
        "{place} would get a second writer, since service {other} runs with it: remove that service, or declare the \
         volume with \"external: true\" to share it"
    )))
}

fn check_containers(view: &Tables, context: &mut Context<'_>, place: Place<'_>) -> Result<(), Error> {
    for (node, report) in &context.survey().reports {
        let holdings = match place {
            Place::Volume(name) => Vec::from_iter(report.volumes.get(name)),
            Place::Unnamed(volume) => Vec::from_iter(report.volumes.get(volume.id.as_str())),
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
    // A replica with an unnamed volume is always updated stop-first.
    let starts_first = service.update.order == UpdateOrder::StartFirst && !has_in_slot(service, place);
    if starts_first && service.mode.replicas() == Some(1) {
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

/// During an update, tasks still have the mounts of an earlier spec.
fn writes_now(view: &Tables, service: &Service, place: Place<'_>) -> bool {
    let has_writing_task = || {
        view.tasks()
            .by_service(&service.id)
            .any(|task| task.is_placed() && mounts_writable(&task.spec, place))
    };
    writes(&service.spec, place) || (service.previous_spec.is_some() && has_writing_task())
}

fn writes(service: &ServiceSpec, place: Place<'_>) -> bool {
    has_in_slot(service, place) || mounts_writable(&service.task, place)
}

fn mounts_writable(task: &TaskSpec, place: Place<'_>) -> bool {
    let is_there = |own| match (own, place) {
        (Place::Volume(own), Place::Unnamed(other)) => {
            own == other.id.as_str() || slot_names::may_become(own, other.id.as_str())
        }
        (Place::Volume(own), Place::Volume(other)) => {
            own == other || slot_names::may_become(own, other) || slot_names::may_become(other, own)
        }
        (Place::Path(own), Place::Path(other)) => own != "/" && overlap(own, other),
        _ => false,
    };
    task.container.mounts.iter().filter_map(Place::of).any(is_there)
}

fn has_in_slot(service: &ServiceSpec, place: Place<'_>) -> bool {
    let Place::Unnamed(volume) = place else { return false };
    volume.kind.slot_mount().is_some_and(|mount| mount.service == service.annotations.name)
        && affinity::is_used_by(volume, service)
}

/// Only a service without replicas, or one whose tasks have ended for good, writes nothing. A task that has just crashed has no
/// successor yet, and neither has a stopped service.
fn may_run(view: &Tables, service: &Service) -> bool {
    let is_over = |task: &Arc<Task>| {
        let is_done = service.spec.mode.is_job() && task.status.state == TaskState::Complete;
        is_done || (task.desired >= TaskState::Shutdown && task.status.state.is_terminal())
    };
    let mut tasks = view.tasks().by_service(&service.id).peekable();
    let has_ended = tasks.peek().is_some() && tasks.all(is_over);
    let starts_again = service.spec.schedule.is_some() || service.is_stopped();

    service.spec.mode.replicas() != Some(0) && (starts_again || !has_ended)
}

impl<'a> Place<'a> {
    fn of(mount: &'a Mount) -> Option<Self> {
        let is_fixed = mount.has_plain_name() || slot_names::varies_only_by_slot(&mount.source);
        if mount.read_only || !is_fixed || mount.is_volume_in_memory() {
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
            Self::Unnamed(volume) => write!(f, "volume {}", volume.id),
            Self::Path(path) => write!(f, "path {path}"),
        }
    }
}
