//! Gives the manager on this node access to the engine's images.

use std::io;

use engine::image::Images;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use manager::features::images::{ByteChunks, Loaded, OwnImages};
use proto::model::Platform;
use proto::requests::Blob;
use proto::with_causes;
use tokio_util::io::StreamReader;

pub struct EngineImages(pub Images);

impl OwnImages for EngineImages {
    fn read_blob<'a>(&'a self, blob: &'a Blob) -> BoxFuture<'a, Option<ByteChunks>> {
        async move {
            let chunks = self.0.read_blob(blob).await.ok()?;
            Some(chunks.map_err(io::Error::other).boxed())
        }
        .boxed()
    }

    fn load<'a>(&'a self, name: &'a str, archive: ByteChunks) -> BoxFuture<'a, Result<Loaded, String>> {
        async move {
            let archive = Box::new(StreamReader::new(archive));
            let image = self.0.load_as(name, archive).await.map_err(|error| with_causes(&error))?;

            let text = |key: &str| image.description.file[key].as_str().unwrap_or_default().to_owned();
            let platform = Platform { architecture: text("architecture"), os: text("os") };
            Ok(Loaded { digest: image.id, platform })
        }
        .boxed()
    }
}
