//! The properties of the code that finds images in an archive. Nothing is stored, and no program is started.

use std::io::{Cursor, Read as _};
use std::sync::LazyLock;

use fuzz_target::Target;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use super::super::fuzzing::{CONFIG, index_of, manifest_of};
use super::compression::Compression;
use super::{ArchivedImage, Tarball, info};
use crate::image::manifest::digest;

pub const ARCHIVES: Target = Target { name: "image-archives", seeds: || archives(b"layer", ""), check };

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().build().expect("it needs no resources"));

/// Returns an image as an OCI layout, in Docker's format, and compressed. All paths begin with `prefix`.
fn archives(layer: &[u8], prefix: &str) -> Vec<Vec<u8>> {
    let manifest = manifest_of(layer);
    let blobs =
        [layer, CONFIG, &manifest].map(|blob| (format!("blobs/{}", digest(blob).replace(':', "/")), blob));
    let table = json!([{ "Config": blobs[1].0, "RepoTags": ["app:1"], "Layers": [blobs[0].0] }]).to_string();
    let archive = |name: &str, contents: &[u8]| {
        let mut builder = tar::Builder::new(Vec::new());
        for (path, data) in blobs.iter().chain([&(name.to_owned(), contents)]) {
            let (mut header, path) = (tar::Header::new_ustar(), format!("{prefix}{path}"));
            // The library's own method would remove or refuse the prefix.
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_size(data.len() as u64);
            header.set_cksum();
            builder.append(&header, *data).expect("it is in memory");
        }
        builder.into_inner().expect("it is in memory")
    };
    let (oci, mut zipped) = (archive("index.json", &index_of(&manifest)), Vec::new());
    flate2::read::GzEncoder::new(&oci[..], flate2::Compression::fast())
        .read_to_end(&mut zipped)
        .expect("it is in memory");
    vec![oci, archive("manifest.json", table.as_bytes()), zipped]
}

/// Corrects the checksums of the headers, since nearly every changed header would otherwise be refused.
fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut archive = input.to_vec();
    for block in archive.as_chunks_mut::<512>().0 {
        let mut header = tar::Header::from_byte_slice(block).clone();
        if header.as_ustar().is_some() || header.as_gnu().is_some() {
            header.set_cksum();
            *block = *header.as_bytes();
        }
    }
    archive
}

fn read(archive: Vec<u8>) -> Option<Vec<ArchivedImage>> {
    let scratch = tempfile::tempdir().expect("there is a folder for temporary files");
    let images = RUNTIME.block_on(async {
        super::read(&Tarball::receive(scratch.path(), Box::new(Cursor::new(archive))).await?).await
    });
    std::fs::remove_dir(scratch.path()).expect("an archive leaves no file behind");
    images.ok()
}

/// The documents of an image have the digests under which they would be stored, and each layer has a path.
fn check(input: &[u8]) -> Option<()> {
    if matches!(Compression::detect(input), Some(Compression::Program(..))) {
        return None;
    }
    for image in read(with_checksums(input))? {
        assert_eq!(image.manifest.digest, digest(&image.manifest.document));
        assert_eq!(image.parsed.config.digest, digest(&image.config));
        assert_eq!(image.layers.len(), image.parsed.layers.len());
        info::from_documents("app", image.parsed, &image.config, 0).ok()?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn all_formats_give_the_same_image(
            layer in prop::collection::vec(any::<u8>(), 0..1500), prefix in r"(/|\./|\.\./|a/\.\./){0,2}",
        ) {
            for archive in archives(&layer, &prefix) {
                let images = read(archive).unwrap();
                prop_assert_eq!(images.len(), 1);
                prop_assert_eq!(&images[0].names, &["docker.io/library/app:1"]);
                prop_assert_eq!(&images[0].config, CONFIG);
                prop_assert_eq!(&images[0].parsed.layers[0].digest, &digest(&layer));
            }
        }
    }
}
