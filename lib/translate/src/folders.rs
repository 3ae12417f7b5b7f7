//! Describes a project's folders as the swarm has them already, and finds those that are used in place.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use folder_copy::Checkout;
use proto::model::{Volume, VolumeKind, WHOLE_PROJECT};

/// The folders of a project that are copied or used in place. Paths of the project are written as in it: `./data`.
#[derive(Clone, Debug, Default)]
pub struct Folders {
    /// The client runs on a node, so tasks can mount its folders.
    pub is_on_node: bool,
    /// The user has asked for all folders in place.
    pub wants_in_place: bool,
    /// Without it, the archives do not say where their files come from.
    pub checkout: Option<Checkout>,
    /// The folders that have a volume.
    pub(crate) copied: BTreeSet<PathBuf>,
    /// The folders that are used in place, each with its path on the node.
    pub(crate) in_place: BTreeMap<PathBuf, PathBuf>,
    /// The absolute paths at which the stack has data on a node.
    pub(crate) host_paths: BTreeSet<PathBuf>,
}

/// A folder that is used in place, with everything in it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InPlace {
    pub path: PathBuf,
    pub host_path: PathBuf,
}

impl Folders {
    /// Takes note of a volume of the stack. A released one decides nothing any more.
    pub fn remember(&mut self, volume: &Volume) {
        match &volume.kind {
            VolumeKind::ProjectFolder { path } if volume.current.is_some() || volume.epoch == 0 => {
                self.copied.insert(path.into());
            }
            VolumeKind::HostPath { path, project_path: Some(project_path) } if volume.current.is_some() => {
                self.in_place.insert(project_path.into(), path.into());
            }
            VolumeKind::HostPath { path, project_path: None } if volume.current.is_some() => {
                self.host_paths.insert(path.into());
            }
            _ => {}
        }
    }

    /// Returns whether the path has a volume, or a folder above or below it.
    pub(crate) fn has_copy_around(&self, path: &Path) -> bool {
        let next = self.copied.range(path.to_owned()..).next();
        next.is_some_and(|next| next.starts_with(path)) || path.ancestors().any(|it| self.copied.contains(it))
    }

    pub(crate) fn copied(&self) -> impl Iterator<Item = &Path> {
        self.copied.iter().map(PathBuf::as_path)
    }

    pub(crate) fn use_in_place(&mut self, folder: InPlace) {
        self.in_place.insert(folder.path, folder.host_path);
    }

    /// Returns the folder in place that `path` belongs to. `directory` is that of the project on this machine.
    pub(crate) fn in_place(&self, path: &Path, directory: &Path) -> Option<InPlace> {
        let folder = |path: &Path, host_path: PathBuf| InPlace { path: path.into(), host_path };
        if let Some((above, host_path)) = self.in_place.iter().rfind(|(above, _)| path.starts_with(above)) {
            return Some(folder(above, host_path.clone()));
        }

        let recorded = self.in_place.get(Path::new(WHOLE_PROJECT)).map(PathBuf::as_path);
        if let Some(directory) = recorded.or(self.wants_in_place.then_some(directory)) {
            let top = if path.starts_with(WHOLE_PROJECT) { Path::new(WHOLE_PROJECT) } else { path };
            return Some(folder(top, absolute(top, directory)));
        }

        // A mount of the folder above shows the live data only if it is in place too.
        let (inner, host_path) = self.in_place.iter().find(|(inner, _)| inner.starts_with(path))?;
        let levels = inner.components().count() - path.components().count();
        Some(folder(path, host_path.ancestors().nth(levels)?.into()))
    }
}

/// The entries for `path` and all paths in it.
pub(crate) fn within<'a, T>(
    entries: &'a BTreeMap<PathBuf, T>,
    path: &'a Path,
) -> impl Iterator<Item = (&'a Path, &'a T)> {
    let from_path = entries.range(path.to_owned()..).map(|(inner, entry)| (inner.as_path(), entry));
    from_path.take_while(move |(inner, _)| inner.starts_with(path))
}

/// Returns the path as a Compose file in `directory` would have it: `./conf` or `../conf`.
pub(crate) fn relative(path: &Path, directory: &Path) -> PathBuf {
    let common = path.components().zip(directory.components()).take_while(|(a, b)| a == b).count();
    let mut parts = Vec::from_iter(directory.components().skip(common).map(|_| Component::ParentDir));
    if parts.is_empty() {
        parts.push(Component::CurDir);
    }
    PathBuf::from_iter(parts.into_iter().chain(path.components().skip(common)))
}

/// Reverses [`relative`].
pub(crate) fn absolute(path: &Path, directory: &Path) -> PathBuf {
    let mut absolute = directory.to_owned();
    for part in path.components() {
        match part {
            Component::ParentDir => _ = absolute.pop(),
            Component::Normal(name) => absolute.push(name),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    absolute
}
