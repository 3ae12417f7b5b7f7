//! The `image` commands, for the images on this node and those that the swarm holds.

mod ls;
pub mod pull;
mod push;
pub mod swarm;
pub mod upload;

use std::io::IsTerminal as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use futures_util::StreamExt as _;
use proto::local::{LoadImageRequest, PruneImagesRequest, RemoveImageRequest};
use tokio::io::AsyncRead;

use super::prune::Prune;
use crate::client::chunks::{self, chunks};
use crate::client::{Answer as _, Client, resolve};
use crate::node_choice::NodeChoice;
use crate::output::warning::note;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Load an image from a tar archive or standard input
    Load(Load),
    /// Pull an image from its registry
    Pull(pull::Pull),
    /// Push an image to its registry, or to the swarm
    Push(push::Push),
    /// List the images on this node
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Remove images from this node
    #[command(visible_alias = "remove")]
    Rm(Rm),
    /// Remove the images that no container uses, on this node or on others
    Prune(PruneImages),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Load(command) => command.run(client).await,
            Self::Pull(command) => command.run(client.engine()).await,
            Self::Push(command) => command.run(client).await,
            Self::Ls(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
            Self::Prune(command) => command.run(client).await,
        }
    }
}

#[derive(Debug, Args)]
pub struct Load {
    /// Read from an archive file instead of standard input
    #[arg(short, long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Print nothing
    #[arg(short, long)]
    quiet: bool,
}

impl Load {
    async fn run(self, client: &Client) -> Result<()> {
        let archive: Box<dyn AsyncRead + Send + Unpin> = match &self.input {
            Some(path) => {
                let file = chunks::open(path).await;
                Box::new(file.with_context(|| format!("cannot read {}", path.display()))?)
            }
            None if std::io::stdin().is_terminal() => {
                bail!("no archive: name a file with --input, or redirect one to standard input");
            }
            None => Box::new(tokio::io::stdin()),
        };
        let requests = chunks(archive).map(|data| LoadImageRequest { data });
        let answer = client.node().load_image(requests).await.answer()?;
        if !self.quiet {
            answer.names.iter().try_for_each(|name| try_println!("Loaded image: {name}"))?;
        }
        Ok(())
    }
}

#[derive(Debug, Args)]
pub struct Rm {
    /// Also remove images that containers use; the containers keep running
    #[arg(short, long)]
    force: bool,
    /// Remove a name that the swarm holds; the image stays while a service or a revision needs it
    #[arg(long, conflicts_with = "force")]
    swarm: bool,
    /// Names, or digests of at least 12 digits
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

impl Rm {
    async fn run(self, client: &Client) -> Result<()> {
        let remove = async |image: &str| {
            if self.swarm {
                return swarm::remove(client, image).await;
            }
            let request = RemoveImageRequest { image: image.to_owned(), force: self.force };
            client.node().remove_image(request).await.answer().map(drop)
        };
        resolve::for_each(&self.images, remove).await
    }
}

#[derive(Debug, Args)]
pub struct PruneImages {
    /// Also remove images with a tag, such as those from archives
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    prune: Prune,
    #[command(flatten)]
    nodes: NodeChoice,
}

impl PruneImages {
    async fn run(mut self, client: &Client) -> Result<()> {
        let which = if self.all { "all images" } else { "all images without a tag" };
        let place = if self.nodes.is_local() { "this node".into() } else { self.nodes.describe() };
        self.prune.conditions(&["dangling", "label", "label!", "until"])?;
        self.prune.confirm("images", &format!("{which} that no container uses on {place}"))?;
        if self.nodes.is_local() && !self.prune.has_filter() {
            let answer = client.node().prune_images(PruneImagesRequest { all: self.all }).await.answer()?;
            if answer.removed.is_empty() {
                let hint = if self.all { "" } else { "; --all also removes unused images with a tag" };
                note(format_args!("no images to remove{hint}"));
            }
            return Ok(answer.removed.iter().try_for_each(|image| try_println!("{}", image.name))?);
        }
        if self.all {
            self.prune.add_filter("dangling", "false");
        }
        if self.nodes.is_local() {
            return self.prune.on_this_machine(client.engine(), "Images").await;
        }
        resolve::fail_with(&self.prune.on_nodes(client, &self.nodes, "Images").await?.failures)
    }
}
