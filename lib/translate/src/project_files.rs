//! Lets the files and folders travel that a project mounts by a relative path. Each becomes an archive in a config, which the
//! node unpacks into a volume.
//!
//! A service may write to a folder or to an empty file, unless the mount is read-only. Such a path gets a named volume, which all
//! mounts within it share. Every other path gets a read-only volume for each task.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use compose::Node;
use proto::model::{
    ARCHIVE_TARGET, Annotations, DataKind, DataReference, DataSpec, Mount, MountType, PROJECT_FILES_LABEL,
    Sensitive, VolumeOptions,
};

use super::{Context, Result, archive, is_set, names};

/// By their absolute paths.
pub(super) struct ProjectFiles(BTreeMap<PathBuf, Packed>);

struct Packed {
    config: DataSpec,
    is_file: bool,
    is_writable: bool,
}

impl ProjectFiles {
    pub fn has(mount: &Node) -> bool {
        mount.get("source").is_some_and(Node::was_relative)
    }

    pub fn read(context: &mut Context<'_>) -> Result<Self> {
        let mounts = context.root().entries("services").flat_map(|(_, service)| service.items("volumes"));
        let mut sources = BTreeMap::<&Path, (&Node, bool)>::new();
        for mount in mounts.filter(|mount| Self::has(mount)) {
            let path = Path::new(mount.text_of("source").unwrap_or_default());
            if !path.exists()
                && mount.get("bind").and_then(|bind| bind.bool_of("create_host_path")) == Some(false)
            {
                return Err(mount.says(format!("{} does not exist", path.display())));
            }
            sources.entry(path).or_insert((mount, false)).1 |= !is_set(mount, "read_only");
        }
        let mut files = Self(BTreeMap::new());
        // A folder comes before what is in it.
        for (&path, &(mount, may_write)) in &sources {
            if files.writable_root(path).is_none() {
                let inner = sources
                    .range(path..)
                    .map(|(inner, _)| *inner)
                    .take_while(|inner| inner.starts_with(path));
                let packed = pack(context, path, &Vec::from_iter(inner), may_write)
                    .map_err(|error| mount.says(error))?;
                files.0.insert(path.into(), packed);
            }
        }
        Ok(files)
    }

    /// Turns a bind mount into one of a volume, and returns the reference to the archive that fills it.
    pub fn mount(&self, context: &Context<'_>, mount: &mut Mount) -> DataReference {
        let source = PathBuf::from(std::mem::take(&mut mount.source));
        let root = self.writable_root(&source).unwrap_or(&source);
        let Packed { config, is_file, is_writable } = &self.0[root];
        let subpath =
            if *is_file { source.file_name().map(Path::new) } else { source.strip_prefix(root).ok() };
        let subpath = subpath.map(|path| path.to_string_lossy().into()).unwrap_or_default();
        let name = &config.annotations.name;
        if *is_writable {
            mount.source.clone_from(name);
        }
        mount.kind = MountType::Volume;
        mount.read_only |= !is_writable;
        mount.volume =
            Some(VolumeOptions { no_copy: true, labels: context.labels(None), driver: None, subpath });
        let reference = DataReference::new(DataKind::Config, "".into(), name.clone());
        DataReference { file: format!("{ARCHIVE_TARGET}{}", mount.target), ..reference }
    }

    pub fn into_configs(self) -> impl Iterator<Item = DataSpec> {
        self.0.into_values().map(|packed| packed.config)
    }

    fn writable_root<'p>(&self, path: &'p Path) -> Option<&'p Path> {
        path.ancestors().find(|root| self.0.get(*root).is_some_and(|packed| packed.is_writable))
    }
}

/// `inner` are the mounted paths within `path`.
fn pack(
    context: &mut Context<'_>,
    path: &Path,
    inner: &[&Path],
    may_write: bool,
) -> std::result::Result<Packed, String> {
    let (metadata, shown) = (path.metadata().ok(), relative(path, context.project.directory()));
    let is_file = metadata.as_ref().is_some_and(|metadata| !metadata.is_dir());
    let is_writable = may_write && !(is_file && metadata.as_ref().is_some_and(|metadata| metadata.len() > 0));
    let data = archive::pack(path, inner).map_err(|error| {
        format!("{shown} cannot travel with the stack: {error}; use an image, a named volume, or an absolute path on the nodes")
    })?;
    let name = names::project_files(context.stack, &shown);
    let (decision, alternative) = match (is_writable, &metadata) {
        (true, None) => (
            format!("does not exist, and becomes the empty volume {name}"),
            "an absolute path is one on the node",
        ),
        (true, Some(_)) => (
            format!(
                "is copied into the volume {name}, which a deploy updates only until a task writes to it"
            ),
            "with :ro each task gets its own copy, on any node",
        ),
        (false, _) if may_write => {
            ("travels with the stack, read-only".into(), "to write to it, mount its folder")
        }
        (false, None) => {
            ("does not exist, and becomes an empty folder".into(), "an absolute path is one on the node")
        }
        (false, Some(_)) => ("travels with the stack".into(), "an absolute path is one on the node"),
    };
    context.decide(&shown, &decision, alternative);
    let mut labels = context.labels(None);
    labels.insert(PROJECT_FILES_LABEL.into(), shown);
    let (annotations, data) = (Annotations { name, labels }, Arc::new(Sensitive::new(data)));
    Ok(Packed {
        config: DataSpec { kind: DataKind::Config, annotations, data, is_template: false },
        is_file,
        is_writable,
    })
}

/// Returns the path as a Compose file in `directory` would have it: `./conf` or `../conf`.
fn relative(path: &Path, directory: &Path) -> String {
    let common = path.components().zip(directory.components()).take_while(|(a, b)| a == b).count();
    let mut parts = Vec::from_iter(directory.components().skip(common).map(|_| Component::ParentDir));
    parts.extend(parts.is_empty().then_some(Component::CurDir));
    PathBuf::from_iter(parts.into_iter().chain(path.components().skip(common))).to_string_lossy().into()
}
