//! The settings of one build.

use std::collections::BTreeMap;
use std::path::PathBuf;

use proto::model::Sensitive;

use crate::image::RegistryAuth;

/// An empty text means the default.
#[derive(Debug, Default)]
pub struct BuildOptions {
    pub tags: Vec<String>,
    /// The path in the context.
    pub dockerfile: String,
    /// The URL of the context. Empty: the context is the archive.
    pub remote: String,
    pub args: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub target: String,
    /// Takes all base images from their registries.
    pub pull: bool,
    pub no_cache: bool,
    /// A deploy builds the image, so it is removed once nothing needs it.
    pub is_for_deploy: bool,
    pub cache_from: Vec<String>,
    /// `host` or `none`.
    pub network: String,
    /// Each is `NAME=ADDRESS`.
    pub extra_hosts: Vec<String>,
    pub cgroup_parent: String,
    /// In bytes.
    pub shm_size: String,
    /// Each is `NAME=SOFT:HARD`.
    pub ulimits: Vec<String>,
    /// By the name that the Dockerfile uses in `FROM` or `--from`.
    pub contexts: BTreeMap<String, NamedContext>,
    /// By the id in `RUN --mount=type=secret`. They reach no disk.
    pub secrets: BTreeMap<String, Sensitive<Vec<u8>>>,
    /// By the address of the registry.
    pub logins: BTreeMap<String, RegistryAuth>,
}

/// A source that replaces the image or stage of the same name in the Dockerfile.
#[derive(Debug)]
pub enum NamedContext {
    Image(String),
    /// The path in the context.
    Folder(PathBuf),
    Url(String),
}
