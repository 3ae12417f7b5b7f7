//! The bytes that flow through a tunnel.

use futures_util::stream::BoxStream;
use proto::requests::Chunk;
use tonic::Status;

/// One direction of a tunnel.
pub type Chunks = BoxStream<'static, Result<Chunk, Status>>;
