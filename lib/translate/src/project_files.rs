//! Decides how the files and folders reach the tasks that a project mounts from its directory. Each is used in place, or travels
//! as an archive that the node delivers into a volume.
//!
//! | A path that is mounted | gets |
//! |---|---|
//! | writable, as a folder, an empty file, a database, or a file that single tasks of several services share | a named volume, which all mounts in it and above it share |
//! | writable, as any other file | a copy for each replica |
//! | read-only | a copy for each task |
//!
//! Invariant: a path that has a named volume keeps it, whichever mounts come and go.

mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compose::Node;
use folder_copy::{Access, Folder, Kind, find_lookalike};
use proto::decisions::Decision;
use proto::model::{
    ARCHIVE_TARGET, Annotations, ContainerSpec, DataKind, DataReference, DataSpec, FILES_IMAGE_LABEL, Mount,
    MountType, PROJECT_FILES_LABEL, Relabel, Sensitive, VolumeOptions,
};
use proto::volume::ProjectFolder;

use self::sources::{Source, Sources};
pub(super) use self::sources::{has_one_task, is_of_project, is_relative};
use super::folders::{Folders, InPlace, absolute, relative, within};
use super::packing::{self, BUDGET_BYTES, LargeFolder};
use super::{Context, Result, names};

const IN_PLACE: &str = "--in-place on a node uses it where it is";
/// Any other file that is mounted for writing is mostly a configuration that lacks `:ro`, and must not tie its service to a node.
const DATABASE_EXTENSIONS: [&str; 4] = ["db", "sqlite", "sqlite3", "duckdb"];

pub(super) struct ProjectFiles {
    directory: PathBuf,
    folders: Folders,
    /// By their absolute paths.
    copies: BTreeMap<PathBuf, Copy>,
    in_place: BTreeSet<InPlace>,
    /// Why a folder is used in place although the user has not asked for it, by its path in the project.
    reasons: BTreeMap<PathBuf, &'static str>,
    /// See [`Sources::aliases`].
    aliases: BTreeMap<PathBuf, PathBuf>,
    /// The bytes of all archives in configs.
    inline_bytes: usize,
}

struct Copy {
    name: String,
    /// As in the project.
    shown: String,
    sharing: Sharing,
    shape: Shape,
    is_of_fresh_clone: bool,
    carrier: Carrier,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sharing {
    NamedVolume,
    EachReplica,
    EachTask,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Folder,
    File,
    Missing,
}

enum Carrier {
    Config(Vec<u8>),
    Image(Folder),
}

/// The configs, large folders and folder records that the project's files add to a deploy.
#[derive(Default)]
pub(super) struct Shipment {
    pub configs: Vec<DataSpec>,
    pub large_folders: Vec<LargeFolder>,
    pub folders: Vec<ProjectFolder>,
}

impl ProjectFiles {
    pub fn read(context: &mut Context<'_>, folders: &Folders) -> Result<Self> {
        let sources = Sources::read(context, folders)?;
        let mut files = Self {
            directory: context.project.directory().into(),
            folders: folders.clone(),
            copies: BTreeMap::new(),
            in_place: BTreeSet::new(),
            reasons: BTreeMap::new(),
            aliases: sources.aliases.clone(),
            inline_bytes: 0,
        };
        for folder in sources.also_absolute(context, folders)? {
            files.use_in_place(folder, "the stack also has it as an absolute path");
        }
        for folder in sources.absolute_on_node(context, folders) {
            files.use_in_place(folder, "its path is absolute");
        }

        // Writable paths come first, since the folders above them leave out their content. Among them, the outer ones do.
        let is_shared = |path: &Path, source: &Source<'_>| source.is_written || files.has_volume(path);
        let (shared, others): (Vec<_>, Vec<_>) =
            sources.relative.iter().partition(|(path, source)| is_shared(path, source));
        for (path, source) in shared.into_iter().chain(others) {
            let is_covered = files.volume_above(path).is_some() && !files.has_volume(path);
            if !is_covered && files.folder_in_place(path).is_none() {
                files.add(context, path, source, &sources).map_err(|reason| source.mount.says(reason))?;
            }
        }

        for (path, source) in &sources.relative {
            let folder = files.folder_in_place(path).filter(|folder| !files.in_place.contains(folder));
            if let Some(folder) = folder {
                files.announce_in_place(context, &folder, source.mount)?;
                files.in_place.insert(folder);
            }
        }
        // The stack remembers the choice even if only a service whose profile is off has a folder.
        if folders.wants_in_place && !context.project.inactive_services().is_empty() {
            files.in_place.extend(files.folder_in_place(&files.directory));
        }
        Ok(files)
    }

