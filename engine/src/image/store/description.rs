//! Reads what users are shown of an image: its configuration, and the sizes of its layers.

use std::collections::BTreeMap;
use std::time::SystemTime;

use containerd_api::snapshots::UsageRequest;
use serde::Deserialize;
use serde_json::Value;

use super::content;
use super::info::{self, damaged};
use crate::Error;
use crate::containerd::{Client, failed, or_absent};
use crate::go_json::{self, Field};
use crate::image::manifest::{ConfigFile, OCI_INDEX, OCI_MANIFEST, chain_ids};

/// The label of a committed image's manifest that holds the id of its parent.
pub(super) const PARENT_LABEL: &str = "swarm.parent";

/// The fields of a configuration file: those of the OCI image specification, and Docker's additions.
const FILE: &[Field] = &[
    plain("architecture"),
    plain("author"),
    Field("config", CONFIG),
    plain("created"),
    plain("docker_version"),
    Field(
        "history",
        &[plain("author"), plain("comment"), plain("created"), plain("created_by"), plain("empty_layer")],
    ),
    plain("os"),
    plain("os.version"),
    Field("rootfs", &[plain("diff_ids"), plain("type")]),
    plain("variant"),
];
const CONFIG: &[Field] = &[
    plain("Cmd"),
    plain("Entrypoint"),
    plain("Env"),
    plain("ExposedPorts"),
    Field("Healthcheck", HEALTHCHECK),
    plain("Labels"),
    plain("OnBuild"),
    plain("Shell"),
    plain("StopSignal"),
    plain("User"),
    plain("Volumes"),
    plain("WorkingDir"),
];
const HEALTHCHECK: &[Field] = &[
    plain("Interval"),
    plain("Retries"),
    plain("StartInterval"),
    plain("StartPeriod"),
    plain("Test"),
    plain("Timeout"),
];

const fn plain(name: &'static str) -> Field {
    Field(name, &[])
}

/// It never changes for an id.
#[derive(Debug, Default)]
pub struct Description {
    /// The whole configuration file (OCI image specification, "Image Configuration").
    pub file: Value,
    pub config_digest: String,
    /// The manifest of the variant that runs on this machine.
    pub manifest: ManifestDescriptor,
    /// The document whose digest is the image's id: the index if there is one, else the manifest.
    pub top: ManifestDescriptor,
    /// The id of the image on top of which this one was committed on this machine.
    pub parent: Option<String>,
    pub created: Option<SystemTime>,
    pub labels: BTreeMap<String, String>,
    /// The lowest first.
    pub layers: Vec<Layer>,
}

#[derive(Clone, Debug, Default)]
pub struct ManifestDescriptor {
    pub media_type: String,
    pub digest: String,
    pub size_bytes: u64,
}

#[derive(Debug)]
pub struct Layer {
    pub diff_id: String,
    /// It is the same in all images that share this layer on disk.
    pub chain_id: String,
    /// The unpacked size.
    pub size_bytes: u64,
}

/// A step of the image's build.
#[derive(Debug, Default)]
pub struct Step {
    pub created: Option<SystemTime>,
    pub command: String,
    pub comment: String,
    pub size_bytes: u64,
}

impl Description {
    /// The newest step first. The layers of a base image without a history are steps without a command.
    pub fn history(&self) -> Vec<Step> {
        let mut sizes = self.layers.iter().rev().map(|layer| layer.size_bytes);
        let step = |step: &Value| Step {
            created: time(&step["created"]),
            command: step["created_by"].as_str().unwrap_or_default().to_owned(),
            comment: step["comment"].as_str().unwrap_or_default().to_owned(),
            size_bytes: if step["empty_layer"] == true { 0 } else { sizes.next().unwrap_or(0) },
        };
        let mut steps = Vec::from_iter(self.file["history"].as_array().into_iter().flatten().rev().map(step));
        steps.extend(sizes.map(|size_bytes| Step { size_bytes, ..Step::default() }));
        steps
    }
}

