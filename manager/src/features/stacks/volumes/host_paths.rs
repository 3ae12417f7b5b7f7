//! Decides which host paths of a stack hold data, and so keep their tasks on one node.
//!
//! In a project that is used in place, each writable mount is a host path of its own, so that a renamed folder is
//! noticed as missing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use proto::decisions::Decision;
use proto::model::{
    AFFINITY_LABEL, Mount, MountType, Node, NodeId, PublishMode, Service, ServiceSpec, StackSpec, TaskState,
    Volume, VolumeKind, VolumeName, WHOLE_PROJECT, clean_path,
};
use proto::volume::holding::Storage;
use proto::volume::{Holding, ProjectFolder};
use raft_store::{Tables, Transaction};

use super::context::{Context, has_slots, hostname};
use crate::error::Error;
use crate::rules::placement;
use crate::rules::volumes::affinity::{self, overlap};
use crate::rules::volumes::{disks, edit};

pub(super) fn record(tx: &mut Transaction, context: &mut Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    for folder in context.premises.folders.iter().filter(|folder| !folder.host_path.is_empty()) {
        record_in_place(tx, context, spec, folder)?;
    }

    // A folder comes before what is in it.
    let mut users = BTreeMap::<String, Vec<&ServiceSpec>>::new();
    for service in spec.services.iter().map(|service| &service.spec).filter(|service| has_slots(service)) {
        for (path, mount) in affinity::host_paths(&service.annotations, &service.task) {
            if !mount.read_only
                || is_to_be_created(context, path)
                || is_filled_on_some_nodes(tx, context, service, path)
            {
                users.entry(clean_path(path)).or_default().push(service);
            }
        }
    }
    for (path, users) in &users {
        record_path(tx, context, path, users);
    }
    Ok(())
}

fn record_in_place(
    tx: &mut Transaction,
    context: &mut Context<'_>,
    spec: &StackSpec,
    folder: &ProjectFolder,
) -> Result<(), Error> {
    let path = clean_path(&folder.host_path);
    let mut mounts = spec.services.iter().flat_map(|service| &service.spec.task.container.mounts);
    let is_mounted =
        mounts.any(|mount| mount.host_path().is_some_and(|own| Path::new(own).starts_with(&path)));
    let is_for_tools = folder.path == WHOLE_PROJECT && !context.premises.inactive_services.is_empty();
    if !is_mounted && !is_for_tools {
        return Ok(());
    }
    let name = Volume::host_path_name(context.stack, &path);
    let kind = VolumeKind::HostPath { path: path.clone(), project_path: Some(folder.path.clone()) };
    let client_node = context.premises.client_node.as_ref();

    if let Some(stored) = tx.volumes().get(&name).filter(|stored| stored.current.is_some()) {
        let holder = stored.node().filter(|node| Some(*node) != client_node);
        if let Some(node) = holder.map(|node| hostname(tx, node)) {
            context.warnings.push(format!(
                "{} is used in place, so tasks see {path} on node {node}, and not the files on this machine",
                folder.path
            ));
        }
        let volume = Volume { kind, ..Volume::clone(stored) };
        edit::save(tx, volume);
        return Ok(());
    }

    let Some(node) = client_node.and_then(|id| tx.node(id)) else {
        let reason = format!("{} can be used in place only by a deploy on the node that has it", folder.path);
        return Err(Error::Precondition(reason));
    };
    let mut volume = Volume { owner: Some(context.stack.into()), ..Volume::new(name, kind) };
    volume.find_on(node);
    edit::save(tx, volume);
    Ok(())
}

