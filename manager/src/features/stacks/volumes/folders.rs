//! Decides about the files of a project: which of them are a change, and whether they can be delivered.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use folder_copy::{Access, Index};
use proto::model::{
    DataKind, DataSpec, DataTarget, FILES_DIGEST_LABEL, FILES_IMAGE_LABEL, FILES_UNTRACKED_LABEL, Mount,
    MountType, PROJECT_FILES_LABEL, ServiceSpec, StackSpec, Volume, VolumeKind, clean_path,
};
use proto::volume::ProjectFolder;
use raft_store::{Tables, Transaction};

use super::checkouts;
use super::context::{Context, hostname};
use crate::error::{Error, enumerate};
use crate::rules::volumes::project_files::reference_at;
use crate::rules::volumes::{edit, listing};

#[derive(Default)]
pub struct Changes {
    /// The index of each folder that is delivered, by its name.
    pub indexes: BTreeMap<String, Vec<u8>>,
    pub warnings: Vec<String>,
    /// The read-only paths that neither the project nor the stack has. Tasks get empty folders for them.
    pub absent: Vec<String>,
}

/// Puts the deployed files into the request wherever the project's are missing or mean the same, so that no task restarts for
/// them.
///
/// It reads archives, so it must not run in a transaction.
pub fn settle(
    view: &Tables,
    stack: &str,
    spec: &mut StackSpec,
    data: &mut Vec<DataSpec>,
    folders: &[ProjectFolder],
) -> Result<Changes, Error> {
    let in_images = folders.iter().filter(|folder| !folder.index.is_empty());
    let mut indexes =
        BTreeMap::from_iter(in_images.map(|folder| (folder.name.clone(), folder.index.clone())));
    let deployed = view
        .stacks()
        .by_name(stack)
        .and_then(|stack| view.revisions().get(&stack.revision_id(stack.revision())));
    let deployed = deployed.map(|revision| &revision.spec);

    let missing = BTreeSet::from_iter(folders.iter().filter(|it| it.is_missing).map(|it| it.name.as_str()));
    let mut kept_forms = BTreeMap::new();
    let mut warnings = Vec::new();
    let mut absent = Vec::new();

    for config in data.iter_mut().filter(|it| it.annotations.labels.contains_key(PROJECT_FILES_LABEL)) {
        let name = config.annotations.name.clone();
        let present = view.data_objects().by_name(DataKind::Config, &name).map(|present| &present.spec);
        let present = present.filter(|present| present.annotations.stack() == Some(stack));

        let is_missing = missing.contains(name.as_str());
        let access = access(spec, &name);
        let mut warning = None;
        // A rollback comes from no checkout, and names no folders.
        let folder = folders.iter().find(|folder| folder.name == name);
        if let Some(folder) = folder
            && let Some(present) = present.filter(|it| access == Access::ReadOnly && it.data != config.data)
        {
            warning = checkouts::carry_over(config, present, &folder.path)?;
        }

        let is_kept = match present {
            _ if is_missing => true,
            Some(present) if present.data == config.data => true,
            Some(present) => index_of(present)?.means_the_same(&index_of(config)?, access),
            None => false,
        };
        if !is_kept {
            let index = index_of(config)?;
            if let Some((folder, present)) = folder.zip(present) {
                warnings.extend(checkouts::access_warning(&index_of(present)?, &index, access, &folder.path));
            }
            indexes.insert(name, index.encode());
            warnings.extend(warning);
            continue;
        }

        if is_missing {
            let is_absent = present.is_none() && access == Access::ReadOnly;
            absent.extend(folder.filter(|_| is_absent).map(|folder| folder.path.clone()));
            kept_forms.insert(name, KeptForm::Missing);
        } else if present
            .is_some_and(|it| it.data != config.data && index_of(it).is_ok_and(|it| it.is_coarse()))
        {
            kept_forms.insert(name, KeptForm::OfThirdRelease);
        }
        if let Some(present) = present {
            config.data = Arc::clone(&present.data);
        }
    }

    if let Some(deployed) = deployed {
        checkouts::check_large_folders(view, spec, deployed, folders)?;
        keep_mounts(spec, deployed, &kept_forms);
        keep_images(spec, deployed);
    }

    drop_unreferenced(data, spec, &missing);
    Ok(Changes { indexes, warnings, absent })
}

