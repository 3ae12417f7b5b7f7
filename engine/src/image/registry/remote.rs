//! Finds the platforms for which a registry has an image, without downloading its layers.

use super::Session;
use crate::go_json;
use crate::image::manifest::{DOCUMENT_BYTES, Document};
use crate::image::platform::Platform;

/// The platform of the signatures and attestations in an index.
const UNKNOWN: &str = "unknown";

/// `None` if the image does not name them, or its configuration cannot be read.
pub(in crate::image) async fn platforms(session: &Session, document: &[u8]) -> Option<Vec<Platform>> {
    let named: Vec<Platform> = match Document::parse(document).ok()? {
        Document::Index(entries) => entries.into_iter().map(|entry| entry.platform).collect::<Option<_>>()?,
        Document::Manifest(manifest) => vec![configured(session, &manifest.config.digest).await?],
    };
    let mut platforms = Vec::from_iter(named.iter().map(Platform::normalized));
    platforms.retain(|platform| platform.architecture != UNKNOWN);
    platforms.iter().all(|platform| !platform.architecture.is_empty()).then_some(platforms)
}

async fn configured(session: &Session, digest: &str) -> Option<Platform> {
    let (mut blob, mut config) = (session.blob(digest, 0).await.ok()?, Vec::new());
    while blob.read(&mut config).await.ok()? {
        if config.len() > DOCUMENT_BYTES {
            return None;
        }
    }
    go_json::from_slice(&config).ok()
}
