//! The channel between a manager and its job: a `swarmctl` that deploys from a repository. See `docs/internals/delivery.md`.
//!
//! The job's standard input is its connection to the manager's API, and its standard output is a socket for the messages
//! [`Job`](crate::source::Job), [`Fetched`](crate::source::Fetched) and [`Finished`](crate::source::Finished).

use std::io;

use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use zeroize::Zeroizing;

/// `swarmctl` is a job if it is started under this name.
pub const PROGRAM_NAME: &str = "swarmd-deploy";
const MAX_MESSAGE_BYTES: u32 = 8 << 20;

pub async fn send(channel: &mut (impl AsyncWrite + Unpin), message: &impl Message) -> io::Result<()> {
    let bytes = Zeroizing::new(message.encode_to_vec());
    channel.write_u32(bytes.len() as u32).await?;
    channel.write_all(&bytes).await
}

pub async fn receive<M: Message + Default>(channel: &mut (impl AsyncRead + Unpin)) -> io::Result<M> {
    let length = channel.read_u32().await?;
    if length > MAX_MESSAGE_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let mut bytes = Zeroizing::new(vec![0; length as usize]);
    channel.read_exact(&mut bytes).await?;
    Ok(M::decode(&bytes[..])?)
}
