//! The image store of the node on which a manager runs. The daemon provides it, since a manager does not know the engine.

use std::io;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use prost::bytes::Bytes;
use proto::model::Platform;
use proto::requests::Blob;

pub type ByteChunks = BoxStream<'static, io::Result<Bytes>>;

pub trait OwnImages: Send + Sync {
    /// Returns `None` if the node lacks the blob.
    fn read_blob<'a>(&'a self, blob: &'a Blob) -> BoxFuture<'a, Option<ByteChunks>>;

    /// Stores the only image of an archive, and gives it no name but `name`. The error is a sentence for the user.
    fn load<'a>(&'a self, name: &'a str, archive: ByteChunks) -> BoxFuture<'a, Result<Loaded, String>>;
}

pub struct Loaded {
    pub digest: String,
    pub platform: Platform,
}
