//! Writes images as Docker's JSON.

use std::collections::HashMap;
use std::time::SystemTime;

use engine::image::{ImageDetails, Step};
use serde_json::{Value, json};

/// The size of each layer on disk, and the number of images that have it.
pub struct SharedLayers<'a>(HashMap<&'a str, (u64, usize)>);

impl<'a> SharedLayers<'a> {
    pub fn of(images: &'a [ImageDetails]) -> Self {
        let mut layers = HashMap::new();
        for layer in images.iter().flat_map(|image| &image.description.layers) {
            layers.entry(layer.chain_id.as_str()).or_insert((layer.size_bytes, 0)).1 += 1;
        }
        Self(layers)
    }

    pub fn total_bytes(&self) -> u64 {
        self.0.values().map(|(bytes, _)| bytes).sum()
    }

    fn shared_bytes(&self, image: &ImageDetails) -> u64 {
        let layers = image.description.layers.iter().filter_map(|layer| self.0.get(layer.chain_id.as_str()));
        layers.filter(|(_, images)| *images > 1).map(|(bytes, _)| bytes).sum()
    }
}

/// In Docker's lists, -1 is a number that was not computed.
pub fn listed(image: &ImageDetails, shared: Option<&SharedLayers<'_>>) -> Value {
    let description = &image.description;
    json!({
        "Id": image.id,
        "ParentId": "",
        "RepoTags": image.tags,
        "RepoDigests": image.digests,
        "Created": seconds(description.created),
        "Size": image.size_bytes,
        "VirtualSize": image.size_bytes,
        "SharedSize": shared.map_or(json!(-1), |shared| shared.shared_bytes(image).into()),
        "Labels": description.labels,
        "Containers": -1,
    })
}

pub fn inspected(image: &ImageDetails) -> Value {
    let description = &image.description;
    let text = |key: &str| description.file[key].as_str().unwrap_or_default();
    let layers = Vec::from_iter(description.layers.iter().map(|layer| &layer.diff_id));
    let mut json = json!({
        "Id": image.id,
        "RepoTags": image.tags,
        "RepoDigests": image.digests,
        "Parent": "",
        "Comment": description.history().into_iter().next().map(|step| step.comment).unwrap_or_default(),
        "DockerVersion": text("docker_version"),
        "Author": text("author"),
        "Config": image.config,
        "Architecture": text("architecture"),
        "Os": text("os"),
        "Size": image.size_bytes,
        "VirtualSize": image.size_bytes,
        "RootFS": { "Type": "layers", "Layers": layers },
        "Metadata": { "LastTagTime": docker_json::timestamp(image.last_tagged.unwrap_or(SystemTime::UNIX_EPOCH)) },
    });
    for (field, key) in [("Created", "created"), ("Variant", "variant"), ("OsVersion", "os.version")] {
        if !text(key).is_empty() {
            json[field] = text(key).into();
        }
    }
    json
}

/// The newest step first. Only that one is an image of this machine.
pub fn history(image: &ImageDetails) -> impl Iterator<Item = Value> {
    let step = |(age, step): (usize, Step)| {
        json!({
            "Id": if age == 0 { image.id.as_str() } else { "<missing>" },
            "Tags": (age == 0).then_some(&image.tags),
            "Created": seconds(step.created),
            "CreatedBy": step.command,
            "Comment": step.comment,
            "Size": step.size_bytes,
        })
    };
    image.description.history().into_iter().enumerate().map(step)
}

fn seconds(time: Option<SystemTime>) -> u64 {
    time.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok()).unwrap_or_default().as_secs()
}
