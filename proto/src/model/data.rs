//! Secrets and configs. They differ only in who may see their data, so they are one type.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Annotations, DataId, Meta, Sensitive};
use crate::wire;

/// The beginning of a target that is an environment variable.
pub const ENV_TARGET: &str = "env:";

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
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DataReference<'a> {
    pub kind: DataKind,
    pub id: &'a str,
    pub name: &'a str,
    /// `None` is refused when a service is created.
    pub file: Option<&'a wire::FileTarget>,
    pub is_pinned: bool,
}

/// The place at which a task finds the data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataTarget<'a> {
    /// An absolute path.
    File(PathBuf),
    Variable(&'a str),
}

impl<'a> DataReference<'a> {
    pub fn target(&self) -> DataTarget<'a> {
        let target =
            self.file.map(|file| file.name.as_str()).filter(|name| !name.is_empty()).unwrap_or(self.name);
        match target.strip_prefix(ENV_TARGET) {
            Some(variable) => DataTarget::Variable(variable),
            None => DataTarget::File(Path::new(self.kind.directory()).join(target)),
        }
    }
}

/// Returns the secrets of the container, then its configs.
pub fn data_references(container: &wire::ContainerSpec) -> impl Iterator<Item = DataReference<'_>> {
    let secrets = container.secrets.iter().map(|secret| DataReference {
        kind: DataKind::Secret,
        id: &secret.secret_id,
        name: &secret.secret_name,
        file: secret.target.as_ref().map(|wire::secret_reference::Target::File(file)| file),
        is_pinned: secret.pinned,
    });
    let configs = container.configs.iter().map(|config| DataReference {
        kind: DataKind::Config,
        id: &config.config_id,
        name: &config.config_name,
        file: match &config.target {
            Some(wire::config_reference::Target::File(file)) => Some(file),
            _ => None,
        },
        is_pinned: config.pinned,
    });
    secrets.chain(configs)
}
