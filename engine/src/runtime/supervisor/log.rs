//! Limits the size of containerd's log file.

use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::Error;

/// The file's largest size. There is also one copy of an earlier part.
const MAX_BYTES: u64 = 4 << 20;

pub(super) fn open(path: &Path) -> Result<File, Error> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory).map_err(Error::io("create", directory))?;
    }
    File::options().create(true).append(true).open(path).map_err(Error::io("open", path))
}

/// Checks the size periodically.
pub(super) async fn keep_bounded(path: &Path, period: Duration) -> Infallible {
    loop {
        let path = path.to_owned();
        let bounded = tokio::task::spawn_blocking(move || bound(&path)).await;
        if let Ok(Err(error)) = bounded {
            tracing::warn!(%error, "cannot limit the size of containerd's log");
        }
        tokio::time::sleep(period).await;
    }
}

/// containerd keeps the file open for appending, so the contents are copied to another file, and the file is emptied.
fn bound(path: &Path) -> io::Result<()> {
    let length = match path.metadata() {
        Ok(metadata) => metadata.len(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    if length <= MAX_BYTES {
        return Ok(());
    }
    std::fs::copy(path, path.with_extension("log.1"))?;
    File::options().write(true).open(path)?.set_len(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_log_is_rotated() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("containerd.log");
        bound(&path).unwrap();
        let file = open(&path).unwrap();
        file.set_len(MAX_BYTES + 1).unwrap();
        bound(&path).unwrap();
        assert_eq!(path.metadata().unwrap().len(), 0);
        assert_eq!(directory.path().join("containerd.log.1").metadata().unwrap().len(), MAX_BYTES + 1);
    }
}
