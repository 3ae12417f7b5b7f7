//! Secrets and configs. They differ only in who may see their data, so they are one type.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Annotations, DataId, Meta, Sensitive};

/// The beginning of a target that is an environment variable.
pub const ENV_TARGET: &str = "env:";
/// The beginning of a target that is the mount point of a volume.
pub const ARCHIVE_TARGET: &str = "archive:";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DataKind {
    Secret,
    Config,
}

impl DataKind {
    /// Returns whether the data are a secret of one line that ends with a line break. `echo` and editors add it to a
    /// password, and few programs remove it.
    pub fn has_stray_line_break(self, data: &[u8]) -> bool {
        self == Self::Secret && data.strip_suffix(b"\n").is_some_and(|line| !line.contains(&b'\n'))
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    pub const fn max_bytes(self) -> usize {
        match self {
            Self::Secret => 500 << 10,
            Self::Config => 1000 << 10,
        }
    }

    /// The directory below which a relative target is.
    const fn directory(self) -> &'static str {
        match self {
            Self::Secret => "/run/secrets",
            Self::Config => "/",
        }
    }
}

/// One version of a secret or config. Its data never change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataObject {
    pub id: DataId,
    pub meta: Meta,
    pub spec: DataSpec,
    /// The id of the first version.
    pub origin: DataId,
    /// The number of the version, from 1 on.
    pub revision: u64,
    /// The version was replaced or removed, and is kept only while something needs it.
    pub is_retired: bool,
}

impl DataObject {
    pub fn is_named(&self, kind: DataKind, name: &str) -> bool {
        self.spec.kind == kind && self.name() == name
    }

    pub fn name(&self) -> &str {
        &self.spec.annotations.name
    }

    pub fn without_data(&self) -> Self {
        Self { spec: DataSpec { data: Arc::default(), ..self.spec.clone() }, ..self.clone() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataSpec {
    pub kind: DataKind,
    pub annotations: Annotations,
    pub data: Arc<Sensitive<Vec<u8>>>,
    /// The data are a Go template, which the node fills in for each task.
    pub is_template: bool,
}

/// A secret or config in the spec of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataReference {
    pub kind: DataKind,
    /// In a request, either the id or the name may be empty. The manager fills it in.
    pub id: DataId,
    pub name: String,
    /// The target as the user wrote it; empty: the name.
    pub file: String,
    pub uid: u32,
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
    /// The service keeps this version when there is a new one.
    pub is_pinned: bool,
}

/// The place at which a task finds the data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataTarget<'a> {
    /// An absolute path.
    File(PathBuf),
    Variable(&'a str),
    /// The data are a tar archive with gzip, whose files go into the volume that is mounted at this path.
    Archive(&'a str),
}

impl<'a> DataTarget<'a> {
    pub fn new(kind: DataKind, written: &'a str) -> Self {
        let variable = written.strip_prefix(ENV_TARGET).map(Self::Variable);
        let archive = || written.strip_prefix(ARCHIVE_TARGET).map(Self::Archive);
        variable.or_else(archive).unwrap_or_else(|| Self::File(Path::new(kind.directory()).join(written)))
    }
}

impl DataReference {
    /// Returns a reference with the default target: a file of root that everyone may read.
    pub fn new(kind: DataKind, id: DataId, name: String) -> Self {
        Self { kind, id, name, file: String::new(), uid: 0, gid: 0, mode: 0o444, is_pinned: false }
    }

    pub fn written_target(&self) -> &str {
        if self.file.is_empty() { &self.name } else { &self.file }
    }

    pub fn target(&self) -> DataTarget<'_> {
        DataTarget::new(self.kind, self.written_target())
    }
}
