//! Sends a blob of an image that this node holds: to a manager, or to the node that a manager names.

use std::io;

use engine::Containers;
use engine::services::Bytes;
use futures_util::TryStreamExt as _;
use proto::peer::BlobOrder;
use proto::requests::Blob;
use proto::{ByteStream, frames, with_causes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::transport::Channel;

use super::accept_in_time;
use crate::peers::Peers;

const MAX_ORDER_BYTES: usize = 16 << 10;

/// If the node lacks the blob, the manager gets no answer and asks another holder.
pub(super) async fn send_to_manager(
    containers: Containers,
    blob: Blob,
    id: String,
    connection: Channel,
) -> io::Result<()> {
    let parts = open(&containers, &blob).await?;
    let (mut tunnel, call_ended) = accept_in_time(&id, connection).await?;

    send(parts, &mut tunnel).await?;
    call_ended.cancelled().await;
    Ok(())
}

pub(super) async fn send_to_peer(
    containers: Containers,
    peers: Peers,
    id: String,
    connection: Channel,
) -> io::Result<()> {
    let (mut tunnel, call_ended) = accept_in_time(&id, connection).await?;
    let Some(BlobOrder { grant: Some(grant), blob: Some(blob) }) =
        frames::read(&mut tunnel, MAX_ORDER_BYTES).await?
    else {
        return Err(io::Error::other("the manager's order is incomplete"));
    };

    let parts = open(&containers, &blob).await;
    if let Err(error) = &parts {
        tunnel.write_all(error.to_string().as_bytes()).await?;
    }
    tunnel.shutdown().await?;
    call_ended.cancelled().await;

    let parts = parts?;
    let mut reader = peers.connect(&grant).await.map_err(io::Error::other)?;
    send(parts, &mut reader).await?;
    // The reader sends nothing, and closes the stream when it has the whole blob.
    let _ = reader.read_u8().await;
    Ok(())
}

async fn open(containers: &Containers, blob: &Blob) -> io::Result<Bytes> {
    containers.read_blob(blob).await.map_err(|error| io::Error::other(with_causes(&error)))
}

async fn send(mut parts: Bytes, stream: &mut dyn ByteStream) -> io::Result<()> {
    while let Some(part) = parts.try_next().await.map_err(io::Error::other)? {
        stream.write_all(&part).await?;
    }
    stream.shutdown().await
}
