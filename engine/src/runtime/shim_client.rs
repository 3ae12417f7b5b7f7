//! Asks a shim for the exit of its container, without containerd.
//!
//! Shims speak ttrpc: each protobuf message follows a header with its length, its stream, its type and flags.

use std::io;
use std::path::Path;

use containerd_api::tasks::{WaitRequest, WaitResponse};
use prost::Message;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// The header after the length: stream 1, a request, no flags.
const FIRST_REQUEST: [u8; 6] = [0, 0, 0, 1, 1, 0];
/// The answer has a number and a time, or one line of an error.
const MAX_ANSWER_BYTES: u32 = 4096;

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
        socket.write_all(&frame(&Request { service, method: "Wait".to_owned(), payload })).await?;
        Ok(Self(socket))
    }

    /// `None` if the shim has no container.
    pub(super) async fn answer(self) -> io::Result<Option<WaitResponse>> {
        read_answer(self.0).await
    }
}

fn frame(message: &impl Message) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).expect("a message has only an id or an exit");
    [&length.to_be_bytes()[..], &FIRST_REQUEST, &message.encode_to_vec()].concat()
}

async fn read_answer(mut shim: impl AsyncRead + Unpin) -> io::Result<Option<WaitResponse>> {
    let length = shim.read_u32().await?;
    shim.read_exact(&mut [0; FIRST_REQUEST.len()]).await?;
    let mut message = vec![0; length.min(MAX_ANSWER_BYTES) as usize];
    shim.read_exact(&mut message).await?;
    Ok(Response::decode(&*message)?.payload)
}

/// An exit is the same after it was sent again, and an answer that is cut off is an error.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) const SHIM_ANSWERS: fuzz_target::Target = fuzz_target::Target {
    name: "shim-answers",
    seeds: || {
        let exit = WaitResponse { exit_status: 137, exited_at: Some(std::time::UNIX_EPOCH.into()) };
        vec![frame(&Response { payload: Some(exit) }), frame(&Response { payload: None })]
    },
    check: |input| {
        use futures_util::FutureExt;
        let read = |bytes: &[u8]| read_answer(bytes).now_or_never()?.ok();
        let payload = read(input)?;
        let again = frame(&Response { payload });
        assert_eq!((read(&again), read(&again[..again.len() - 1])), (Some(payload), None));
        Some(())
    },
};
