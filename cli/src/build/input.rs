//! Computes the digests by which a deploy knows that an image needs no new build.
//!
//! Invariant: a digest does not depend on who computes it, in which folder, or on the content of a secret. Everybody who
//! lists the swarm's images sees it.

use std::collections::BTreeMap;

use anyhow::Result;
use sha2::{Digest as _, Sha256};
use translate::{Build, BuildSource, NamedContext};

use super::sources::Sources;
use crate::digest;

#[derive(Clone, Debug)]
pub struct InputDigests {
    /// It covers the files and settings of the build. Version 0.3 has recorded this one, even for a build with bases.
    pub own: String,
    /// It also covers the input of the bases.
    pub whole: String,
}

/// Reads all contexts. Each build comes after its bases. Returns the digests by the names of the images.
pub fn input_digests(builds: &[Build]) -> Result<BTreeMap<String, InputDigests>> {
    let mut digests = BTreeMap::<String, InputDigests>::new();
    for build in builds {
        let own = own_digest(build)?;

        let mut whole = own.clone();
        for base in build.bases.values() {
            whole = digest::of(format!("{whole}{}", digests[base].whole).as_bytes());
        }
        digests.insert(build.image.clone(), InputDigests { own, whole });
    }
    Ok(digests)
}

fn own_digest(build: &Build) -> Result<String> {
    let mut hash = Sha256::new();
    hash.update(serde_json::to_vec(&build.parameters)?);

    match &build.source {
        BuildSource::Folder { .. } => {}
        BuildSource::Remote { url, dockerfile } => hash.update(serde_json::to_vec(&[url, dockerfile])?),
    }
    if let Some(sources) = Sources::list(build)? {
        sources.hash(&mut hash)?;
    }

    for (name, context) in &build.contexts {
        let location = match context {
            NamedContext::Image(location) | NamedContext::Url(location) => location.as_str(),
            NamedContext::Folder(_) => "",
        };
        hash.update(serde_json::to_vec(&[name.as_str(), location])?);
    }
    for id in build.secrets.keys() {
        hash.update(serde_json::to_vec(id)?);
    }
    Ok(digest::finish(hash))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use translate::BuildSecret;

    use super::*;

    fn build(image: &str, folder: &Path) -> Build {
        fs::create_dir_all(folder).unwrap();
        Build {
            image: image.into(),
            source: BuildSource::Folder {
                folder: folder.into(),
                dockerfile: "FROM scratch".into(),
                ignore_file: folder.join(".dockerignore"),
            },
            parameters: Vec::new(),
            contexts: BTreeMap::new(),
            secrets: BTreeMap::new(),
            bases: BTreeMap::new(),
        }
    }

    #[test]
    fn a_plain_build_has_the_digest_of_version_0_3() {
        let root = tempfile::tempdir().unwrap();
        let digests = input_digests(&[build("app", root.path())]).unwrap();
        assert_eq!(digests["app"].whole, digest::of(br#"[]"FROM scratch""#));
    }

    #[test]
    fn bases_and_named_folders_count_and_the_content_of_a_secret_does_not() {
        let root = tempfile::tempdir().unwrap();
        let base = build("base", &root.path().join("base"));
        let mut app = build("app", &root.path().join("app"));
        app.bases.insert("base".into(), "base".into());
        app.contexts.insert("shared".into(), NamedContext::Folder(root.path().join("shared")));
        app.secrets.insert("key".into(), BuildSecret::File(root.path().join("app/key")));
        fs::create_dir(root.path().join("shared")).unwrap();
        let builds = [base, app];

        for (file, counts) in
            [("app/key", false), ("app/file", true), ("base/file", true), ("shared/file", true)]
        {
            let before = input_digests(&builds).unwrap();
            fs::write(root.path().join(file), "new").unwrap();
            assert_eq!(input_digests(&builds).unwrap()["app"].whole != before["app"].whole, counts, "{file}");
        }
    }
}
