//! The messages between a holder and its standby, each behind one byte with its length.

use std::io;

use proto::Payload;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::peers::PeerStream;

pub async fn send(stream: &mut PeerStream, message: impl Payload) -> io::Result<()> {
    let bytes = message.into_bytes();
    let length = u8::try_from(bytes.len()).map_err(io::Error::other)?;
    stream.write_all(&[&[length], &bytes[..]].concat()).await?;
    stream.flush().await
}

pub async fn receive<M: Payload>(stream: &mut PeerStream) -> io::Result<M> {
    let length = stream.read_u8().await?;
    let mut bytes = vec![0; length.into()];
    stream.read_exact(&mut bytes).await?;
    M::from_bytes(bytes.into()).map_err(io::Error::other)
}