fn record_path(tx: &mut Transaction, context: &mut Context<'_>, path: &str, users: &[&ServiceSpec]) {
    let name = Volume::host_path_name(context.stack, path);
    if let Some(stored) = tx.volumes().get(&name) {
        let holding = context.survey().copy(tx, stored);
        if !stored.kind.is_in_place() && holding.is_some_and(|holding| holding.storage() != Storage::Disk) {
            edit::forget(tx, &name);
        }
        return;
    }
    if let Some(node) = node_of_project(tx, context.stack, path).cloned() {
        return record_in_project(tx, context, path, &node);
    }
    let is_above =
        |volume: &Volume| volume.kind.host_path().is_some_and(|own| Path::new(path).starts_with(own));
    if affinity::stack_paths_around(tx, context.stack, path).any(is_above) {
        return;
    }

    let of_slots = slot_paths(tx, context.stack, path);
    if of_slots.is_empty() && storage(context, path) != Some(Storage::Disk) {
        return;
    }
    let mut nodes = nodes_in_use(tx, context.stack, path);
    nodes.extend(of_slots.iter().filter_map(|name| tx.volumes().get(name)?.node().cloned()));
    if nodes.len() > 1 || users.iter().any(|service| needs_several_nodes(service)) {
        let alternative = format!("the label {AFFINITY_LABEL}=none under deploy.labels lets them move");
        let text = "each node has its own, and each replica stays on its node";
        return context.decisions.add(path, Decision { one: text, many: text, alternative: &alternative });
    }

    let mut volume = new_path(context.stack, path);
    if let Some(id) = nodes.first() {
        let has_it = context.survey().path(path).any(|(node, holding)| node == id && holding.exists);
        match tx.node(id) {
            Some(node) if has_it || !of_slots.is_empty() => volume.find_on(node),
            Some(node) => volume.place_on(node),
            // The replicas keep waiting for it.
            None => return,
        }
    } else if let Some(node) = silent_holder(tx, context, path, users) {
        volume.find_on(node);
    }
    edit::save(tx, volume);
    of_slots.iter().for_each(|name| edit::forget(tx, name));
}

fn new_path(stack: &str, path: &str) -> Volume {
    let kind = VolumeKind::HostPath { path: path.into(), project_path: None };
    Volume { owner: Some(stack.into()), ..Volume::new(Volume::host_path_name(stack, path), kind) }
}

/// Returns the project's node, if the project is used in place and `path` is in its directory.
pub(super) fn node_of_project<'a>(view: &'a Tables, stack: &str, path: &str) -> Option<&'a Node> {
    let mut projects = view.volumes().host_paths_of(stack).filter(|volume| volume.kind.is_whole_project());
    let project =
        projects.find(|it| it.kind.host_path().is_some_and(|own| Path::new(path).starts_with(own)))?;
    disks::last_node_of(view, project)
}

/// With an object of its own, a folder has a line in plans, and is not created again after it was renamed.
fn record_in_project(tx: &mut Transaction, context: &Context<'_>, path: &str, node: &Node) {
    let answer = context.survey().path(path).find(|(id, _)| **id == node.id);
    let Some((_, holding)) = answer.filter(|(_, holding)| holding.storage() == Storage::Disk) else { return };

    let mut volume = new_path(context.stack, path);
    if holding.exists {
        volume.find_on(node);
    } else {
        volume.place_on(node);
    }
    edit::save(tx, volume);
}

/// Returns a node that does not answer, but has data at this path for another stack. That may be this one's earlier name.
fn silent_holder<'a>(
    view: &'a Tables,
    context: &Context<'_>,
    path: &str,
    users: &[&ServiceSpec],
) -> Option<&'a Node> {
    if context.survey().path(path).any(|(_, holding)| holding.exists && !holding.is_empty) {
        return None;
    }
    let has_path = |node: &Node| {
        view.volumes()
            .by_node(&node.id)
            .any(|it| it.kind.host_path() == Some(path) && it.has_data_on(&node.id))
    };
    let mut silent = context.survey().failures.keys().filter_map(|id| view.node(id)).map(|node| &**node);
    silent.find(|node| has_path(node) && users.iter().all(|user| placement::may_stay(&user.task, node)))
}

/// Returns `None` if no node was asked. A file server counts even if one node lacks its mount.
pub(in crate::features::stacks) fn storage(context: &Context<'_>, path: &str) -> Option<Storage> {
    let path = clean_path(path);
    let answers = Vec::from_iter(context.survey().path(&path).map(|(_, holding)| holding));
    let exists = answers.iter().any(|holding| holding.exists);
    let telling = answers.into_iter().filter(|holding| holding.exists || !exists);
    telling.map(Holding::storage).max()
}

fn is_to_be_created(context: &Context<'_>, path: &str) -> bool {
    let path = clean_path(path);
    context.premises.creatable_paths.contains(&path)
        && context.survey().path(&path).all(|(_, holding)| !holding.exists)
        && storage(context, &path).is_some_and(|storage| storage != Storage::System)
}