/// Drops the configs of `missing` folders that no mount needs any more.
fn drop_unreferenced(data: &mut Vec<DataSpec>, spec: &StackSpec, missing: &BTreeSet<&str>) {
    let references = spec.services.iter().flat_map(|service| &service.spec.task.container.data_references);
    let referenced = BTreeSet::from_iter(references.map(|reference| &reference.name));
    data.retain(|it| {
        !missing.contains(it.annotations.name.as_str()) || referenced.contains(&it.annotations.name)
    });
}

fn index_of(config: &DataSpec) -> Result<Index, Error> {
    let invalid = |error| Error::Precondition(format!("its archive is damaged: {error}"));
    let archive = &config.data.expose()[..];
    Index::of_small_archive(archive).map_err(|error| invalid(error).about("config", &config.annotations.name))
}

/// Only a folder with a volume of its own counts as written to.
fn access(spec: &StackSpec, name: &str) -> Access {
    let mut mounts = spec.services.iter().flat_map(|service| &service.spec.task.container.mounts);
    if mounts.any(|mount| mount.source == name) { Access::Writable } else { Access::ReadOnly }
}

/// Why the mounts of a folder keep the form that they have in the deployed revision.
#[derive(Clone, Copy)]
enum KeptForm {
    /// A client that lacks the folder cannot tell whether it is a file, or whether it travels as an image.
    Missing,
    /// 0.3.0 has mounted each single file read-only, and shared none.
    OfThirdRelease,
}

/// `forms` are by the names of the folders.
fn keep_mounts(spec: &mut StackSpec, deployed: &StackSpec, forms: &BTreeMap<String, KeptForm>) {
    let deployed =
        BTreeMap::from_iter(deployed.services.iter().map(|it| (it.name(), &it.spec.task.container)));
    for service in spec.services.iter_mut().filter(|_| !forms.is_empty()) {
        let Some(old) = deployed.get(service.name()) else { continue };
        let container = &mut Arc::make_mut(&mut service.spec.task).container;

        for old_mount in &old.mounts {
            let target = &old_mount.target;
            let Some(name) = reference_at(container, target).map(|reference| &reference.name) else {
                continue;
            };
            let is_in_image = old_mount.volume_label(FILES_IMAGE_LABEL).is_some();
            let is_same_folder = is_in_image || reference_at(old, target).is_some_and(|it| it.name == *name);
            let Some(form) = forms.get(name).filter(|_| is_same_folder) else { continue };
            let Some(mount) = container.mounts.iter_mut().find(|it| it.target == *target) else { continue };

            let was_single_file = old_mount.source.is_empty()
                && old_mount.volume.as_ref().is_some_and(|it| !it.subpath.is_empty());
            match form {
                KeptForm::Missing => {
                    *mount = old_mount.clone();
                    container
                        .data_references
                        .retain(|it| !is_in_image || it.target() != DataTarget::Archive(target));
                }
                KeptForm::OfThirdRelease if mount.source.is_empty() => mount.read_only |= old_mount.read_only,
                KeptForm::OfThirdRelease if was_single_file => *mount = old_mount.clone(),
                KeptForm::OfThirdRelease => {}
            }
        }
    }
}

/// Another checkout gives another image, even if its files mean the same.
fn keep_images(spec: &mut StackSpec, deployed: &StackSpec) {
    let old_mounts = deployed.services.iter().flat_map(|service| &service.spec.task.container.mounts);
    let old_mounts =
        BTreeMap::from_iter(old_mounts.filter_map(|it| Some((it.volume_label(FILES_DIGEST_LABEL)?, it))));

    for service in spec.services.iter_mut().filter(|_| !old_mounts.is_empty()) {
        let mounts = &mut Arc::make_mut(&mut service.spec.task).container.mounts;
        for labels in mounts.iter_mut().filter_map(|mount| Some(&mut mount.volume.as_mut()?.labels)) {
            let Some(old) = labels.get(FILES_DIGEST_LABEL).and_then(|digest| old_mounts.get(digest.as_str()))
            else {
                continue;
            };
            for key in [FILES_IMAGE_LABEL, FILES_UNTRACKED_LABEL] {
                match old.volume_label(key) {
                    Some(value) => _ = labels.insert(key.into(), value.into()),
                    None => _ = labels.remove(key),
                }
            }
        }
    }
}

