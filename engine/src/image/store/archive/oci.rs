//! Reads the OCI image layout: `index.json` and `blobs/`.

use serde::Deserialize;

use super::docker::RepoTags;
use super::tarball::Tarball;
use super::{ArchivedImage, full_names, info, unusable};
use crate::image::manifest::{self, Descriptor, Document};
use crate::image::platform::Platform;
use crate::{Error, go_json};

use crate::image::manifest::Fetched;

/// The annotations with an image's name. The second one may contain only a tag.
const NAME_ANNOTATIONS: [&str; 2] = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];

/// The annotation of signatures and attestations, which names the document that they are about.
const SUBJECT_ANNOTATION: &str = "io.containerd.manifest.subject";

#[derive(Deserialize)]
struct Index {
    manifests: Vec<Descriptor>,
}

/// `None` if the archive is no OCI layout. `repo_tags` are further names, from a `manifest.json` in the same archive.
pub(super) async fn read(
    tarball: &Tarball,
    repo_tags: &[RepoTags],
) -> Result<Option<Vec<ArchivedImage>>, Error> {
    let Some(index) = tarball.document("index.json").await? else {
        return Ok(None);
    };
    let index: Index = go_json::from_slice(&index)
        .map_err(|error| unusable(format!("index.json is unreadable: {error}")))?;
    let mut images = Vec::new();
    for descriptor in &index.manifests {
        if !descriptor.annotations.contains_key(SUBJECT_ANNOTATION) {
            images.extend(image(tarball, descriptor, repo_tags).await?);
        }
    }
    Ok(Some(images))
}

/// `None` if the entry is something else than an image, and has no name.
async fn image(
    tarball: &Tarball,
    descriptor: &Descriptor,
    repo_tags: &[RepoTags],
) -> Result<Option<ArchivedImage>, Error> {
    let top = blob(tarball, &descriptor.digest).await?;
    let annotated: Vec<String> = NAME_ANNOTATIONS
        .iter()
        .filter_map(|key| descriptor.annotations.get(*key))
        .filter(|name| name.contains([':', '/']))
        .take(1)
        .cloned()
        .collect();
    let image = annotated.first().map_or("in the archive", String::as_str);
    let (index, manifest) = match info::parse(image, &top.document)? {
        Document::Manifest(_) => (None, top),
        Document::Index(manifests) => {
            let chosen = info::choose(image, &manifests)?;
            check_platform(tarball, image, &[path(&chosen.digest)?])?;
            (Some(top), blob(tarball, &chosen.digest).await?)
        }
    };
    let Document::Manifest(parsed) = info::parse(image, &manifest.document)? else {
        return Err(unusable("it has an index within an index".to_owned()));
    };
    match annotated.is_empty() {
        _ if parsed.is_image() => {}
        true => return Ok(None),
        false => return Err(unusable(format!("{image} is no container image"))),
    }
    let layers = parsed.layers.iter().map(|layer| path(&layer.digest)).collect::<Result<Vec<_>, _>>()?;
    let config_path = path(&parsed.config.digest)?;
    if index.is_some() {
        check_platform(tarball, image, &layers)?;
    }
    let config = blob(tarball, &parsed.config.digest).await?.document;
    let tags = repo_tags.iter().filter(|table| table.config == config_path).flat_map(|table| table.tags());
    let names = full_names(annotated.iter().chain(tags));
    Ok(Some(ArchivedImage { names, index, manifest, parsed, layers, config }))
}

/// Checks that the archive has these files of the image for this node's platform. It may have those of others only.
fn check_platform(tarball: &Tarball, image: &str, paths: &[String]) -> Result<(), Error> {
    match paths.iter().all(|path| tarball.find(path).is_ok()) {
        true => Ok(()),
        false => Err(unusable(format!("image {image} has no files for {}", Platform::own()))),
    }
}

async fn blob(tarball: &Tarball, digest: &str) -> Result<Fetched, Error> {
    let path = path(digest)?;
    let missing = || unusable(format!("{path} is missing in it"));
    let document = tarball.document(&path).await?.ok_or_else(missing)?;
    if manifest::digest(&document) != digest {
        return Err(unusable(format!("{path} is not what its name says")));
    }
    Ok(Fetched { document, digest: digest.to_owned() })
}

