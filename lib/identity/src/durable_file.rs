//! Replaces files durably.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Replaces the file at `path`, or creates it. Returns once that is on disk; a crash before leaves the old file.
///
/// The new contents are first written to `new`, a file in the same directory.
pub fn replace(path: &Path, new: &Path, mode: u32, contents: &[u8]) -> io::Result<()> {
    // A file that a crash has left behind may have another mode, so it is never written to.
    remove(new)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(new)?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(new, path)?;
    failpoint::reached(format_args!("replaced {}", path.display()));
    path.parent().map_or(Ok(()), sync_directory)
}

/// Removes a file. Succeeds if there is none.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns once the names in a directory are on disk.
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