/// Marks the volumes of the folders that travel as images. The others are known by their configs.
pub(super) fn record(tx: &mut Transaction, context: &Context<'_>, spec: &StackSpec) {
    let mounted = mounted_volumes(spec);
    for folder in context.premises.folders.iter().filter(|folder| mounted.contains(folder.name.as_str())) {
        let stored = tx.volumes().get(&folder.name.as_str().into());
        if let Some(stored) =
            stored.filter(|it| it.kind == VolumeKind::Named && it.is_owned_by(context.stack))
        {
            let kind = VolumeKind::ProjectFolder { path: folder.path.clone() };
            let volume = Volume { kind, ..Volume::clone(stored) };
            edit::save(tx, volume);
        }
    }
}

pub(super) fn mounted_volumes(spec: &StackSpec) -> BTreeSet<&str> {
    let mounts =
        spec.services.iter().flat_map(|service| service.spec.task.container.mounts_of(MountType::Volume));
    mounts.map(|mount| mount.source.as_str()).filter(|name| !name.is_empty()).collect()
}

pub(super) fn is_mounted(spec: &StackSpec, volume: &str) -> bool {
    let mut mounts = spec.services.iter().flat_map(|service| &service.spec.task.container.mounts);
    !volume.is_empty() && mounts.any(|mount| mount.source == volume)
}

/// A client that lacks a file mounts it as a folder. After `stack rm`, no revision has its form any more, but its copy does.
pub(super) fn recall_single_files(view: &Tables, context: &Context<'_>, spec: &mut StackSpec) {
    let missing = context.premises.folders.iter().filter(|folder| folder.is_missing);
    let missing = BTreeMap::from_iter(missing.map(|folder| (folder.name.as_str(), Path::new(&folder.path))));

    for service in spec.services.iter_mut().map(|service| &mut service.spec) {
        for index in 0..service.task.container.mounts.len() {
            let mount = &service.task.container.mounts[index];
            let Some(path) = missing.get(mount.source.as_str()) else { continue };
            let Some((volume, file)) = copy_of_file(view, context, service, mount, path) else { continue };

            let mount = &mut Arc::make_mut(&mut service.task).container.mounts[index];
            mount.volume.get_or_insert_default().subpath = file.into();
            if volume.kind.slot_mount().is_some() {
                mount.source.clear();
            }
        }
    }
}

/// Returns the volume that has the project's `path` as a single file for this mount, and the file's name.
fn copy_of_file<'a>(
    view: &'a Tables,
    context: &Context<'a>,
    service: &ServiceSpec,
    mount: &Mount,
    path: &Path,
) -> Option<(&'a Volume, &'a str)> {
    let is_there =
        |it: &&Arc<Volume>| it.kind.slot_mount().is_some_and(|it| it.path == clean_path(&mount.target));
    let of_replica = || view.volumes().by_service(&service.annotations.name).find(is_there);
    let volume = view.volumes().get(&mount.source.as_str().into()).or_else(of_replica)?;

    let file = context.survey().copy(view, volume)?.project_file.as_str();
    (path.file_name()? == file).then_some((volume, file))
}

/// Refuses files that both the project and a task have changed.
pub(super) fn check_conflicts(view: &Tables, context: &mut Context<'_>) -> Result<(), Error> {
    let mut conflicts = Vec::new();
    for (node, report) in &context.survey().reports {
        for (name, holding) in report.volumes.iter().filter(|(_, holding)| !holding.conflicts.is_empty()) {
            let volume = view.volumes().get(&name.as_str().into());
            let subject = volume.map_or_else(|| format!("volume {name}"), |volume| listing::subject(volume));
            let host = hostname(view, node);
            let files = format!("{} in {subject} on node {host}", enumerate(&holding.conflicts));

            if volume.is_some_and(|volume| volume.former.iter().any(|copy| copy.node == *node)) {
                context.refuse_for_now(format!(
                    "a task could start on an outdated copy, which has other versions of {files}: if you no longer need \
                     it, delete it with \"swarmctl volume rm --discard --node {host} {name}\""
                ))?;
            } else {
                conflicts.push(files);
            }
        }
    }
    if conflicts.is_empty() {
        return Ok(());
    }

    let files = enumerate(&conflicts);
    context.refuse_for_now(if context.kind.is_rollback() {
        format!(
            "the rollback would replace what a task has written to {files}: copy that into the project with \"swarmctl \
             task cp -a\" and deploy; a rollback to the same revision then sets it aside"
        )
    } else {
        format!(
            "both a task and the project have changed {files}: deploy with \"--overwrite PATH\" to keep the project's \
             version, which sets the task's aside; or fetch the task's with \"swarmctl task cp -a\""
        )
    })
}
