//! Writes images as Docker's JSON.

use std::collections::HashMap;
use std::time::SystemTime;

use docker_json::answer::image as json;
use engine::image::{ImageDetails, Step};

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

pub fn listed(image: &ImageDetails, shared: Option<&SharedLayers<'_>>) -> json::Summary {
    json::Summary {
        id: image.id.clone(),
        parent_id: image.description.parent.clone().unwrap_or_default(),
        repo_tags: image.tags.clone(),
        repo_digests: image.digests.clone(),
        created: seconds(image.description.created),
        size: image.size_bytes,
        virtual_size: image.size_bytes,
        shared_size: shared.map_or(-1, |shared| shared.shared_bytes(image).cast_signed()),
        labels: image.description.labels.clone(),
        containers: -1,
    }
}

pub fn inspected(image: &ImageDetails) -> json::Image {
    let description = &image.description;
    let text = |key: &str| description.file[key].as_str().unwrap_or_default().to_owned();
    let layers = description.layers.iter().map(|layer| layer.diff_id.clone());

    let mut config = json::empty_config();
    for (name, value) in image.config.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null())
    {
        config[name] = value.clone();
    }
    json::Image {
        id: image.id.clone(),
        repo_tags: image.tags.clone(),
        repo_digests: image.digests.clone(),
        parent: description.parent.clone().unwrap_or_default(),
        comment: description.history().into_iter().next().map(|step| step.comment).unwrap_or_default(),
        created: text("created"),
        docker_version: text("docker_version"),
        author: text("author"),
        config,
        architecture: text("architecture"),
        variant: text("variant"),
        os: text("os"),
        os_version: text("os.version"),
        size: image.size_bytes,
        virtual_size: image.size_bytes,
        root_fs: json::RootFs { kind: "layers".into(), layers: layers.collect() },
        descriptor: Some(json::IndexDescriptor {
            media_type: description.top.media_type.clone(),
            digest: description.top.digest.clone(),
            size: description.top.size_bytes,
        }),
        metadata: json::Metadata {
            last_tag_time: docker_json::timestamp(image.last_tagged.unwrap_or(SystemTime::UNIX_EPOCH)),
        },
    }
}

pub fn manifest_descriptor(image: &ImageDetails) -> json::ManifestDescriptor {
    let manifest = &image.description.manifest;
    let text = |key: &str| image.description.file[key].as_str().unwrap_or_default().to_owned();

    json::ManifestDescriptor {
        media_type: manifest.media_type.clone(),
        digest: manifest.digest.clone(),
        size: manifest.size_bytes,
        platform: json::Platform {
            architecture: text("architecture"),
            os: text("os"),
            variant: text("variant"),
        },
    }
}

/// The newest step first. Only that one is an image of this machine.
pub fn history(image: &ImageDetails) -> impl Iterator<Item = json::Step> {
    let step = |(age, step): (usize, Step)| json::Step {
        id: if age == 0 { image.id.as_str() } else { "<missing>" }.into(),
        tags: (age == 0).then(|| image.tags.clone()),
        created: seconds(step.created),
        created_by: step.command,
        comment: step.comment,
        size: step.size_bytes,
    };
    image.description.history().into_iter().enumerate().map(step)
}

fn seconds(time: Option<SystemTime>) -> u64 {
    time.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok()).unwrap_or_default().as_secs()
}
