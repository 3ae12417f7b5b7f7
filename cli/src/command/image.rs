//! `image load`, `image ls`, `image rm` and `image prune`, for the images on this node.

pub mod pull;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use futures_util::StreamExt as _;
use proto::local::{ListImagesRequest, LoadImageRequest, PruneImagesRequest, RemoveImageRequest};
use serde_json::{Value, json};
use tokio::io::AsyncRead;

use crate::chunks::{self, chunks};
use crate::client::{Answer as _, Client};
use crate::format::ListFormat;
use crate::{confirm, resolve, units};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Load an image from a tar archive or standard input
    Load(Load),
    /// Fetch an image from its registry
    Pull(pull::Pull),
    /// List the images on this node
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// Remove images from this node
    #[command(visible_alias = "remove")]
    Rm(Rm),
    /// Remove the images on this node that no container uses
    Prune(Prune),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Load(command) => command.run(client).await,
            Self::Pull(command) => command.run(client.engine()).await,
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
pub struct Ls {
    #[command(flatten)]
    format: ListFormat,
}

impl Ls {
    async fn run(self, client: &Client) -> Result<()> {
        let answer = client.node().list_images(ListImagesRequest {}).await.answer()?;
        let now = SystemTime::now();
        let rows: Vec<Value> = answer.images.into_iter().map(|image| row(image, now)).collect();
        self.format.print(
            &[("DIGEST", "Digest"), ("IMAGE", "Name"), ("CREATED", "CreatedSince"), ("SIZE", "Size")],
            &rows,
        )
    }
}

#[derive(Debug, Args)]
pub struct Rm {
    /// Also remove images that containers use; the containers go on
    #[arg(short, long)]
    force: bool,
    /// Names, or digests of at least 12 digits
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

impl Rm {
    async fn run(self, client: &Client) -> Result<()> {
        let remove = async |image: &str| {
            let request = RemoveImageRequest { image: image.to_owned(), force: self.force };
            client.node().remove_image(request).await.answer().map(drop)
        };
        resolve::for_each(&self.images, remove).await
    }
}

#[derive(Debug, Args)]
pub struct Prune {
    /// Also remove images with a tag, such as those from archives
    #[arg(short, long)]
    all: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
}

impl Prune {
    async fn run(self, client: &Client) -> Result<()> {
        let which = if self.all { "all images" } else { "all images without a tag" };
        if !self.force && !confirm::removal_of(&format!("{which} that no container on this node uses"))? {
            bail!("no image was removed");
        }
        let answer = client.node().prune_images(PruneImagesRequest { all: self.all }).await.answer()?;
        answer.removed.iter().try_for_each(|image| try_println!("{}", image.name))?;
        Ok(())
    }
}

fn row(image: proto::local::Image, now: SystemTime) -> Value {
    let created = image.created_at.and_then(|time| SystemTime::try_from(time).ok());
    json!({
        "Digest": image.digest,
        "Name": image.name,
        "CreatedSince": created.map(|created| units::ago(created, now)).unwrap_or_default(),
        "Size": units::size(u64::try_from(image.size_bytes).unwrap_or_default()),
    })
}
