//! Replaces, removes and checks single files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde_json::Value;

/// After a crash, the file has its old content or all of the new one.
pub(crate) fn write_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    replace(path, content, true)?;
    sync_name(path)
}

/// Returns once the creation, renaming or removal of `path` is on disk.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

pub(super) fn replace(path: &Path, content: &[u8], is_synced: bool) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(content)?;
    if is_synced {
        file.sync_data()?;
    }
    fs::rename(new, path)?;
    failpoint::reached(format_args!("replaced {}", path.display()));
    Ok(())
}

/// Succeeds if there is no such file.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Returns whether the file has the name of a record, but holds no JSON.
pub(crate) fn is_damaged(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "json")
        && fs::read(path).is_ok_and(|text| serde_json::from_slice::<Value>(&text).is_err())
}
