//! Prints the output of a container, which the daemon sends in frames unless the container has a terminal.
//!
//! A frame begins with eight bytes: the number of the stream, three zeros, and the length in big endian.

use std::io;

use tokio::io::{AsyncWrite, AsyncWriteExt as _, Stderr, Stdout};

const HEADER_BYTES: usize = 8;
const STDOUT: u8 = 1;
/// The stream on which the daemon says why the output ends early.
const DAEMON_ERROR: u8 = 3;

pub struct Printer {
    /// `None` for a terminal, which has only one stream.
    frames: Option<Decoder>,
    stdout: Stdout,
    stderr: Stderr,
}

impl Printer {
    pub fn new(tty: bool) -> Self {
        Self {
            frames: (!tty).then(Decoder::default),
            stdout: tokio::io::stdout(),
            stderr: tokio::io::stderr(),
        }
    }

    /// Prints the next bytes from the daemon, which may end anywhere in a frame.
    pub async fn print(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(frames) = &mut self.frames else { return write(&mut self.stdout, bytes).await };
        for (stream, content) in frames.decode(bytes) {
            match stream {
                STDOUT => write(&mut self.stdout, &content).await?,
                DAEMON_ERROR => return Err(io::Error::other(String::from_utf8_lossy(&content).trim())),
                _ => write(&mut self.stderr, &content).await?,
            }
        }
        Ok(())
    }
}

/// Splits a complete answer into the standard output and the rest.
pub fn split(framed: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let (mut output, mut errors) = (Vec::new(), Vec::new());
    for (stream, content) in Decoder::default().decode(framed) {
        if stream == STDOUT { &mut output } else { &mut errors }.extend(content);
    }
    (output, errors)
}

async fn write(output: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    output.write_all(bytes).await?;
    output.flush().await
}

#[derive(Default)]
struct Decoder {
    /// The part of the next header that has come.
    header: Vec<u8>,
    stream: u8,
    missing_bytes: usize,
}

impl Decoder {
    /// Returns the content with the numbers of its streams. Neighbours of one stream are joined, to save writes.
    fn decode(&mut self, mut bytes: &[u8]) -> Vec<(u8, Vec<u8>)> {
        let mut parts: Vec<(u8, Vec<u8>)> = Vec::new();
        while !bytes.is_empty() {
            let wanted =
                if self.missing_bytes > 0 { self.missing_bytes } else { HEADER_BYTES - self.header.len() };
            let (taken, rest) = bytes.split_at(wanted.min(bytes.len()));
            bytes = rest;
            if self.missing_bytes == 0 {
                self.read_header(taken);
                continue;
            }
            self.missing_bytes -= taken.len();
            match parts.last_mut() {
                Some((stream, content)) if *stream == self.stream => content.extend_from_slice(taken),
                _ => parts.push((self.stream, taken.to_vec())),
            }
        }
        parts
    }

    fn read_header(&mut self, part: &[u8]) {
        self.header.extend_from_slice(part);
        if let [stream, _, _, _, a, b, c, d] = self.header[..] {
            (self.stream, self.missing_bytes) = (stream, u32::from_be_bytes([a, b, c, d]) as usize);
            self.header.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn by_byte(parts: impl IntoIterator<Item = (u8, Vec<u8>)>) -> Vec<(u8, u8)> {
        let bytes = |(stream, content): (u8, Vec<u8>)| content.into_iter().map(move |byte| (stream, byte));
        parts.into_iter().flat_map(bytes).collect()
    }

    proptest! {
        #[test]
        fn frames_may_be_cut_anywhere(frames in vec((1..=2_u8, vec(any::<u8>(), 0..20)), 0..6), size in 1..40_usize) {
            let encode = |(stream, content): &(u8, Vec<u8>)| {
                [&[*stream, 0, 0, 0][..], &(content.len() as u32).to_be_bytes(), content].concat()
            };
            let (bytes, mut decoder) = (Vec::from_iter(frames.iter().flat_map(encode)), Decoder::default());
            let decoded = by_byte(bytes.chunks(size).flat_map(|chunk| decoder.decode(chunk)));
            prop_assert_eq!(decoded, by_byte(frames));
        }
    }
}