    fn use_in_place(&mut self, folder: InPlace, reason: &'static str) {
        self.reasons.insert(folder.path.clone(), reason);
        self.folders.use_in_place(folder);
    }

    fn has_volume(&self, path: &Path) -> bool {
        self.folders.copied.contains(&relative(path, &self.directory))
    }

    /// The innermost path with a named volume that is `path`, or contains it.
    fn volume_above<'p>(&self, path: &'p Path) -> Option<&'p Path> {
        path.ancestors()
            .find(|root| self.copies.get(*root).is_some_and(|it| it.sharing == Sharing::NamedVolume))
    }

    fn volumes_within<'s>(&'s self, path: &'s Path) -> impl Iterator<Item = &'s Path> {
        let inner = within(&self.copies, path).filter(move |(inner, _)| *inner != path);
        inner.filter(|(_, copy)| copy.sharing == Sharing::NamedVolume).map(|(inner, _)| inner)
    }

    fn folder_in_place(&self, path: &Path) -> Option<InPlace> {
        self.folders.in_place(&relative(path, &self.directory), &self.directory)
    }

    fn sharing(
        &self,
        path: &Path,
        kind: Option<&Kind>,
        source: &Source<'_>,
        sources: &Sources<'_>,
    ) -> Sharing {
        match kind {
            _ if self.has_volume(path) => Sharing::NamedVolume,
            _ if !source.is_written => Sharing::EachTask,
            _ if is_database(path) || sources.is_shared_on_one_node(path) => Sharing::NamedVolume,
            Some(Kind::File { size_bytes: 1.. }) => Sharing::EachReplica,
            _ => Sharing::NamedVolume,
        }
    }

    /// A project that was written on macOS may name a file in a spelling that only macOS finds.
    fn warn_about_lookalike(&self, context: &mut Context<'_>, missing: &Path, source: &Source<'_>) {
        let Some(lookalike) = find_lookalike(context.tree, missing) else { return };

        (context.warn)(source.mount.says(format!(
            "{} does not exist, but {} does, which differs in letter case or Unicode form: rename that, or the task \
             gets an empty folder",
            relative(missing, &self.directory).display(),
            relative(&lookalike, &self.directory).display()
        )));
    }

    /// Packs the path, or marks it as used in place.
    fn add(
        &mut self,
        context: &mut Context<'_>,
        path: &Path,
        source: &Source<'_>,
        sources: &Sources<'_>,
    ) -> std::result::Result<(), String> {
        let shown = relative(path, &self.directory);
        let kind = context.tree.metadata(path).ok().map(|metadata| metadata.kind);
        let sharing = self.sharing(path, kind.as_ref(), source, sources);
        let packed = self.pack(context, path, sources);

        if kind.is_none() {
            self.warn_about_lookalike(context, path, source);
        }

        // A folder that cannot travel in a config mostly holds a database, or the sockets of one.
        let is_simple =
            packed.as_ref().is_ok_and(|(archive, folder)| archive.is_some() && folder.skipped.is_empty());
        if !is_simple
            && (source.is_written || kind == Some(Kind::Special))
            && self.folders.is_on_node
            && !self.folders.has_copy_around(&shown)
        {
            let reason = match &packed {
                Ok((None, _)) => "it is writable and large",
                Ok((Some(_), _)) => "it has a socket, a pipe or a device",
                Err(_) => "it cannot be copied",
            };
            self.use_in_place(InPlace { path: shown, host_path: path.into() }, reason);
            return Ok(());
        }

        let shown = shown.to_string_lossy().into_owned();
        let packed = match kind {
            Some(Kind::Special) => Err(io::Error::other("it is a socket, a pipe or a device")),
            _ => packed,
        };
        let (archive, folder) = packed.map_err(|error| {
            format!("{shown} cannot travel with the stack: {error}; deploy with --in-place on the node that has it")
        })?;
        for skipped in &folder.skipped {
            let warning =
                format!("{} does not travel: it is a socket, a pipe or a device", skipped.display());
            (context.warn)(source.mount.says(warning));
        }

        let is_of_fresh_clone = folder.is_of_fresh_clone();
        let carrier = match archive.filter(|archive| self.inline_bytes + archive.len() <= BUDGET_BYTES) {
            Some(archive) => {
                self.inline_bytes += archive.len();
                Carrier::Config(archive)
            }
            None => Carrier::Image(folder),
        };
        let shape = match kind {
            None => Shape::Missing,
            Some(Kind::Folder) => Shape::Folder,
            Some(_) => Shape::File,
        };
        let copy = Copy {
            name: names::project_files(context.stack, &shown),
            shown,
            sharing,
            shape,
            is_of_fresh_clone,
            carrier,
        };
        copy.announce(context);
        self.copies.insert(path.into(), copy);
        Ok(())
    }

    /// Returns the archive, if it fits into a config, and its entries.
    fn pack(
        &self,
        context: &Context<'_>,
        path: &Path,
        sources: &Sources<'_>,
    ) -> io::Result<(Option<Vec<u8>>, Folder)> {
        let needed = Vec::from_iter(within(&sources.relative, path).map(|(inner, _)| inner));
        let has_own_volume = |inner: &&Path| {
            *inner != path && (self.has_volume(inner) || self.volume_above(inner) == Some(inner))
        };
        let hollow = Vec::from_iter(needed.iter().copied().filter(has_own_volume));

        let mut folder = Folder::list(context.tree, path, &needed, &hollow)?;
        if let Some(checkout) = &self.folders.checkout {
            folder.mark(context.tree, checkout);
        }
        Ok((packing::pack_small(&folder, context.tree)?, folder))
    }

    fn announce_in_place(&self, context: &mut Context<'_>, folder: &InPlace, mount: &Node) -> Result<()> {
        let shown = folder.path.display();
        let host_path = folder.host_path.display();
        let release = format!("\"swarmctl volume release {}:{host_path}\"", context.stack);
        let reason = self.reasons.get(&folder.path).map(|it| format!(", since {it}")).unwrap_or_default();
        let decision = Decision {
            one: &format!(
                "is used in place, as {host_path} on its node{reason}; only an admin can deploy the stack"
            ),
            many: "are used in place on their node; only an admin can deploy the stack",
            alternative: &format!(
                "after \"swarmctl volume release {}:PATH\", a deploy decides anew",
                context.stack
            ),
        };
        context.decisions.add(&shown.to_string(), decision);
        if self.folders.is_on_node && absolute(&folder.path, &self.directory) != folder.host_path {
            let elsewhere = mount.says(format!(
                "the stack uses {shown} in place at {host_path}, so tasks do not see this directory; {release} ends that"
            ));
            if self.folders.wants_in_place {
                return Err(elsewhere);
            }
            (context.warn)(elsewhere);
        }
        Ok(())
    }

    /// Adds a mount of the project's files to the container. `taken` are the targets of the service's own mounts.
    pub fn mount(
        &self,
        context: &Context<'_>,
        mut mount: Mount,
        taken: &[&str],
        container: &mut ContainerSpec,
    ) {
        let source = PathBuf::from(std::mem::take(&mut mount.source));
        let source = self.aliases.get(&source).cloned().unwrap_or(source);
        if let Some(folder) = self.folder_in_place(&source) {
            let shown = relative(&source, &self.directory);
            let within = shown.strip_prefix(&folder.path).unwrap_or(&shown);
            mount.source = absolute(within, &folder.host_path).to_string_lossy().into();
            return container.mounts.push(mount);
        }

        mount.bind = None;
        // A node labels its copy anyway, which may serve several services.
        mount.relabel = Relabel::Default;
        let root = self.volume_above(&source).unwrap_or(&source);
        self.mount_copy(context, root, &source, mount.clone(), container);
        for inner in self.volumes_within(&source) {
            let within = inner.strip_prefix(&source).unwrap_or(inner);
            let target = Path::new(&mount.target).join(within).to_string_lossy().into_owned();
            let is_hidden = |other: &&str| {
                *other != mount.target
                    && Path::new(other).starts_with(&mount.target)
                    && Path::new(&target).starts_with(other)
            };
            if !taken.iter().any(is_hidden) {
                self.mount_copy(context, inner, inner, Mount { target, ..mount.clone() }, container);
            }
        }
    }

    fn mount_copy(
        &self,
        context: &Context<'_>,
        root: &Path,
        source: &Path,
        mut mount: Mount,
        container: &mut ContainerSpec,
    ) {
        let copy = &self.copies[root];
        let subpath = match copy.shape {
            Shape::File => source.file_name().map(Path::new),
            Shape::Folder | Shape::Missing => source.strip_prefix(root).ok(),
        };
        let subpath = subpath.map(|path| path.to_string_lossy().into()).unwrap_or_default();
        let mut labels = context.labels(None);

        match copy.carrier {
            Carrier::Config(_) => {
                let reference = DataReference::new(DataKind::Config, "".into(), copy.name.clone());
                let file = format!("{ARCHIVE_TARGET}{}", mount.target);
                container.data_references.push(DataReference { file, ..reference });
            }
            Carrier::Image(_) => _ = labels.insert(FILES_IMAGE_LABEL.into(), copy.name.clone()),
        }
        if copy.sharing == Sharing::NamedVolume {
            mount.source.clone_from(&copy.name);
        }
        mount.kind = MountType::Volume;
        mount.volume = Some(VolumeOptions { no_copy: true, labels: labels.into(), driver: None, subpath });
        container.mounts.push(mount);
    }

    pub fn into_shipment(self, context: &Context<'_>) -> Shipment {
        let mut shipment = Shipment::default();
        for InPlace { path, host_path } in self.in_place {
            let path = path.to_string_lossy().into();
            let host_path = host_path.to_string_lossy().into();
            shipment.folders.push(ProjectFolder { path, host_path, ..ProjectFolder::default() });
        }

        for Copy { name, shown, sharing, shape, is_of_fresh_clone, carrier } in self.copies.into_values() {
            let is_missing = shape == Shape::Missing;
            shipment.folders.push(ProjectFolder {
                path: shown.clone(),
                name: name.clone(),
                is_missing,
                is_of_fresh_clone,
                ..Default::default()
            });
            match carrier {
                Carrier::Config(archive) => {
                    let mut labels = context.labels(None);
                    labels.insert(PROJECT_FILES_LABEL.into(), shown);
                    let annotations = Annotations { name, labels: labels.into() };
                    let data = Arc::new(Sensitive::new(archive));
                    shipment.configs.push(DataSpec {
                        kind: DataKind::Config,
                        annotations,
                        data,
                        is_template: false,
                    });
                }
                Carrier::Image(folder) => {
                    let access =
                        if sharing == Sharing::NamedVolume { Access::Writable } else { Access::ReadOnly };
                    shipment.large_folders.push(LargeFolder { name, path: shown, folder, access });
                }
            }
        }
        shipment
    }
}

