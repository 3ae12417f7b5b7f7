//! Keeps the rollback of a stack from returning to a place that its data have left.

use std::path::Path;
use std::sync::Arc;

use proto::model::{ContainerSpec, DataTarget, Mount, MountType, Node, StackSpec, clean_path};
use raft_store::Tables;

use super::context::Context;
use crate::error::Error;
use crate::rules::volumes::{affinity, disks, project_files};

pub(super) fn check(view: &Tables, context: &Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    let refusal =
        |reason| Error::Precondition(format!("that revision {reason}; or deploy its files instead"));
    for service in spec.services.iter().map(|service| &service.spec) {
        project_files::check_unreleased(view, service).map_err(refusal)?;
        for path in service.task.container.mounts.iter().filter_map(Mount::host_path) {
            check_in_place(view, context, &clean_path(path)).map_err(refusal)?;
        }
    }
    Ok(())
}

/// A node would create a path of the project that was renamed since, as an empty folder.
fn check_in_place(view: &Tables, context: &Context<'_>, path: &str) -> Result<(), String> {
    let folders = affinity::stack_paths_around(view, context.stack, path).filter(|it| it.kind.is_in_place());
    let mut nodes = folders.filter_map(|folder| disks::last_node_of(view, folder));
    let lacks_it = |node: &&Node| context.survey().path(path).any(|(id, it)| *id == node.id && !it.exists);

    match nodes.find(lacks_it) {
        Some(node) => {
            Err(format!("mounts {path}, which is no longer on node {}: move it back", node.hostname()))
        }
        None => Ok(()),
    }
}

/// Gives the writable copies in an earlier revision the places that the stack has switched to since.
pub fn keep_in_rollback(view: &Tables, stack: &str, spec: &mut StackSpec) {
    let latest = view
        .stacks()
        .by_name(stack)
        .and_then(|stack| view.revisions().get(&stack.revision_id(stack.revision())));
    for latest in latest.iter().flat_map(|revision| &revision.spec.services) {
        let Some(service) = spec.services.iter_mut().find(|it| it.name() == latest.name()) else { continue };
        let present = &latest.spec.task.container;

        for index in 0..service.spec.task.container.mounts.len() {
            let earlier = &service.spec.task.container;
            let Some(mount) = switched(view, stack, earlier, &earlier.mounts[index], present) else {
                continue;
            };

            let container = &mut Arc::make_mut(&mut service.spec.task).container;
            if mount.kind == MountType::Bind {
                container.data_references.retain(|it| it.target() != DataTarget::Archive(&mount.target));
            } else {
                service.spec.volume_group.push(mount.source.as_str().into());
            }
            container.mounts[index] = mount;
        }
    }
}

/// Returns the mount that shows the present data in the place of an `earlier` one.
fn switched(
    view: &Tables,
    stack: &str,
    earlier: &ContainerSpec,
    mount: &Mount,
    present: &ContainerSpec,
) -> Option<Mount> {
    let name = project_files::lasting_name_at(earlier, mount)?;
    let above = present.mounts.iter().filter(|it| Path::new(&mount.target).starts_with(&it.target));
    let above = above.max_by_key(|it| it.target.len())?;

    if above.has_plain_name() && above.source == name && mount.source.is_empty() {
        return Some(Mount { source: name.into(), ..mount.clone() });
    }

    let is_switched = above.kind == MountType::Bind
        && affinity::stack_paths_around(view, stack, &above.source).any(|it| it.kind.is_in_place());
    let within = Path::new(&mount.target).strip_prefix(&above.target).ok().filter(|_| is_switched)?;
    Some(Mount {
        source: clean_path(&Path::new(&above.source).join(within).to_string_lossy()),
        target: mount.target.clone(),
        read_only: mount.read_only,
        ..above.clone()
    })
}
