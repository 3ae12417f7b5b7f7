//! The parts of a running build that both tools share: its input, its base images, and the output of its commands.

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;

use proto::model::Registry;
use proto::with_causes;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::process::Command;
use tokio::sync::{mpsc, watch};

use super::workspace::Workspace;
use super::{BuildError, BuildOptions, dockerfile};
use crate::Error;
use crate::image::store::CatalogEntry;
use crate::image::{Images, lookup};

/// The archive in the workspace to which the tool writes the result.
pub const IMAGE_FILE: &str = "image.tar";

pub struct Job<'a> {
    pub images: &'a Images,
    pub options: &'a BuildOptions,
    pub context: Context,
    pub workspace: Arc<Workspace>,
    pub output: mpsc::Sender<String>,
}

pub enum Context {
    /// `dockerfile` is the text.
    Folder {
        folder: PathBuf,
        dockerfile: String,
    },
    Remote,
}

impl Job<'_> {
    /// Returns the images of the Dockerfile that this machine has, by their names in it. Those that the swarm holds are pulled
    /// first, and with `pulls_all` the others too.
    pub async fn base_images(&self, pulls_all: bool) -> Result<Vec<(String, CatalogEntry)>, BuildError> {
        let Context::Folder { dockerfile, .. } = &self.context else { return Ok(Vec::new()) };
        let (catalog, mut usable) = (self.images.store.catalog().await?, Vec::new());
        for name in dockerfile::images(dockerfile, &self.options.args) {
            let is_usable = (!self.options.pull && lookup::find(&catalog, &name).is_ok())
                || self.pull(&name, pulls_all).await?;
            usable.extend(is_usable.then_some(name));
        }
        let catalog = self.images.store.catalog().await?;
        let with_image =
            |name: String| lookup::find(&catalog, &name).ok().map(|it| it.image.clone()).map(|it| (name, it));
        Ok(usable.into_iter().filter_map(with_image).collect())
    }

    /// Returns false if the image is left to the tool. It may belong to a stage that the build does not need.
    async fn pull(&self, name: &str, pulls_all: bool) -> Result<bool, Error> {
        let is_of_swarm = self.images.services.find_image(name).await.is_some();
        if !(is_of_swarm || pulls_all) {
            return Ok(false);
        }
        self.say(format!("Pulling {name}")).await;
        let mut logins = self.options.logins.iter();
        let login = logins.find(|(address, _)| Registry::at(address) == Registry::of_image(name));
        match self.images.pull(name, login.map(|(_, login)| login), &watch::Sender::default()).await {
            Ok(_) => Ok(true),
            Err(error) if is_of_swarm => Err(error),
            Err(error) => {
                self.say(with_causes(&error)).await;
                Ok(false)
            }
        }
    }

    pub async fn say(&self, line: String) {
        // The caller may want no output.
        let _ = self.output.send(line).await;
    }

    /// Runs a command of the tool, and passes its output on. Its standard output goes to `result`, if there is one.
    pub async fn execute(
        &self,
        mut command: Command,
        result: Option<std::fs::File>,
    ) -> Result<(), BuildError> {
        let program = PathBuf::from(command.as_std().get_program());
        let failed = |error| Error::io("execute", &program)(error);
        let (reader, writer) = std::io::pipe().map_err(failed)?;
        let stdout = result.map_or_else(|| writer.try_clone().map(OwnedFd::from), |file| Ok(file.into()));
        command.stdout(stdout.map_err(failed)?).stderr(writer).kill_on_drop(true);
        let mut child = command.spawn().map_err(failed)?;
        // It has the writing end, which must be closed for the output to end.
        drop(command);
        let reader = pipe::Receiver::from_owned_fd(reader.into()).map_err(failed)?;
        let (mut lines, mut reason) = (BufReader::new(reader).split(b'\n'), None);
        while let Ok(Some(line)) = lines.next_segment().await {
            let line = String::from_utf8_lossy(&line).into_owned();
            reason = ["error: ", "Error: "]
                .iter()
                .find_map(|it| line.strip_prefix(it))
                .map(str::to_owned)
                .or(reason);
            self.say(line).await;
        }
        match child.wait().await.map_err(failed)? {
            status if status.success() => Ok(()),
            status => Err(BuildError::Failed(
                reason.unwrap_or_else(|| format!("the builder has ended with {status}")),
            )),
        }
    }
}
