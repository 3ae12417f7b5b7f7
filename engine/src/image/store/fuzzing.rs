//! The properties of the parsers for the names and manifests of images.

use fuzz_target::{Target, texts};
use proto::model::Registry;
use serde_json::json;

pub use super::archive::fuzzing::ARCHIVES;
use super::info;
use crate::image::manifest::{self, Descriptor, Document, OCI_MANIFEST};
use crate::image::name::Name;
use crate::image::platform::Platform;

pub const IMAGE_NAMES: Target = Target { name: "image-names", seeds: name_seeds, check: check_name };
pub const MANIFESTS: Target = Target {
    name: "image-manifests",
    seeds: || vec![manifest_of(b"layer"), index_of(b"{}")],
    check: check_manifest,
};

pub(super) const CONFIG: &[u8] =
    br#"{"config":{"Cmd":["sh"],"Healthcheck":{"Retries":3}},"rootfs":{"diff_ids":["sha256:0"]}}"#;

fn name_seeds() -> Vec<Vec<u8>> {
    let pinned = format!("me/app:1@{}", manifest::digest(b""));
    texts(&["nginx", "localhost/a", "a.example:5000/b/c__d:V1", "[2001:db8::1]:5000/web", &pinned])
}

/// A name contains nothing that changes the meaning of a URL, and remains valid when it gets a digest. A full name stands
/// for itself, and its registry is the one for which the client looks up a login.
fn check_name(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok()?;
    let name = Name::parse(text).ok()?;
    assert!(text.chars().all(|c| c.is_ascii_alphanumeric() || "._-:/@[]".contains(c)));
    assert!(text.split('/').all(|part| !matches!(part, "" | "." | "..")));
    assert_eq!(Name::parse(&format!("{text}@sha256:{:064}", 0)).is_ok(), !text.contains('@'));
    assert_eq!(Registry::at(name.registry()), Registry::of_image(text));
    assert_eq!(Name::parse(&name.full()).ok().map(|again| again.full()), Some(name.full()));
    Some(())
}

fn describe(media_type: &str, blob: &[u8]) -> Descriptor {
    Descriptor {
        media_type: media_type.into(),
        digest: manifest::digest(blob),
        size: blob.len() as u64,
        ..Descriptor::default()
    }
}

pub(super) fn manifest_of(layer: &[u8]) -> Vec<u8> {
    let config = describe("application/vnd.oci.image.config.v1+json", CONFIG);
    let layer = describe("application/vnd.oci.image.layer.v1.tar", layer);
    json!({ "schemaVersion": 2, "config": config, "layers": [layer] }).to_string().into()
}

pub(super) fn index_of(document: &[u8]) -> Vec<u8> {
    let mut entry = json!(describe(OCI_MANIFEST, document));
    entry["platform"] = json!(Platform::own());
    entry["annotations"] = json!({ "io.containerd.image.name": "app:1" });
    json!({ "schemaVersion": 2, "manifests": [entry] }).to_string().into()
}

/// An index never leads to another operating system, and the size of an image is the true sum of its parts.
fn check_manifest(input: &[u8]) -> Option<()> {
    match Document::parse(input).ok()? {
        Document::Index(entries) => {
            if let Some(chosen) = &Platform::own().choose(&entries)?.platform {
                assert_eq!(chosen.normalized().os, "linux");
            }
        }
        Document::Manifest(read) => {
            let sum: u128 = read.layers.iter().chain([&read.config]).map(|blob| u128::from(blob.size)).sum();
            let info = info::from_documents("app", read, CONFIG, 0).ok()?;
            assert_eq!(u128::from(info.size_bytes), sum);
        }
    }
    Some(())
}
