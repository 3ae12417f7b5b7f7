//! Messages on a byte stream whose other end may die or freeze.
//!
//! A frame is a big-endian length of 32 bits, followed by the message. An end that has nothing to say sends
//! [`KEEPALIVE`]s, which the reader skips.

use std::io;
use std::time::Duration;

use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

pub const KEEPALIVE: [u8; 4] = [0xff; 4];
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The limit for a command to a node, and for each of its events.
pub const MAX_COMMAND_BYTES: usize = 16 << 20;

/// The silence after which the other end counts as dead.
const MAX_SILENCE: Duration = Duration::from_secs(10);

type Reader<'a> = &'a mut (dyn AsyncRead + Send + Unpin);

pub fn encode(message: &impl Message) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).expect("no message has 4 GiB");
    [&length.to_be_bytes()[..], &message.encode_to_vec()].concat()
}

/// Returns the next message, or none if the stream ends between two frames. Reads no byte beyond the message.
pub async fn read<M: Message + Default>(reader: Reader<'_>, max_bytes: usize) -> io::Result<Option<M>> {
    let frame = read_frame(reader, max_bytes).await?;
    Ok(frame.map(|frame| M::decode(&frame[..])).transpose()?)
}

async fn read_frame(reader: Reader<'_>, max_bytes: usize) -> io::Result<Option<Vec<u8>>> {
    let mut header = KEEPALIVE;
    while header == KEEPALIVE {
        match read_some(reader, &mut header).await? {
            0 => return Ok(None),
            length => fill(reader, &mut header[length..]).await?,
        }
    }

    let length = u32::from_be_bytes(header) as usize;
    if length > max_bytes {
        let reason = format!("a message has {length} bytes, but the limit is {max_bytes}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }

    let mut frame = vec![0; length];
    fill(reader, &mut frame).await?;
    Ok(Some(frame))
}

async fn fill(reader: Reader<'_>, buffer: &mut [u8]) -> io::Result<()> {
    let mut filled = 0;
    while filled < buffer.len() {
        match read_some(reader, &mut buffer[filled..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            length => filled += length,
        }
    }
    Ok(())
}

/// The time limit applies to each read, so that a large message may cross a slow link.
async fn read_some(reader: Reader<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    timeout(MAX_SILENCE, reader.read(buffer)).await.map_err(|_| {
        let reason = format!("it has been silent for {} s", MAX_SILENCE.as_secs());
        io::Error::new(io::ErrorKind::TimedOut, reason)
    })?
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn keepalives_bridge_any_pause_and_silence_is_an_error() {
        let (mut writer, mut reader) = tokio::io::duplex(3);
        let writing = async {
            for _ in 0..100 {
                sleep(KEEPALIVE_INTERVAL).await;
                writer.write_all(&KEEPALIVE).await.unwrap();
            }
            writer.write_all(&encode(&"done".to_owned())).await.unwrap();
        };

        let ((), message) = tokio::join!(writing, read::<String>(&mut reader, 16));
        assert_eq!(message.unwrap().unwrap(), "done");

        let silence = read::<String>(&mut reader, 16).await.unwrap_err();
        assert_eq!(silence.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_frame_that_is_cut_off_or_too_large_is_an_error() {
        let frame = encode(&"done".to_owned());

        assert_eq!(read::<String>(&mut &frame[..0], 16).await.unwrap(), None);
        for length in 1..frame.len() {
            read::<String>(&mut &frame[..length], 16).await.unwrap_err();
        }
        read::<String>(&mut &frame[..], 5).await.unwrap_err();
    }
}
