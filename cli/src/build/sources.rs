//! Puts all files of a build into one archive: the context, the Dockerfile, and the folders of named contexts.
//!
//! Invariant: the file of a secret is not among them, so that `COPY . .` does not put it into a layer.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use anyhow::Result;
use sha2::{Digest as _, Sha256};
use translate::{Build, BuildSecret, BuildSource, NamedContext};

use super::context::Context;

/// The name of the Dockerfile in the archive. The real one may be outside the context, or in the Compose file.
pub const DOCKERFILE: &str = ".swarmd.dockerfile";
/// The folder in the archive with the named contexts.
const CONTEXTS: &str = ".swarmd.contexts";
/// The archive has its own, which hides the added files from `COPY`.
const IGNORE_FILE: &str = ".dockerignore";
const ADDED: [&str; 3] = [DOCKERFILE, IGNORE_FILE, CONTEXTS];

pub struct Sources {
    dockerfile: String,
    main: Context,
    /// By their place in the archive.
    named: BTreeMap<String, Context>,
}

/// Returns the place in the archive for the folder at this position of [`Build::contexts`].
pub fn place_of_context(position: usize) -> String {
    format!("{CONTEXTS}/{position}")
}

impl Sources {
    /// Returns `None` if the context is a URL.
    pub fn list(build: &Build) -> Result<Option<Self>> {
        let BuildSource::Folder { folder, dockerfile, ignore_file } = &build.source else { return Ok(None) };
        let mut main = Context::list(folder, ignore_file)?;
        for name in ADDED {
            main.leave_out(Path::new(name));
        }

        let mut named = BTreeMap::new();
        for (position, context) in build.contexts.values().enumerate() {
            if let NamedContext::Folder(folder) = context {
                named.insert(place_of_context(position), Context::list(folder, &folder.join(IGNORE_FILE))?);
            }
        }

        for secret in build.secrets.values() {
            if let BuildSecret::File(path) = secret {
                named.values_mut().chain([&mut main]).for_each(|context| context.leave_out_file(path));
            }
        }
        Ok(Some(Self { dockerfile: dockerfile.clone(), main, named }))
    }

    pub fn hash(&self, hash: &mut Sha256) -> Result<()> {
        hash.update(serde_json::to_vec(&self.dockerfile)?);
        self.main.hash(hash)?;

        for (place, context) in &self.named {
            hash.update(serde_json::to_vec(place)?);
            context.hash(hash)?;
        }
        Ok(())
    }

    pub fn write(&self, output: impl Write) -> Result<()> {
        let mut archive = tar::Builder::new(output);
        archive.follow_symlinks(false);

        for (name, text) in [(DOCKERFILE, &self.dockerfile), (IGNORE_FILE, &ADDED.join("\n"))] {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o644);
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes())?;
        }
        self.main.append_to(&mut archive, Path::new(""))?;

        for (place, context) in &self.named {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(tar::EntryType::Directory);
            header.set_mode(0o755);
            header.set_size(0);
            archive.append_data(&mut header, place, io::empty())?;
            context.append_to(&mut archive, Path::new(place))?;
        }
        Ok(archive.finish()?)
    }
}
