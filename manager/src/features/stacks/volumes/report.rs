//! Says for each volume of a stack whether the rollout finds it, starts it empty, or leaves it behind.

use std::collections::BTreeSet;

use proto::model::{
    Mount, MountType, ServiceSpec, Slot, Stack, StackSpec, Volume, VolumeKind, VolumeName, clean_path,
};
use proto::volume::planned::State;
use proto::volume::{Holding, Planned};
use raft_store::Tables;

use super::context::Context;
use super::{folders, host_paths, switches};
use crate::error::enumerate;
use crate::features::stacks::replica_count::as_scaled;
use crate::rules::volumes::affinity::{self, Affinity};
use crate::rules::volumes::{disks, listing, slot_names};

const LOCAL_PLUGIN: &str = "its plugin keeps it on one node, so the task stays there; \"affinity: none\" suits a plugin \
                            whose storage is shared after all, such as rclone's";

pub(in crate::features::stacks) fn report(
    view: &Tables,
    context: &Context<'_>,
    spec: &StackSpec,
) -> Vec<Planned> {
    let mut lines = Vec::new();
    let mut seen = BTreeSet::new();
    for wanted in &spec.services {
        let service = &*as_scaled(view, &wanted.spec);
        for volume in volumes_of(view, service).into_iter().filter(|volume| seen.insert(volume.id.clone())) {
            lines.extend(in_use(view, context, service, &volume));
        }
        lines.extend(new_unnamed(view, context, service));
    }
    for service in context.premises.inactive_services.iter().filter_map(|name| view.services().by_name(name))
    {
        let unseen =
            volumes_of(view, &service.spec).into_iter().filter(|volume| seen.insert(volume.id.clone()));
        lines.extend(unseen.filter_map(|volume| in_use(view, context, &service.spec, &volume)));
    }

    // A replica's copy of a file is no loss if no task has written to it.
    let replaced =
        switches::replaced(view, context.stack, spec, context.premises).into_iter().map(|it| it.volume);
    let replaced = replaced.filter(|volume| volume.kind.slot_mount().is_some());
    let is_unchanged = |it: &&Volume| context.survey().copy(view, it).is_some_and(|it| it.written.is_empty());
    seen.extend(replaced.filter(is_unchanged).map(|volume| volume.id.clone()));

    let unused = view.volumes().by_owner(context.stack).filter(|volume| !seen.contains(&volume.id));
    lines.extend(unused.filter_map(|volume| left_behind(view, context, spec, volume)));

    // These are external, or somebody has mounted them by hand.
    let deployed = spec.services.iter().filter_map(|wanted| view.services().by_name(wanted.name()));
    let names = deployed.flat_map(|service| mounted_names(&service.spec));
    let dropped = names.filter(|name| seen.insert(name.clone())).map(|name| stored_or_new(view, name));
    for volume in dropped.filter(|volume| !volume.is_owned_by(context.stack)) {
        let remark = "the project does not mount it".into();
        lines.push(line(view, context, &volume, State::LeftBehind, remark));
    }
    lines
}

/// The volumes that the plan calls new.
pub(super) fn starting_empty(view: &Tables, context: &Context<'_>, spec: &StackSpec) -> Vec<Volume> {
    let mut empty = Vec::new();
    for wanted in &spec.services {
        let service = &*as_scaled(view, &wanted.spec);
        for volume in volumes_of(view, service) {
            let is_new =
                in_use(view, context, service, &volume).is_some_and(|line| line.state() == State::New);
            if is_new && !empty.contains(&volume) {
                empty.push(volume);
            }
        }
    }
    empty
}

/// Warns of what no plan can know: replicas that have failed over meanwhile.
pub(in crate::features::stacks) fn after_rollout(view: &Tables, stack: &Stack) -> Vec<String> {
    listing::failover_warnings(view, view.volumes().by_owner(stack.id.as_str()))
}

fn stored_or_new(view: &Tables, name: VolumeName) -> Volume {
    match view.volumes().get(&name) {
        Some(stored) => Volume::clone(stored),
        None => Volume::new(name, VolumeKind::Named),
    }
}

fn mounted_names(service: &ServiceSpec) -> impl Iterator<Item = VolumeName> {
    let mounts = service.task.container.mounts_of(MountType::Volume);
    let named = mounts.filter(|mount| mount.has_plain_name() && mount.host_path().is_none());
    named.map(|mount| mount.source.as_str().into())
}

