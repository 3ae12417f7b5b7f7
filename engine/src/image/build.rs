//! Builds images with BuildKit, through its client `buildctl`. See `docs/guides/builds.md`.

mod dockerfile;
mod workspace;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use compile_once::compile_once;
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::Command;
use tokio::sync::mpsc;

use super::name::Name;
use super::{Images, RegistryAuth, lookup, repository_of, short_name};
use crate::Error;
use workspace::Workspace;

#[cfg(any(test, feature = "fuzzing"))]
pub use dockerfile::DOCKERFILES;

const PROGRAM: &str = "buildctl";
/// BuildKit's name for the OCI layout with the base images.
const LAYOUT: &str = "swarmd";

#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error(
        "swarmd builds images with BuildKit, and {0}. Install BuildKit and start buildkitd, or name its address with swarmd \
         --buildkit-host; or build on another machine and use docker load"
    )]
    NoBuildKit(String),
    #[error("the build context is not usable: {0}")]
    Context(String),
    /// docker-py and other clients recognize Docker's words.
    #[error("Cannot locate specified Dockerfile: {0}")]
    NoDockerfile(String),
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Runtime(#[from] Error),
}

#[derive(Debug, Default)]
pub struct BuildOptions {
    pub tags: Vec<String>,
    /// The path in the context. Empty: `Dockerfile`.
    pub dockerfile: String,
    /// The URL of the context. Empty: the context is the archive.
    pub remote: String,
    pub args: BTreeMap<String, String>,
    /// Takes all base images from their registries.
    pub pull: bool,
    /// Further options of BuildKit's Dockerfile frontend, by their names there.
    pub frontend: BTreeMap<String, String>,
    /// By the address of the registry.
    pub logins: BTreeMap<String, RegistryAuth>,
}

/// A handle; all clones share the same folder.
#[derive(Clone)]
pub struct Builder {
    images: Images,
    /// The address of `buildkitd`.
    host: String,
    folder: PathBuf,
}

/// A build whose input is complete.
pub struct Build {
    images: Images,
    command: Command,
    tags: Vec<String>,
    workspace: Arc<Workspace>,
}

pub struct Built {
    pub id: String,
    /// Short names.
    pub tags: Vec<String>,
}

impl Builder {
    /// Removes what the builds of an earlier process have left.
    pub(crate) async fn open(images: Images, host: &str, data_root: &Path) -> Self {
        let folder = data_root.join("builds");
        let _ = tokio::fs::remove_dir_all(&folder).await;
        Self { images, host: host.to_owned(), folder }
    }

