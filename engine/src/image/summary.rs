//! The properties of images that callers get, and the progress of a pull.

use std::fmt;
use std::time::SystemTime;

use super::platform::Platform;

/// An image that is present and unpacked on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedImage {
    /// The full name, such as `docker.io/library/nginx:latest`, with the digest if the given name had one.
    pub reference: String,
    /// The digest of the manifest, or of the index if the name leads to one. It identifies the image in the registry.
    pub digest: String,
}

/// An image as its registry has it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoteImage {
    /// The digest of the manifest or index.
    pub digest: String,
    /// Empty if the image does not say on which it runs.
    pub platforms: Vec<Platform>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageSummary {
    pub reference: String,
    /// The name with a tag under which it was pulled, if `reference` has a digest and no newer version has the tag.
    pub tag: Option<String>,
    pub digest: String,
    /// Bytes of the compressed layers, the configuration and the manifest.
    pub size_bytes: u64,
    pub created: Option<SystemTime>,
    /// The image came from a registry, and can probably be pulled again.
    pub is_pulled: bool,
    /// There is a container with this image, which may have ended.
    pub is_used: bool,
}

impl ImageSummary {
    /// The name by which users know the image.
    pub fn name(&self) -> &str {
        self.tag.as_deref().unwrap_or(&self.reference)
    }
}

/// The progress of a pull. Its text is used in the status of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PullProgress {
    pub phase: PullPhase,
    pub layers: usize,
    pub layers_done: usize,
    pub total_bytes: u64,
    pub done_bytes: u64,
    /// The reason why the pull waits at the moment.
    pub waits_for: Option<String>,
    /// The lowest layer first.
    pub by_layer: Vec<LayerProgress>,
}

/// The progress of one layer on its way from or to a registry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LayerProgress {
    pub digest: String,
    pub size_bytes: u64,
    pub done_bytes: u64,
    /// The destination had the layer already.
    pub existed: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PullPhase {
    /// The registry is being queried.
    #[default]
    Resolving,
    Downloading,
    Extracting,
    Done,
}

impl fmt::Display for PullProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { layers, layers_done, .. } = self;
        let megabytes = |bytes: u64| bytes as f64 / 1e6;
        match self.phase {
            PullPhase::Resolving => write!(f, "resolving"),
            PullPhase::Downloading => {
                let (done, total) = (megabytes(self.done_bytes), megabytes(self.total_bytes));
                write!(f, "downloading {done:.1}/{total:.1} MB, {layers_done}/{layers} layers")
            }
            PullPhase::Extracting => write!(f, "extracting, {layers_done}/{layers} layers"),
            PullPhase::Done => write!(f, "pulled"),
        }
    }
}