fn is_database(file: &Path) -> bool {
    file.extension()
        .is_some_and(|own| DATABASE_EXTENSIONS.iter().any(|known| own.eq_ignore_ascii_case(known)))
}

impl Copy {
    fn announce(&self, context: &mut Context<'_>) {
        let name = &self.name;
        let on_node = "an absolute path is one on the node";
        let (one, many, alternative) = match (self.sharing, self.shape) {
            (Sharing::NamedVolume, Shape::Missing) => (
                format!(
                    "does not exist here, so tasks write to the volume {name}: this folder will not show their data, and \
                     its backups miss them"
                ),
                "do not exist here, so tasks write to volumes: this folder will not show their data, and its backups miss them",
                IN_PLACE,
            ),
            (Sharing::NamedVolume, _) => (
                format!(
                    "is copied into the volume {name}: each deploy delivers your edits, but you do not see what tasks write"
                ),
                "are copied into volumes: each deploy delivers your edits, but you do not see what tasks write",
                IN_PLACE,
            ),
            (_, Shape::Missing) => (
                "does not exist here, so it stays as it was deployed, or is empty".into(),
                "do not exist here, so they stay as they were deployed, or are empty",
                on_node,
            ),
            (Sharing::EachReplica, _) => (
                "travels with the stack, and each replica of each service writes to its own copy".into(),
                "travel with the stack, and each replica of each service writes to its own copy",
                IN_PLACE,
            ),
            (Sharing::EachTask, _) => ("travels with the stack".into(), "travel with the stack", on_node),
        };
        context.decisions.add(&self.shown, Decision { one: &one, many, alternative });
    }
}
