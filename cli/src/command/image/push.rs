//! `image push`: sends an image of this node to its registry, or lets the swarm hold it.

use anyhow::Result;
use clap::Args;
use console::Term;

use super::{pull, swarm};
use crate::client::Client;
use crate::image_name;

#[derive(Debug, Args)]
pub struct Push {
    /// Make the image available to all nodes of the swarm, without a registry
    #[arg(long)]
    swarm: bool,
    /// Give the image to this stack, so that other stacks' tokens can neither list nor run it (repeatable)
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "swarm")]
    stack: Vec<String>,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
    #[arg(value_name = "NAME[:TAG]")]
    image: String,
}

impl Push {
    pub async fn run(self, client: &Client) -> Result<()> {
        let image = &self.image;
        if !self.swarm {
            let (repository, tag) = image_name::split(image);
            anyhow::ensure!(!image.contains('@'), "only a tag can be pushed, not a digest");
            let path = Vec::from_iter(["images"].into_iter().chain(repository.split('/')).chain(["push"]));
            let request = client.engine().post(&path).query("tag", tag);
            pull::transfer(request, image, (!self.quiet).then(Term::stdout)).await?;
            return Ok(try_println!("{image}")?);
        }
        let origin = swarm::Origin { stacks: &self.stack, ..Default::default() };
        let pushed = swarm::push(client, image, origin).await?;
        swarm::wait_for_copies(client, &pushed, self.quiet).await?;
        Ok(try_println!("{}", pushed.image)?)
    }
}