fn volumes_of(view: &Tables, service: &ServiceSpec) -> Vec<Volume> {
    let mut volumes = Vec::from_iter(mounted_names(service).map(|name| stored_or_new(view, name)));

    let name = &service.annotations.name;
    volumes.extend(affinity::stack_paths_of(view, &service.annotations, &service.task).cloned());
    volumes.extend(affinity::in_slots_of(view, service).cloned());
    volumes.extend(slot_names::of(service).into_iter().map(|(name, _)| stored_or_new(view, name)));

    // Only tasks show the names with other placeholders, and the slots that scaling has added.
    if let Some(current) = view.services().by_name(name).filter(|_| affinity::has_slot_names(service)) {
        let tasks = view.tasks().by_service(&current.id);
        let alike = tasks.filter(|task| task.spec.container.mounts == service.task.container.mounts);
        let claims = alike.flat_map(|task| affinity::of(view, task));
        volumes.extend(claims.filter(|claim| claim.is_mounted).map(|claim| stored_or_new(view, claim.name)));
    }
    volumes
}

fn in_use(view: &Tables, context: &Context<'_>, service: &ServiceSpec, volume: &Volume) -> Option<Planned> {
    let is_project_file = affinity::slot_affinity(volume, &service.task) == Affinity::Preferred;
    let is_unwritten = |copy| {
        let holding = context.survey().holding(view, volume, copy);
        holding.is_some_and(|it| it.written.is_empty() && it.conflicts.is_empty() && it.error.is_empty())
    };
    if is_project_file && volume.former.iter().all(is_unwritten) {
        return None;
    }

    let holding = context.survey().copy(view, volume);
    let is_of_slot =
        || volume.kind == VolumeKind::Named && mounted_names(service).all(|name| name != volume.id);
    let is_placed = volume.current.is_some() || service.volume_group.contains(&volume.id) || is_of_slot();
    let state = match is_placed {
        true if volume.has_data() || holding.is_some_and(|holding| holding.exists) => State::Found,
        true if is_on_all_nodes(context, volume) => State::Found,
        true => State::New,
        false => State::Unplaced,
    };

    let mut remarks = Vec::new();
    match &volume.kind {
        _ if stays_with_plugin(view, service, volume) => remarks.push(LOCAL_PLUGIN.into()),
        VolumeKind::HostPath { project_path: Some(path), .. } => {
            remarks.push(format!("{path} is used in place"));
        }
        VolumeKind::ProjectFolder { path } if state == State::New && !is_missing(context, path) => {
            remarks.push("it then gets the project's files".into());
        }
        _ if state == State::Unplaced && (volume.driver.is_some() && !affinity::is_in_memory(volume)) => {
            remarks.push("its data are on its device or with its plugin".into());
        }
        _ if state == State::Unplaced || service.mode.is_global() => {
            remarks.push("each node has its own".into());
        }
        _ => {}
    }
    remarks.extend(holding.into_iter().flat_map(|holding| findings_of_node(volume, holding)));
    remarks.extend(listing::outage(view, volume));
    remarks.extend(listing::left_behind(view, volume).map(listing::as_plain_text));
    Some(line(view, context, volume, state, remarks.join("; ")))
}

fn stays_with_plugin(view: &Tables, service: &ServiceSpec, volume: &Volume) -> bool {
    let mut mounts = service.task.container.mounts.iter().filter(|mount| mount.source == volume.id.as_str());
    !service.mode.is_global()
        && mounts.any(|mount| !mount.is_disposable() && affinity::is_of_local_plugin(view, mount))
}

fn findings_of_node(volume: &Volume, holding: &Holding) -> Vec<String> {
    let mut remarks = Vec::new();
    if !holding.dropped.is_empty() {
        remarks.push(format!("the node sets aside its version of {}", enumerate(&holding.dropped)));
    }
    if !holding.kept.is_empty() {
        let files = enumerate(&holding.kept);
        remarks.push(format!("the project no longer has {files}, but a task's changes stay there"));
    }
    if !holding.retained.is_empty() {
        let files = enumerate(&holding.retained);
        remarks.push(format!(
            "it keeps {files}, which this checkout does not have, unless you --overwrite their folder"
        ));
    }
    if volume.has_data() && !holding.exists && holding.error.is_empty() {
        remarks.push("it has disappeared since".into());
    }
    remarks
}

fn is_missing(context: &Context<'_>, path: &str) -> bool {
    context.premises.folders.iter().any(|folder| folder.path == path && folder.is_missing)
}

/// The scheduler chooses among the nodes, since each has something at this path.
fn is_on_all_nodes(context: &Context<'_>, volume: &Volume) -> bool {
    let Some(path) = volume.kind.host_path().filter(|_| volume.current.is_none()) else { return false };
    context.survey().path(path).any(|(_, holding)| holding.exists && !holding.is_empty)
}

