//! Carries the input and output of a process in the frames of a WebSocket (RFC 6455).
//!
//! Both are streams of bytes, so the borders of messages mean nothing, and no frame is kept in memory.

use std::future::pending;
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, header};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;

use crate::error::Error;

/// RFC 6455, section 1.3.
const HANDSHAKE_GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// It fits the length field of 16 bits.
const CHUNK_BYTES: usize = 32 << 10;
const MAX_CONTROL_BYTES: u64 = 125;

const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
/// The flags in the first and the second byte of a frame.
const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;

const NORMAL_CLOSURE: u16 = 1000;
const PROTOCOL_ERROR: u16 = 1002;

/// Returns the value of `Sec-WebSocket-Accept`.
pub fn accept(headers: &HeaderMap) -> Result<HeaderValue, Error> {
    let has = |name, value: &str| {
        headers
            .get(name)
            .is_some_and(|given: &HeaderValue| given.as_bytes().eq_ignore_ascii_case(value.as_bytes()))
    };
    let key = headers.get(header::SEC_WEBSOCKET_KEY);
    let key = key.filter(|_| has(header::UPGRADE, "websocket") && has(header::SEC_WEBSOCKET_VERSION, "13"));
    let key = key.ok_or_else(|| {
        Error::invalid("invalid request: expected the handshake of a WebSocket, version 13")
    })?;
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), HANDSHAKE_GUID].concat());
    Ok(HeaderValue::try_from(STANDARD.encode(hash)).expect("base64 is valid in a header"))
}

/// Returns when the output of `process` has ended, or the client has closed the WebSocket.
pub async fn relay(
    reader: impl AsyncRead + Unpin,
    writer: impl AsyncWrite + Unpin,
    process: DuplexStream,
) -> io::Result<()> {
    let ((output, input), (replies, queued)) = (tokio::io::split(process), mpsc::channel(1));
    let receiving = async {
        let status = receive(reader, input, &replies).await.unwrap_or(NORMAL_CLOSURE);
        let _ = replies.send((CLOSE, status.to_be_bytes().into())).await;
        pending().await
    };
    tokio::select! {
        sent = send(writer, output, queued) => sent,
        never = receiving => never,
    }
}

/// Returns the status with which the WebSocket is to be closed.
async fn receive(
    mut client: impl AsyncRead + Unpin,
    mut input: impl AsyncWrite + Unpin,
    replies: &mpsc::Sender<(u8, Vec<u8>)>,
) -> io::Result<u16> {
    loop {
        let (opcode, second) = (client.read_u8().await? & !FINAL, client.read_u8().await?);
        let mut left = match second & !MASKED {
            126 => client.read_u16().await?.into(),
            127 => client.read_u64().await?,
            length => u64::from(length),
        };
        let is_control = (CLOSE..=PONG).contains(&opcode) && left <= MAX_CONTROL_BYTES;
        if second & MASKED == 0 || !(opcode <= BINARY || is_control) {
            return Ok(PROTOCOL_ERROR);
        }
        let mask = client.read_u32().await?.to_be_bytes();
        loop {
            // The size of a chunk is a multiple of that of the mask.
            let mut data = vec![0; left.min(CHUNK_BYTES as u64) as usize];
            left -= client.read_exact(&mut data).await? as u64;
            data.iter_mut().zip(mask.iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);
            match opcode {
                CLOSE => return Ok(NORMAL_CLOSURE),
                PING => replies.send((PONG, data)).await.map_err(io::Error::other)?,
                PONG => {}
                _ => input.write_all(&data).await?,
            }
            if left == 0 {
                break;
            }
        }
    }
}

async fn send(
    mut client: impl AsyncWrite + Unpin,
    mut output: impl AsyncRead + Unpin,
    mut replies: mpsc::Receiver<(u8, Vec<u8>)>,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let (opcode, data) = tokio::select! {
            Some(reply) = replies.recv() => reply,
            read = output.read(&mut buffer) => match read? {
                0 => (CLOSE, NORMAL_CLOSURE.to_be_bytes().into()),
                length => (BINARY, buffer[..length].to_vec()),
            },
        };
        let length = match data.len() as u16 {
            short @ ..126 => vec![short as u8],
            long => [&[126][..], &long.to_be_bytes()].concat(),
        };
        client.write_all(&[&[FINAL | opcode][..], &length, &data].concat()).await?;
        if opcode == CLOSE {
            return Ok(());
        }
    }
}

/// A client cannot make the process get more bytes than it has sent.
#[cfg(any(test, feature = "fuzzing"))]
pub const FRAMES: fuzz_target::Target = fuzz_target::Target {
    name: "websocket-frames",
    seeds: || vec![b"\x01\x81\x01\0\0\0a\x89\x81\0\0\0\0p\x80\xfe\0\x01\0\0\0\0b\x88\x80\0\0\0\0".into()],
    check: |frames| {
        let (mut input, (replies, _queued)) = (Vec::new(), mpsc::channel(frames.len() + 1));
        let status = futures_util::FutureExt::now_or_never(receive(frames, &mut input, &replies));
        assert!(input.len() <= frames.len());
        status.expect("nothing makes it wait").ok().map(drop)
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    async fn answer_to(frames: &[u8]) -> (Vec<u8>, Vec<u8>) {
        let ((mut process, ours), mut answer, mut input) = (tokio::io::duplex(64), Vec::new(), Vec::new());
        relay(frames, &mut answer, ours).await.unwrap();
        process.read_to_end(&mut input).await.unwrap();
        (answer, input)
    }

    #[tokio::test]
    async fn a_ping_between_the_parts_of_a_message_is_answered() {
        let frames = b"\x01\x81\x01\0\0\0`\x89\x81\0\0\0\0p\x80\xfe\0\x01\0\0\0\0b\x88\x80\0\0\0\0";
        assert_eq!(answer_to(frames).await, (b"\x8a\x01p\x88\x02\x03\xe8".into(), b"ab".into()));
    }

    #[tokio::test]
    async fn a_wrong_frame_closes_the_websocket() {
        for wrong in [&b"\x82\x01a"[..], b"\x83\x80\0\0\0\0", b"\xc2\x80\0\0\0\0", b"\x89\xfe\xff\xff"] {
            assert_eq!(answer_to(wrong).await, (b"\x88\x02\x03\xea".into(), Vec::new()));
        }
    }
}