/// Returns whether the service could start on a node where the folder is empty, although another one has its files. A node
/// that lacks the folder rejects the task by itself.
fn is_filled_on_some_nodes(view: &Tables, context: &Context<'_>, service: &ServiceSpec, path: &str) -> bool {
    let path = clean_path(path);
    let suits = |id: &NodeId| view.node(id).is_some_and(|node| placement::may_stay(&service.task, node));
    let folders = || context.survey().path(&path).filter(|(node, holding)| holding.exists && suits(node));

    folders().any(|(_, holding)| holding.is_empty) && folders().any(|(_, holding)| !holding.is_empty)
}

/// The objects that replicas have for this path, or for one in it.
fn slot_paths(view: &Tables, stack: &str, path: &str) -> Vec<VolumeName> {
    let is_within =
        |kind: &VolumeKind| matches!(kind, VolumeKind::SlotPath(it) if Path::new(&it.path).starts_with(path));
    let volumes = view.volumes().by_owner(stack).filter(|volume| is_within(&volume.kind));
    volumes.map(|volume| volume.id.clone()).collect()
}

/// The nodes on which the stack's tasks have the path now. A service that only reads it can follow, unless it has volumes.
fn nodes_in_use(view: &Tables, stack: &str, path: &str) -> BTreeSet<NodeId> {
    let is_user = |service: &&Arc<Service>| {
        let spec = &service.spec;
        let mut mounts =
            affinity::host_paths(&spec.annotations, &spec.task).filter(|(own, _)| overlap(own, path));
        spec.annotations.stack() == Some(stack)
            && has_slots(spec)
            && mounts.any(|(_, mount)| !mount.read_only || !spec.volume_group.is_empty())
    };
    let tasks =
        view.services().iter().filter(is_user).flat_map(|service| view.tasks().by_service(&service.id));
    let live = tasks.filter(|task| task.desired <= TaskState::Running && task.status.state.is_started());
    live.filter(|task| task.is_placed()).filter_map(|task| task.node.clone()).collect()
}

fn needs_several_nodes(service: &ServiceSpec) -> bool {
    let replicas = service.mode.replicas().unwrap_or(1);
    let has_own_port =
        service.ports.iter().any(|port| port.mode == PublishMode::Host && port.port().is_some());
    (1..replicas).contains(&service.task.placement.max_replicas) || (replicas > 1 && has_own_port)
}

/// Lets a node create the path of a mount in the short form, as Compose does. A path that only some nodes have is not created
/// on the others, unless the service is bound to its node anyway.
pub(super) fn allow_creation(view: &Tables, context: &Context<'_>, spec: &mut StackSpec) {
    if context.kind.is_rollback() {
        return;
    }
    for service in spec.services.iter_mut().map(|service| &mut service.spec) {
        let current = view.services().by_name(&service.annotations.name);
        let current = current.map_or(&[][..], |current| &current.spec.task.container.mounts);
        let is_replicated = has_slots(service);
        let creates = |mount: &Mount| {
            let is_pinned = || {
                is_replicated
                    && affinity::stack_paths_around(view, context.stack, &mount.source).next().is_some()
            };
            let is_creatable = mount.kind == MountType::Bind
                && context.premises.creatable_paths.contains(&clean_path(&mount.source));
            is_creatable
                && match current.iter().find(|old| old.source == mount.source) {
                    Some(old) if old.bind.is_some_and(|bind| bind.create_source) => true,
                    Some(_) => is_to_be_created(context, &mount.source),
                    None if is_read_from_project(view, context, mount) => false,
                    None => is_pinned() || is_to_be_created(context, &mount.source),
                }
        };

        if service.task.container.mounts.iter().any(creates) {
            for mount in Arc::make_mut(&mut service.task).container.mounts.iter_mut().filter(|it| creates(it))
            {
                mount.bind.get_or_insert_default().create_source = true;
            }
        }
    }
}

/// Returns whether the mount only reads a path that the project has in place. No object guards such a path, so a rollback would
/// create it empty after it was renamed.
fn is_read_from_project(view: &Tables, context: &Context<'_>, mount: &Mount) -> bool {
    let path = clean_path(&mount.source);
    let Some(node) = node_of_project(view, context.stack, &path) else { return false };
    mount.read_only && context.survey().path(&path).any(|(id, holding)| *id == node.id && holding.exists)
}