/// The mounts without a source that some replica has not had yet. The image may ask for more, which only a node knows.
fn new_unnamed(view: &Tables, context: &Context<'_>, service: &ServiceSpec) -> Vec<Planned> {
    let container = &service.task.container;
    let is_unnamed = |mount: &&Mount| {
        mount.source.is_empty() && !mount.read_only && !container.has_project_files_at(&mount.target)
    };
    let replicas = service.mode.replicas().unwrap_or(1);

    let describe = |mount: &Mount| {
        let known = affinity::in_slots_of(view, service).filter_map(|volume| volume.kind.slot_mount());
        let known = known.filter(|known| known.path == clean_path(&mount.target)).count() as u64;
        let whose = if known == 0 { "" } else { "each further replica of " };
        let remark = if service.mode.is_global() { "each node has its own" } else { "" };
        (known < replicas).then(|| Planned {
            subject: format!("the unnamed volume of {whose}{} at {}", context.key(service), mount.target),
            remark: remark.into(),
            ..Planned::default()
        })
    };
    container.mounts_of(MountType::Volume).filter(is_unnamed).filter_map(describe).collect()
}

fn left_behind(view: &Tables, context: &Context<'_>, spec: &StackSpec, volume: &Volume) -> Option<Planned> {
    let slot = volume.kind.slot_mount();
    if slot.is_some_and(|mount| mount.slot == Slot(0)) {
        return Some(line(view, context, volume, State::LeftBehind, "each node has its own".into()));
    }
    let copy = volume.current.as_ref().filter(|copy| copy.has_data && !affinity::is_in_memory(volume))?;
    if context.survey().copy(view, volume).is_some_and(|it| !it.exists && it.error.is_empty()) {
        return None;
    }
    if volume.kind.is_whole_project() {
        return Some(line(view, context, volume, State::Found, "the project is used in place".into()));
    }

    let name = &volume.id;
    let discard = format!("\"swarmctl volume rm --discard --node {} {name}\"", disks::hostname(view, copy));
    if is_copy_of_file(view, context, volume) {
        let remark = format!(
            "it is the copy of a project's file: the tasks no longer see what they have written to it, and {discard} \
             deletes it"
        );
        return Some(line(view, context, volume, State::LeftBehind, remark));
    }

    if is_of_tool(view, context, volume) {
        return Some(line(view, context, volume, State::Found, "no deployed service mounts it".into()));
    }

    let mut services = spec.services.iter().map(|service| &service.spec);
    let service =
        services.find(|service| slot.is_some_and(|mount| mount.service == service.annotations.name));
    if service.is_some_and(|service| affinity::is_used_by(volume, service)) {
        let remark =
            format!("unless the image declares a volume there; a volume with \"name: {name}\" gets its data");
        return Some(line(view, context, volume, State::LeftBehind, remark));
    }

    let mut remarks = Vec::new();
    if let VolumeKind::ProjectFolder { path } = &volume.kind {
        remarks.push(format!("a mount of {path} gets its data again"));
    }
    if matches!(volume.kind, VolumeKind::Named | VolumeKind::Unnamed(_)) {
        remarks.push(format!("a volume with \"name: {name}\" gets its data, and {discard} deletes them"));
    }
    Some(line(view, context, volume, State::LeftBehind, remarks.join("; ")))
}

/// Returns whether the volume may belong to a service whose profile is off, and which only runs as a one-off task.
fn is_of_tool(view: &Tables, context: &Context<'_>, volume: &Volume) -> bool {
    let Some(stack) = view.stacks().by_name(context.stack) else { return false };
    let mut revisions =
        stack.history.iter().filter_map(|it| view.revisions().get(&stack.revision_id(it.number)));

    let source = volume.kind.host_path().unwrap_or(volume.id.as_str());
    let is_in_project = |path| host_paths::node_of_project(view, context.stack, path).is_some();
    let may_have_tools = context.kind.is_rollback() || !context.premises.inactive_services.is_empty();
    may_have_tools
        && volume.kind.slot_mount().is_none()
        && volume.kind.host_path().is_none_or(is_in_project)
        && !revisions.any(|revision| folders::is_mounted(&revision.spec, source))
}

/// Returns whether the volume is a replica's copy of a project's file. Once its service has lost the mount, only the node knows.
fn is_copy_of_file(view: &Tables, context: &Context<'_>, volume: &Volume) -> bool {
    let Some(mount) = volume.kind.slot_mount() else { return false };
    let service = view.services().by_name(&mount.service);

    service.is_some_and(|it| it.spec.task.container.has_project_files_at(&mount.path))
        || context.survey().copy(view, volume).is_some_and(|holding| !holding.project_file.is_empty())
}

fn line(view: &Tables, context: &Context<'_>, volume: &Volume, state: State, remark: String) -> Planned {
    Planned {
        subject: listing::subject(volume),
        state: state.into(),
        node: volume.current.as_ref().map(|copy| disks::hostname(view, copy).to_owned()).unwrap_or_default(),
        size: context.survey().copy(view, volume).and_then(|holding| holding.size),
        remark,
    }
}
