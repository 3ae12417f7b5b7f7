//! `image ls`: lists the images on this node.

use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use docker_json::answer::image::Summary;
use proto::local::{Image, ListImagesRequest};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client};
use crate::filter::Filters;
use crate::image_name::without_hub;
use crate::output::format::{Column, ListFormat};
use crate::units;

const COLUMNS: [Column; 4] =
    [("DIGEST", "Digest"), ("IMAGE", "Name"), ("CREATED", "CreatedSince"), ("SIZE", "Size")];

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    format: ListFormat,
    /// List the images that the swarm holds
    #[arg(long, conflicts_with = "filter")]
    swarm: bool,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        if self.swarm {
            return super::swarm::print(client, &self.format).await;
        }
        let mut images = client.node().list_images(ListImagesRequest {}).await.answer()?.images;
        // Only the Engine API knows the labels and the patterns.
        if let Some(filters) = self.filters.parameter() {
            let matching: Vec<Summary> =
                client.engine().get(&["images", "json"]).query("filters", filters).json().await?;
            let by_name = self.filters.has("reference");
            images.retain(|image| matching.iter().any(|listed| is_listed(image, listed, by_name)));
        }
        let now = SystemTime::now();
        self.format.print(&COLUMNS, &Vec::from_iter(images.into_iter().map(|image| row(image, now))))
    }
}

/// An image has a row for each of its names. `by_name`: the Engine API has listed only the tags that were asked for.
fn is_listed(image: &Image, listed: &Summary, by_name: bool) -> bool {
    let has_tag = || listed.repo_tags.iter().any(|tag| without_hub(tag) == without_hub(&image.name));
    listed.id == image.digest && (!by_name || image.name.contains('@') || has_tag())
}

fn row(image: Image, now: SystemTime) -> Value {
    let created = image.created_at.and_then(|time| SystemTime::try_from(time).ok());
    json!({
        "Digest": image.digest,
        "Name": image.name,
        "CreatedSince": created.map(|created| units::ago(created, now)).unwrap_or_default(),
        "Size": units::size(u64::try_from(image.size_bytes).unwrap_or_default()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_chooses_among_the_names_of_an_image() {
        let listed = Summary { id: "sha256:1".into(), repo_tags: vec!["web:1".into()], ..Summary::default() };
        let image =
            |name: &str, digest: &str| Image { name: name.into(), digest: digest.into(), ..Image::default() };
        assert!(is_listed(&image("docker.io/library/web:1", "sha256:1"), &listed, true));
        assert!(!is_listed(&image("docker.io/library/web:2", "sha256:1"), &listed, true));
        assert!(is_listed(&image("docker.io/library/web:2", "sha256:1"), &listed, false));
        assert!(!is_listed(&image("docker.io/library/web:1", "sha256:2"), &listed, false));
    }
}