    #[compile_once]
    pub async fn prepare(
        &self,
        options: BuildOptions,
        context: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<Build, BuildError> {
        if let Some(socket) = self.host.strip_prefix("unix://").filter(|socket| !Path::new(socket).exists()) {
            return Err(BuildError::NoBuildKit(format!("its socket {socket} does not exist")));
        }
        let tags = options.tags.iter().map(|tag| Ok(short_name(&super::parse_tag(tag)?.full()).to_owned()));
        let tags = tags.collect::<Result<_, Error>>()?;
        let workspace = Workspace::create(&self.folder)?;
        workspace.save_logins(&options.logins)?;
        let mut frontend = frontend_options(&options);
        let mut command = Command::new(PROGRAM);
        command.args(["--addr", &self.host, "build", "--frontend=dockerfile.v0", "--progress=plain"]);
        command.arg("--output=type=docker").env("DOCKER_CONFIG", workspace.path("logins"));
        if options.remote.is_empty() {
            let archive = self.images.store.receive(context).await?;
            let folder = workspace.unpack(archive, "context").await?;
            command
                .args(["context", "dockerfile"].map(|name| format!("--local={name}={}", folder.display())));
            let text = dockerfile::read(&folder, &options.dockerfile).await?;
            let names = if options.pull { Vec::new() } else { dockerfile::images(&text, &options.args) };
            frontend.extend(self.provide_images(&names, &workspace, &mut command).await?);
        }
        if frontend.get("force-network-mode").is_some_and(|mode| mode == "host") {
            command.arg("--allow=network.host");
        }
        command.args(frontend.iter().map(|(name, value)| format!("--opt={name}={value}")));
        Ok(Build { images: self.images.clone(), command, tags, workspace })
    }

    /// Writes those of the images that this machine has, and returns the options that make BuildKit use them.
    async fn provide_images(
        &self,
        names: &[String],
        workspace: &Arc<Workspace>,
        command: &mut Command,
    ) -> Result<BTreeMap<String, String>, BuildError> {
        let catalog = self.images.store.catalog().await?;
        let (mut images, mut options) = (Vec::new(), BTreeMap::new());
        for name in names {
            if let (Ok(found), Some(key)) = (lookup::find(&catalog, name), context_name(name)) {
                options
                    .insert(format!("context:{key}"), format!("oci-layout://{LAYOUT}@{}", found.image.id()));
                images.push((found.image, Vec::new()));
            }
        }
        if !images.is_empty() {
            let archive = workspace.spool(self.images.store.save(&images).await?).await?;
            let folder = workspace.unpack(archive, "images").await?;
            command.arg(format!("--oci-layout={LAYOUT}={}", folder.display()));
        }
        Ok(options)
    }
}

fn frontend_options(options: &BuildOptions) -> BTreeMap<String, String> {
    let pull = if options.pull { "pull" } else { "" };
    let plain =
        [("filename", &*options.dockerfile), ("context", &options.remote), ("image-resolve-mode", pull)];
    let plain = plain.into_iter().filter(|(_, value)| !value.is_empty());
    let mut all = options.frontend.clone();
    all.extend(plain.map(|(name, value)| (name.to_owned(), value.to_owned())));
    all.extend(options.args.iter().map(|(name, value)| (format!("build-arg:{name}"), value.clone())));
    all
}

/// The name under which BuildKit looks for a replacement of an image: the short one, without `:latest`.
fn context_name(image: &str) -> Option<String> {
    let (full, version) = (Name::parse(image).ok()?.full(), &image[repository_of(image).len()..]);
    Some(format!("{}{}", short_name(repository_of(&full)), if version == ":latest" { "" } else { version }))
}

impl Build {
    /// Sends the lines of BuildKit's progress to `output`. Dropping the future ends the build.
    #[compile_once]
    pub async fn run(mut self, output: mpsc::Sender<String>) -> Result<Built, BuildError> {
        let path = self.workspace.path("image.tar");
        let file = std::fs::File::create(&path).map_err(Error::io("create", &path))?;
        self.command.stdin(Stdio::null()).stdout(file).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = self.command.spawn().map_err(|error| match error.kind() {
            ErrorKind::NotFound => {
                BuildError::NoBuildKit(format!("its client {PROGRAM} is not on swarmd's PATH"))
            }
            _ => Error::io("execute", PROGRAM)(error).into(),
        })?;
        let (mut lines, mut reason) =
            (BufReader::new(child.stderr.take().expect("it is a pipe")).split(b'\n'), None);
        while let Ok(Some(line)) = lines.next_segment().await {
            let line = String::from_utf8_lossy(&line).into_owned();
            reason = line.strip_prefix("error: ").map(str::to_owned).or(reason);
            // The caller may want no output.
            let _ = output.send(line).await;
        }
        let status = child.wait().await.map_err(Error::io("execute", PROGRAM))?;
        if !status.success() {
            return Err(BuildError::Failed(
                reason.unwrap_or_else(|| format!("{PROGRAM} has ended with {status}")),
            ));
        }
        let archive = tokio::fs::File::open(&path).await.map_err(Error::io("open", &path))?;
        let id = self.images.load_one(Box::new(archive)).await?;
        for tag in &self.tags {
            self.images.tag(&id, tag).await?;
        }
        Ok(Built { id, tags: self.tags })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_replaced_under_its_short_name() {
        let names =
            ["docker.io/library/web:latest", "library/web", "web:1", "host:5000/web"].map(context_name);
        assert_eq!(names.map(Option::unwrap), ["web", "web", "web:1", "host:5000/web"]);
    }
}
