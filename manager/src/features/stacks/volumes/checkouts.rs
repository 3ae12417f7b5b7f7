//! Keeps in a read-only folder the files that only another checkout has.
//!
//! Each task gets a fresh copy of such a folder, so its archive must have them. In a volume, the node keeps them.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use folder_copy::{Access, Index};
use proto::model::{
    DataKind, DataSpec, FILES_DIGEST_LABEL, FILES_UNTRACKED_LABEL, Mount, Sensitive, StackSpec,
};
use proto::volume::ProjectFolder;
use raft_store::Tables;

use crate::error::{Error, enumerate};

/// Adds such files of the `present` archive to `config`. Returns a warning that names them.
pub(super) fn carry_over(
    config: &mut DataSpec,
    present: &DataSpec,
    path: &str,
) -> Result<Option<String>, Error> {
    let new = config.data.expose();
    let old = present.data.expose();
    let Some(merged) = folder_copy::carry_over(new, old).map_err(|error| damaged(path, &error))? else {
        return Ok(None);
    };

    let index = |archive| Index::of_small_archive(archive).map_err(|error| damaged(path, &error));
    let files = name(&index(new)?, &index(old)?);
    if merged.len() > DataKind::Config.max_bytes() || index(&merged).is_err() {
        return Err(refusal(path, &files.unwrap_or_else(|| "folders".into())));
    }

    config.data = Arc::new(Sensitive::new(merged));
    Ok(files.map(|files| kept_warning(path, &files)))
}

/// An image is not rewritten, so a folder that travels as one, or has done so, can only be refused.
pub(super) fn check_large_folders(
    view: &Tables,
    spec: &StackSpec,
    deployed: &StackSpec,
    folders: &[ProjectFolder],
) -> Result<(), Error> {
    let digests =
        BTreeSet::from_iter(mounts(spec).filter_map(|mount| mount.volume_label(FILES_DIGEST_LABEL)));
    let replaced = mounts(deployed)
        .filter(|it| it.volume_label(FILES_DIGEST_LABEL).is_some_and(|it| !digests.contains(it)));
    let with_untracked =
        BTreeSet::from_iter(replaced.filter_map(|mount| mount.volume_label(FILES_UNTRACKED_LABEL)));

    for folder in folders {
        if folder.is_of_fresh_clone && with_untracked.contains(folder.name.as_str()) {
            return Err(refusal(&folder.path, "the files that Git does not track"));
        }

        let mut references = deployed.services.iter().flat_map(|it| &it.spec.task.container.data_references);
        let has_grown = !folder.index.is_empty()
            && references.any(|reference| reference.name == folder.name)
            && mounts(deployed).all(|mount| mount.source != folder.name);
        if let Some(small) = view.data_objects().by_name(DataKind::Config, &folder.name).filter(|_| has_grown)
            && let Ok(old) = Index::of_small_archive(small.spec.data.expose())
            && let Some(files) = Index::decode(&folder.index).ok().and_then(|new| name(&new, &old))
        {
            return Err(refusal(&folder.path, &files));
        }
    }
    Ok(())
}

/// Explains a restart for which no edit is the cause.
pub(super) fn access_warning(old: &Index, new: &Index, access: Access, path: &str) -> Option<String> {
    let example = Path::new(path).join(old.differs_only_in_access(new, access)?);
    Some(format!(
        "{path} differs from the deployed checkout only in owners or modes, first at {}, so its tasks restart with \
         this checkout's permissions: to avoid that, always deploy as the same user and with the same umask",
        example.display()
    ))
}

fn kept_warning(path: &str, files: &str) -> String {
    format!("{path} keeps {files}, which this checkout does not have: {} removes them", flag(path))
}

fn refusal(path: &str, files: &str) -> Error {
    Error::Precondition(format!(
        "{path} would lose {files}, which this checkout does not have: copy them here, or deploy with {}",
        flag(path)
    ))
}

fn flag(path: &str) -> String {
    format!("\"--overwrite {path}\"")
}

fn name(new: &Index, old: &Index) -> Option<String> {
    let files = Vec::from_iter(new.lacks_files_of(old).iter().map(|file| file.display().to_string()));
    (!files.is_empty()).then(|| enumerate(&files))
}

fn damaged(path: &str, error: &io::Error) -> Error {
    Error::Precondition(format!("the archive of {path} is damaged: {error}"))
}

fn mounts(spec: &StackSpec) -> impl Iterator<Item = &Mount> {
    spec.services.iter().flat_map(|service| &service.spec.task.container.mounts)
}
