//! Splits a file into chunks that each fit into a message to the daemon.

use std::io;
use std::path::Path;

use futures_util::{Stream, stream};
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Far below the size of a message that the daemon accepts.
const CHUNK_BYTES: usize = 256 << 10;

/// Opens a file for `chunks`. A directory can be opened too, and would then look like an empty file.
pub async fn open(path: &Path) -> io::Result<File> {
    let file = File::open(path).await?;
    if file.metadata().await?.is_dir() { Err(io::ErrorKind::IsADirectory.into()) } else { Ok(file) }
}

/// Streams the content of `reader`. A read error ends the stream early; the daemon then reports a truncated file.
pub fn chunks<R: AsyncRead + Unpin>(reader: R) -> impl Stream<Item = Vec<u8>> {
    stream::unfold(reader, |mut reader| async move {
        let mut chunk = vec![0; CHUNK_BYTES];
        let read = reader.read(&mut chunk).await.ok().filter(|read| *read > 0)?;
        chunk.truncate(read);
        Some((chunk, reader))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_directory_is_refused() {
        assert_eq!(open(Path::new("/")).await.unwrap_err().kind(), io::ErrorKind::IsADirectory);
    }
}
