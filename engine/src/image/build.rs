//! Builds images with BuildKit where it runs, and otherwise with buildah. See `docs/guides/builds.md`.
//!
//! Either tool gets the context as a folder and the base images that this machine has, and returns an archive.

mod bases;
mod buildah;
mod buildkit;
mod dockerfile;
mod job;
mod options;
mod unsynced;
mod workspace;

use std::path::{Path, PathBuf};

use tokio::io::AsyncRead;
use tokio::sync::mpsc;

use super::{Images, short_name};
use crate::Error;
use buildah::Buildah;
use buildkit::BuildKit;
use job::{Context, IMAGE_FILE, Job};
pub use options::{BuildOptions, NamedContext};
use workspace::Workspace;

#[cfg(any(test, feature = "fuzzing"))]
pub use self::buildah::BUILDAH_VERSIONS;
#[cfg(any(test, feature = "fuzzing"))]
pub use self::dockerfile::DOCKERFILES;

#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error(
        "swarmd builds images with BuildKit or buildah, but {0}, and buildah is not installed. Run \"apt install buildah\"; or \
         build on another machine and use docker load"
    )]
    NoBuilder(String),
    #[error("the build context is not usable: {0}")]
    Context(String),
    /// docker-py and other clients recognize Docker's words.
    #[error("Cannot locate specified Dockerfile: {0}")]
    NoDockerfile(String),
    #[error("the Dockerfile ({0}) cannot be empty: it is a file with no instructions")]
    EmptyDockerfile(String),
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Runtime(#[from] Error),
}

/// A handle; all clones share the same folders.
#[derive(Clone)]
pub struct Builder {
    images: Images,
    buildkit: BuildKit,
    buildah: Buildah,
    folder: PathBuf,
}

/// A build whose input is complete.
pub struct Build {
    builder: Builder,
    tool: Tool,
    options: BuildOptions,
    context: Context,
    workspace: std::sync::Arc<Workspace>,
}

enum Tool {
    BuildKit,
    Buildah,
}

pub struct Built {
    pub id: String,
    /// Short names.
    pub tags: Vec<String>,
}

impl Builder {
    /// Removes what the builds of an earlier process have left. `host` is the address of `buildkitd`.
    pub(crate) async fn open(images: Images, host: &str, data_root: &Path) -> Self {
        let folder = data_root.join("builds");
        let _ = tokio::fs::remove_dir_all(&folder).await;
        let buildah = Buildah::open(data_root.join("build-cache")).await;
        Self { images, buildkit: BuildKit { host: host.to_owned() }, buildah, folder }
    }

    pub async fn prepare(
        &self,
        mut options: BuildOptions,
        context: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<Build, BuildError> {
        let tool = match self.buildkit.obstacle() {
            None => Tool::BuildKit,
            Some(_) if Buildah::is_installed() => Tool::Buildah,
            Some(obstacle) => return Err(BuildError::NoBuilder(obstacle)),
        };
        for tag in &mut options.tags {
            *tag = short_name(&super::parse_tag(tag)?.full()).to_owned();
        }
        let workspace = Workspace::create(&self.folder, &options)?;
        let context = if options.remote.is_empty() {
            let folder = workspace.unpack(self.images.store.receive(context).await?, "context").await?;
            Context::Folder {
                dockerfile: self::dockerfile::read(&folder, &options.dockerfile).await?,
                folder,
            }
        } else {
            Context::Remote
        };
        Ok(Build { builder: self.clone(), tool, options, context, workspace })
    }

    /// BuildKit limits its cache itself.
    pub(super) async fn limit_cache(&self, max_bytes: u64) -> Result<(), Error> {
        self.buildah.limit(max_bytes).await
    }

    /// Empties buildah's cache, and returns its size. That of BuildKit has other users too.
    pub async fn prune(&self) -> Result<u64, Error> {
        self.buildah.prune().await
    }
}

impl Build {
    /// Sends the lines of the tool's progress to `output`. Dropping the future ends the build.
    pub async fn run(self, output: mpsc::Sender<String>) -> Result<Built, BuildError> {
        let Self { builder, tool, options, context, workspace } = self;
        let job = Job { images: &builder.images, options: &options, context, workspace, output };
        match tool {
            Tool::BuildKit => builder.buildkit.build(&job).await?,
            Tool::Buildah => builder.buildah.build(&job).await?,
        }
        let path = job.workspace.path(IMAGE_FILE);
        let archive = tokio::fs::File::open(&path).await.map_err(Error::io("open", &path))?;
        let before = builder.images.store.catalog().await?;
        let id = builder.images.load_one(Box::new(archive)).await?;
        for tag in &options.tags {
            builder.images.tag(&id, tag).await?;
        }
        if options.is_for_deploy && !before.iter().any(|image| image.id() == id && image.is_of_user) {
            builder.images.store.leave_to_swarm(&id).await?;
        }
        Ok(Built { id, tags: options.tags })
    }
}
