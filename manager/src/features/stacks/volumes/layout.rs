//! Refuses a layout in which a folder would lose its data to a copy above or below it, or to the folder itself in place.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use proto::model::{Mount, StackSpec, Volume, VolumeKind, clean_path};
use proto::volume::ProjectFolder;
use raft_store::Tables;

use super::context::Context;
use super::folders::mounted_volumes;
use crate::error::{Error, enumerate};
use crate::rules::volumes::project_files;

/// A copy with data, whose folder tasks are about to get in place.
pub(super) struct Covered<'a> {
    pub volume: &'a Volume,
    /// The source of the mount that covers it.
    host_path: String,
}

pub(super) fn check(view: &Tables, context: &Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    let mut covered = covered(view, context.stack, spec, &context.premises.folders);
    covered.retain(|copy| !is_dispensable(view, context, copy));
    refuse(view, &Vec::from_iter(covered.iter().map(|copy| copy.volume)), "")?;

    let hidden = behind_new_copies(view, context.stack, spec);
    refuse(view, &hidden, "mount them as before, with swarmctl 0.4 or later; or ")
}

fn refuse(view: &Tables, hidden: &[&Volume], alternative: &str) -> Result<(), Error> {
    if hidden.is_empty() {
        return Ok(());
    }
    let paths = Vec::from_iter(hidden.iter().filter_map(|volume| project_path(volume)).map(String::from));
    Err(Error::Precondition(format!(
        "the tasks would no longer see the data of {}: {alternative}{}",
        enumerate(&paths),
        project_files::how_to_leave(view, hidden)
    )))
}

pub(super) fn covered<'a>(
    view: &'a Tables,
    stack: &str,
    spec: &StackSpec,
    folders: &[ProjectFolder],
) -> Vec<Covered<'a>> {
    let new = new_in_place(view, stack, spec, folders);
    let copies = unmounted(view, stack, spec).into_iter().filter(|(_, it)| !it.kind.is_in_place());

    let covered = copies.filter_map(|(path, volume)| {
        let (_, host_path) = new.iter().find(|(other, _)| overlap(other, path))?;
        Some(Covered { volume, host_path: clean_path(host_path) })
    });
    covered.collect()
}

/// The mounts in place that no deployed service has, each with its path in the project and on the node.
fn new_in_place<'a>(
    view: &Tables,
    stack: &str,
    spec: &'a StackSpec,
    folders: &[ProjectFolder],
) -> Vec<(PathBuf, &'a str)> {
    let mut new = Vec::new();
    for folder in folders.iter().filter(|folder| !folder.host_path.is_empty()) {
        let services = view.services().iter().filter(|service| service.member_of() == Some(stack));
        let deployed = services.flat_map(|service| &service.spec.task.container.mounts);
        let deployed = BTreeSet::from_iter(deployed.filter_map(Mount::host_path));

        let wanted = spec.services.iter().flat_map(|service| &service.spec.task.container.mounts);
        for path in wanted.filter_map(Mount::host_path).filter(|path| !deployed.contains(path)) {
            if let Ok(within) = Path::new(path).strip_prefix(&folder.host_path) {
                new.push((Path::new(&folder.path).join(within), path));
            }
        }
    }
    new
}

/// Returns whether no task has written to the copy, and this checkout is not missing the files that were delivered there.
fn is_dispensable(view: &Tables, context: &Context<'_>, copy: &Covered<'_>) -> bool {
    let survey = context.survey();
    let Some(holding) = survey.copy(view, copy.volume).filter(|it| it.error.is_empty()) else { return false };

    let mut own =
        survey.path(&copy.host_path).filter(|(node, _)| context.premises.client_node.as_ref() == Some(node));
    holding.written.is_empty()
        && (holding.is_empty || own.any(|(_, folder)| folder.exists && !folder.is_empty))
}

fn behind_new_copies<'a>(view: &'a Tables, stack: &str, spec: &StackSpec) -> Vec<&'a Volume> {
    let mounted = mounted_volumes(spec);
    let new = view.volumes().by_owner(stack).filter(|it| !it.has_data() && mounted.contains(it.id.as_str()));
    let new = Vec::from_iter(new.filter_map(|volume| project_path(volume)).map(Path::new));

    let folders = unmounted(view, stack, spec).into_iter();
    folders
        .filter(|(path, _)| new.iter().any(|other| overlap(other, path)))
        .map(|(_, volume)| volume)
        .collect()
}

/// The folders with data that the spec does not mount as a copy, each with its path in the project.
fn unmounted<'a>(view: &'a Tables, stack: &str, spec: &StackSpec) -> Vec<(&'a Path, &'a Volume)> {
    let mounted = mounted_volumes(spec);
    let volumes =
        view.volumes().by_owner(stack).filter(|it| it.has_data() && !mounted.contains(it.id.as_str()));
    volumes.filter_map(|volume| Some((Path::new(project_path(volume)?), &**volume))).collect()
}

fn project_path(volume: &Volume) -> Option<&str> {
    match &volume.kind {
        VolumeKind::ProjectFolder { path } | VolumeKind::HostPath { project_path: Some(path), .. } => {
            Some(path)
        }
        _ => None,
    }
}

fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}