/// `None` if a part of the image is missing.
pub(super) async fn read(client: &Client, snapshotter: &str, id: &str) -> Result<Option<Description>, Error> {
    let Some(documents) = info::documents(client, id, id).await? else { return Ok(None) };
    let unreadable = |error| damaged(id, format!("configuration is unreadable: {error}"));
    let file = go_json::respell(&documents.config, FILE).map_err(unreadable)?;
    let diff_ids = ConfigFile::deserialize(&file).map_err(unreadable)?.rootfs.diff_ids;
    let mut layers = Vec::new();
    for (chain_id, diff_id) in chain_ids(&diff_ids).into_iter().zip(diff_ids) {
        let request = UsageRequest { snapshotter: snapshotter.to_owned(), key: chain_id.clone() };
        let usage = or_absent(client.snapshots().usage(request).await).map_err(failed("measure a layer"))?;
        let size_bytes = usage.and_then(|usage| usage.into_inner().size.try_into().ok()).unwrap_or(0);
        layers.push(Layer { diff_id, chain_id, size_bytes });
    }
    let labels = BTreeMap::deserialize(&file["config"]["Labels"]).unwrap_or_default();
    // Only OCI's manifests may omit their type.
    let media_type = Some(documents.parsed.media_type).filter(|kind| !kind.is_empty());
    let manifest = ManifestDescriptor {
        media_type: media_type.unwrap_or_else(|| OCI_MANIFEST.to_owned()),
        size_bytes: documents.manifest.document.len() as u64,
        digest: documents.manifest.digest,
    };

    let top = documents
        .index
        .map_or_else(|| manifest.clone(), |index| index_descriptor(index.digest, &index.document));
    Ok(Some(Description {
        manifest,
        top,
        created: time(&file["created"]),
        config_digest: documents.parsed.config.digest,
        parent: content::labels(client, id).await?.remove(PARENT_LABEL),
        labels,
        layers,
        file,
    }))
}

fn index_descriptor(digest: String, document: &[u8]) -> ManifestDescriptor {
    let index: Value = serde_json::from_slice(document).unwrap_or_default();
    let media_type = index["mediaType"].as_str().unwrap_or(OCI_INDEX).to_owned();
    ManifestDescriptor { media_type, digest, size_bytes: document.len() as u64 }
}

/// Reads RFC 3339 with any offset.
fn time(text: &Value) -> Option<SystemTime> {
    text.as_str()?.parse::<prost_types::Timestamp>().ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    #[test]
    fn users_are_shown_the_settings_with_which_containers_run() {
        let text =
            br#"{"Config":{"User":"root","user":"1000","LABELS":{"a":"b"}},"RootFS":{"Diff_IDs":["d"]}}"#;
        let for_containers: ConfigFile = go_json::from_slice(text).unwrap();
        assert_eq!(for_containers.config.unwrap().user.unwrap(), "1000");
        assert_eq!(for_containers.rootfs.diff_ids, ["d"]);
        let shown = go_json::respell(text, FILE).unwrap();
        assert_eq!(shown["config"], json!({ "User": "1000", "Labels": { "a": "b" } }));
    }

    #[test]
    fn only_steps_with_a_layer_have_a_size() {
        let history = json!([
            {"created": "1970-01-01T01:00:07+01:00", "created_by": "ADD"},
            {"created_by": "ENV", "empty_layer": true},
            {"created_by": "RUN"},
        ]);
        let layer = |size_bytes| Layer { diff_id: String::new(), chain_id: String::new(), size_bytes };
        let (file, layers) = (json!({ "history": history }), [1, 2, 3].map(layer).into());
        let steps = Description { file, layers, ..Description::default() }.history();
        let sizes = Vec::from_iter(steps.iter().map(|step| (step.command.as_str(), step.size_bytes)));
        assert_eq!(sizes, [("RUN", 3), ("ENV", 0), ("ADD", 2), ("", 1)]);
        assert_eq!(steps[2].created, Some(SystemTime::UNIX_EPOCH + Duration::from_secs(7)));
    }
}