fn path(digest: &str) -> Result<String, Error> {
    let (algorithm, hex) =
        digest.split_once(':').ok_or_else(|| unusable(format!("{digest:?} is no digest")))?;
    Ok(format!("blobs/{algorithm}/{hex}"))
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use serde_json::{Value, json};

    use super::*;

    const NAME: &str = "docker.io/library/app:1";

    /// An archive in the making.
    struct Layout(tar::Builder<Vec<u8>>);

    impl Layout {
        fn file(&mut self, path: &str, data: &[u8]) {
            let mut header = tar::Header::new_gnu();
            header.set_size(data.len() as u64);
            header.set_mode(0o644);
            self.0.append_data(&mut header, path, data).unwrap();
        }

        /// Adds a blob, and returns its descriptor.
        fn blob(&mut self, media_type: &str, content: &Value) -> Value {
            let data = content.to_string().into_bytes();
            let digest = manifest::digest(&data);
            self.file(&path(&digest).unwrap(), &data);
            json!({"mediaType": media_type, "digest": digest, "size": data.len()})
        }

        fn manifest(&mut self, config: &str, layer: &str) -> Value {
            let config = self.blob(config, &json!({"rootfs": {"diff_ids": []}}));
            let layer = self.blob(layer, &json!("a layer"));
            let manifest = json!({"schemaVersion": 2, "config": config, "layers": [layer]});
            self.blob(manifest::OCI_MANIFEST, &manifest)
        }

        /// Reads the archive with these entries in its index, and returns the names of its images.
        async fn read(mut self, entries: &[Value]) -> Result<Vec<Vec<String>>, Error> {
            self.file("index.json", json!({"manifests": entries}).to_string().as_bytes());
            let scratch = tempfile::tempdir().unwrap();
            let archive = Cursor::new(self.0.into_inner().unwrap());
            let tarball = Tarball::receive(scratch.path(), Box::new(archive)).await?;
            let images = read(&tarball, &[]).await?.unwrap();
            Ok(images.into_iter().map(|image| image.names).collect())
        }
    }

    fn with(mut descriptor: Value, key: &str, value: Value) -> Value {
        descriptor[key] = value;
        descriptor
    }

    #[tokio::test]
    async fn signatures_and_attestations_are_left_out() {
        let mut layout = Layout(tar::Builder::new(Vec::new()));
        let image_config = "application/vnd.oci.image.config.v1+json";
        let image = layout.manifest(image_config, "application/vnd.oci.image.layer.v1.tar+gzip");
        let attestation = layout.manifest(image_config, "application/vnd.in-toto+json");
        let signature = layout
            .manifest("application/vnd.oci.empty.v1+json", "application/vnd.dev.sigstore.bundle.v0.3+json");
        let Platform { os, architecture, .. } = Platform::own();
        let manifests = [
            with(image, "platform", json!({"os": os, "architecture": architecture})),
            with(attestation.clone(), "platform", json!({"os": "unknown", "architecture": "unknown"})),
        ];
        let index = json!({"schemaVersion": 2, "manifests": manifests});
        let index = layout.blob(manifest::OCI_INDEX, &index);
        let entries = [
            with(index, "annotations", json!({"io.containerd.image.name": NAME})),
            with(signature, "annotations", json!({SUBJECT_ANNOTATION: attestation["digest"]})),
            attestation,
        ];
        assert_eq!(layout.read(&entries).await.unwrap(), [[NAME]]);
    }

    #[tokio::test]
    async fn an_archive_for_another_platform_is_refused_by_its_name() {
        let mut layout = Layout(tar::Builder::new(Vec::new()));
        let Platform { os, architecture, .. } = Platform::own();
        let absent = json!({
            "mediaType": manifest::OCI_MANIFEST,
            "digest": manifest::digest(b"not saved"),
            "size": 9,
            "platform": {"os": os, "architecture": architecture},
        });
        let index = layout.blob(manifest::OCI_INDEX, &json!({"schemaVersion": 2, "manifests": [absent]}));
        let entry = with(index, "annotations", json!({"io.containerd.image.name": NAME}));
        let error = layout.read(&[entry]).await.unwrap_err().to_string();
        let reason = format!("image {NAME} has no files for {os}/{architecture}");
        assert_eq!(error, format!("image archive is not usable: {reason}"));
    }
}
