//! The bytes that flow through a tunnel.

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use proto::requests::Chunk;
use proto::tunnel::MAX_CHUNK_BYTES;
use tonic::Status;

/// One direction of a tunnel.
pub type Chunks = BoxStream<'static, Result<Chunk, Status>>;

/// The chunks that carry `data`. They do not end their direction.
pub fn split(data: &[u8]) -> Chunks {
    let chunk = |part: &[u8]| Chunk { data: part.to_vec().into(), ..Chunk::default() };
    stream::iter(Vec::from_iter(data.chunks(MAX_CHUNK_BYTES).map(chunk))).map(Ok).boxed()
}
