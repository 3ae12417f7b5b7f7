//! Asks a shim for the exit of its container, without containerd.
//!
//! Shims speak ttrpc: each protobuf message follows a header with its length, its stream, its type and flags.

use std::io;
use std::path::Path;

use containerd_client::services::v1::{WaitRequest, WaitResponse};
use prost::Message;
use serde::Deserialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// The header after the length: stream 1, a request, no flags.
const FIRST_REQUEST: [u8; 6] = [0, 0, 0, 1, 1, 0];
/// The answer has a number and a time, or one line of an error.
const MAX_ANSWER_BYTES: u64 = 4096;

#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(bytes = "vec", tag = "3")]
    payload: Vec<u8>,
}

/// An error comes without a payload.
#[derive(Clone, PartialEq, Message)]
struct Response {
    #[prost(message, optional, tag = "2")]
    payload: Option<WaitResponse>,
}

/// Where a shim listens, and the version of its task service.
#[derive(Deserialize)]
struct Bootstrap {
    address: String,
    version: u8,
}

impl Bootstrap {
    fn read(bundle: &Path) -> io::Result<Self> {
        match std::fs::read(bundle.join("bootstrap.json")) {
            Ok(json) => Ok(serde_json::from_slice(&json)?),
            // The shims of containerd 1 write only their address.
            Err(_) => Ok(Self { address: std::fs::read_to_string(bundle.join("address"))?, version: 2 }),
        }
    }
}

/// A request that the shim answers when the container has ended.
pub(super) struct PendingWait(UnixStream);

impl PendingWait {
    /// Fails if the shim of the bundle does not run.
    pub(super) async fn send(bundle: &Path, id: &str) -> io::Result<Self> {
        let Bootstrap { address, version } = Bootstrap::read(bundle)?;
        let mut socket = UnixStream::connect(address.trim().trim_start_matches("unix://")).await?;
        // The shim's messages have the same fields as those of containerd.
        let payload = WaitRequest { container_id: id.to_owned(), ..WaitRequest::default() }.encode_to_vec();
        let service = format!("containerd.task.v{version}.Task");
        let request = Request { service, method: "Wait".to_owned(), payload }.encode_to_vec();
        let length = u32::try_from(request.len()).map_err(io::Error::other)?;
        socket.write_all(&[&length.to_be_bytes()[..], &FIRST_REQUEST, &request].concat()).await?;
        Ok(Self(socket))
    }

    /// `None` if the shim has no container.
    pub(super) async fn answer(mut self) -> io::Result<Option<WaitResponse>> {
        let length = u64::from(self.0.read_u32().await?);
        self.0.read_exact(&mut [0; FIRST_REQUEST.len()]).await?;
        let mut message = Vec::new();
        self.0.take(length.min(MAX_ANSWER_BYTES)).read_to_end(&mut message).await?;
        Ok(Response::decode(&*message)?.payload)
    }
}
