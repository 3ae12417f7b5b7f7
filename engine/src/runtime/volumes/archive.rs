//! Delivers an archive, such as a folder of a Compose project, into a volume. `folder-copy` merges the files.

use std::fs::File;
use std::io::{self, Cursor, Seek as _};
use std::sync::Arc;

use folder_copy::Delivery;
use futures_util::TryStreamExt as _;
use proto::model::Sensitive;
use tokio::io::AsyncWriteExt as _;

use crate::Error;
use crate::blocking::blocking;
use crate::image::Store;
use crate::runtime::Archive;
use crate::volume::{Held, digest};

/// Entries that have no owner of their own get `reader`.
pub(in crate::runtime) async fn deliver(
    volume: &Held,
    archive: &Archive,
    images: &Store,
    reader: (u32, u32),
) -> Result<(), Error> {
    let volume = volume.clone();
    match archive {
        Archive::Inline(bytes) => {
            let bytes: Arc<Sensitive<Vec<u8>>> = bytes.clone();
            blocking(move || merge(&volume, &digest(&[bytes.expose()]), Cursor::new(bytes.expose()), reader))
                .await
        }
        Archive::Layer { image } if delivery(&volume).has(image) => Ok(()),
        Archive::Layer { image } => {
            let file = fetch(&volume, image, images).await?;
            let version = image.clone();
            blocking(move || merge(&volume, &version, io::BufReader::new(file), reader)).await
        }
    }
}

fn delivery(volume: &Held) -> Delivery<'_> {
    Delivery { files: &volume.files, state: &volume.state }
}

fn merge(
    volume: &Held,
    version: &str,
    archive: impl io::Read + io::Seek,
    reader: (u32, u32),
) -> Result<(), Error> {
    std::fs::create_dir_all(&volume.files).map_err(Error::io("create", &volume.files))?;
    delivery(volume).deliver(version, archive, reader).map_err(|error| match error {
        folder_copy::Error::Io(error) => Error::io("fill volume", &volume.files)(error),
        conflict @ folder_copy::Error::Conflict(_) => Error::Volume {
            reason: format!(
                "volume {}: {conflict}; give the project the files from {}, or move them away there",
                volume.name,
                volume.files.display()
            ),
        },
    })
}

/// Copies the layer to a file without a name, since a delivery reads it twice.
async fn fetch(volume: &Held, image: &str, images: &Store) -> Result<File, Error> {
    let failed = || Error::io("copy the project's files to", &volume.state);
    let mut parts = images.read_only_layer(image).await?;
    let mut file = tokio::fs::File::from_std(tempfile::tempfile_in(&volume.state).map_err(failed())?);
    while let Some(part) = parts.try_next().await.map_err(io::Error::other).map_err(failed())? {
        file.write_all(&part).await.map_err(failed())?;
    }
    file.flush().await.map_err(failed())?;

    let mut file = file.into_std().await;
    file.rewind().map_err(failed())?;
    Ok(file)
}
