//! The files with a container's output: `json.log`, and after rotations `json.log.1` (the newest of them), `json.log.2`
//! and so on.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The largest number of files that are read. Writers keep far fewer.
const MAX_FILES: usize = 1000;

pub(super) fn current(directory: &Path) -> PathBuf {
    directory.join("json.log")
}

pub(super) fn rotated(directory: &Path, number: usize) -> PathBuf {
    directory.join(format!("json.log.{number}"))
}

/// The file that the writer locks as long as it runs.
pub(super) fn lock(directory: &Path) -> PathBuf {
    directory.join("lock")
}

/// An open file. Its `id` stays the same when it is rotated.
#[derive(Debug)]
pub(super) struct OpenFile {
    pub file: File,
    pub id: u64,
}

/// Opens all files, the newest first. In this order, a rotation that happens meanwhile makes one file appear twice, and
/// hides none.
pub(super) fn open_all(directory: &Path) -> io::Result<Vec<OpenFile>> {
    let mut found: Vec<OpenFile> = Vec::new();
    let paths =
        std::iter::once(current(directory)).chain((1..MAX_FILES).map(|number| rotated(directory, number)));
    for (index, path) in paths.enumerate() {
        match File::open(&path) {
            Ok(file) => {
                let id = file.metadata()?.ino();
                if !found.iter().any(|opened| opened.id == id) {
                    found.push(OpenFile { file, id });
                }
            }
            // During a rotation there is no file with the first name for a moment.
            Err(error) if error.kind() == io::ErrorKind::NotFound && index == 0 => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => break,
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Returns whether the writer has ended, or `None` if there was none yet.
pub(super) fn ended(directory: &Path) -> io::Result<Option<bool>> {
    match File::open(lock(directory)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
        Ok(file) => match file.try_lock_shared() {
            Ok(()) => Ok(Some(true)),
            Err(TryLockError::WouldBlock) => Ok(Some(false)),
            Err(TryLockError::Error(error)) => Err(error),
        },
    }
}
