//! Keeps what a job prints, so that it can be read while the job still runs.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _};

const MAX_BYTES: usize = 256 << 10;
const CHUNK_BYTES: usize = 8 << 10;

#[derive(Clone, Debug, Default)]
pub struct Transcript(Arc<Mutex<Vec<u8>>>);

impl Transcript {
    /// Reads to the end, and drops what exceeds the limit.
    pub async fn record(&self, mut pipe: impl AsyncRead + Unpin) -> io::Result<()> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        while pipe.read_buf(&mut chunk).await? > 0 {
            let mut kept = self.0.lock();
            chunk.truncate(MAX_BYTES - kept.len());
            kept.append(&mut chunk);
        }
        Ok(())
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock()).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_flood_is_read_to_its_end_but_not_kept() {
        let flood = "line\n".repeat(MAX_BYTES);
        let mut pipe = flood.as_bytes();

        let transcript = Transcript::default();
        transcript.record(&mut pipe).await.unwrap();
        assert!(pipe.is_empty());
        assert_eq!(transcript.text(), flood[..MAX_BYTES]);
    }
}
