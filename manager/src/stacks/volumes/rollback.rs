//! Keeps the rollback of a stack from returning to a copy that its mounts have left.

use std::path::Path;
use std::sync::Arc;

use proto::model::{ContainerSpec, DataTarget, Mount, MountType, StackSpec, Volume, VolumeKind, clean_path};
use raft_store::Tables;

use crate::error::Error;
use crate::volumes::{affinity, copies};

pub(super) fn check(view: &Tables, spec: &StackSpec) -> Result<(), Error> {
    let checked = spec.services.iter().try_for_each(|service| copies::check_unreleased(view, &service.spec));
    checked
        .map_err(|reason| Error::Precondition(format!("that revision {reason}; or deploy its files instead")))
}

/// Gives the writable copies in an earlier revision the places that the stack has switched to since.
pub fn keep_in_rollback(view: &Tables, stack: &str, spec: &mut StackSpec) {
    let latest = view.stack(stack).and_then(|stack| view.revision(&stack.revision_id(stack.revision())));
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
    let name = copies::lasting_name_at(earlier, mount)?;
    let above = present.mounts.iter().filter(|it| Path::new(&mount.target).starts_with(&it.target));
    let above = above.max_by_key(|it| it.target.len())?;

    if above.has_plain_name() && above.source == name && mount.source.is_empty() {
        return Some(Mount { source: name.into(), ..mount.clone() });
    }

    let is_in_place = |it: &Volume| matches!(it.kind, VolumeKind::HostPath { project_path: Some(_), .. });
    let is_switched = above.kind == MountType::Bind
        && affinity::stack_paths_around(view, stack, &above.source).any(is_in_place);
    let within = Path::new(&mount.target).strip_prefix(&above.target).ok().filter(|_| is_switched)?;
    Some(Mount {
        source: clean_path(&Path::new(&above.source).join(within).to_string_lossy()),
        target: mount.target.clone(),
        read_only: mount.read_only,
        ..above.clone()
    })
}
