//! Remembers manifests and indexes by digest, since registries count each download against a rate limit.
//!
//! The cache never says which digest a tag has, or who may read an image: the registry is asked each time.
//!
//! Invariant: a document matches its digest, and is returned only for the repository in which it was found.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::image::manifest::{self, Fetched};
use crate::image::name::{Name, repository_of};

/// Enough for several hundred images.
const MAX_BYTES: usize = 8 << 20;
/// An upper estimate for the keys of one document.
const ENTRY_BYTES: usize = 512;

#[derive(Default)]
pub(in crate::image) struct ManifestCache(Mutex<Documents>);

#[derive(Default)]
struct Documents {
    by_repository: HashMap<String, HashMap<String, Vec<u8>>>,
    bytes: usize,
}

impl ManifestCache {
    pub(super) fn knows_repository(&self, name: &Name) -> bool {
        self.0.lock().by_repository.contains_key(&repository(name))
    }

    pub(in crate::image) fn get(&self, name: &Name, digest: &str) -> Option<Fetched> {
        let document = self.0.lock().by_repository.get(&repository(name))?.get(digest)?.clone();
        Some(Fetched { document, digest: digest.to_owned() })
    }

    /// Skips a damaged document.
    pub(in crate::image) fn insert(&self, name: &Name, digest: &str, document: &[u8]) {
        if !manifest::is_digest_of(digest, document) {
            return;
        }

        let bytes = ENTRY_BYTES + document.len();
        let mut documents = self.0.lock();
        if documents.bytes + bytes > MAX_BYTES {
            *documents = Documents::default();
        }

        let by_digest = documents.by_repository.entry(repository(name)).or_default();
        if by_digest.insert(digest.to_owned(), document.to_vec()).is_none() {
            documents.bytes += bytes;
        }
    }
}

fn repository(name: &Name) -> String {
    repository_of(&name.full()).to_owned()
}
