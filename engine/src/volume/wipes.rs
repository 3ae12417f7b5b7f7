//! Remembers that a container has started on an empty volume that is copied to another node.
//!
//! A database fills an empty volume within seconds, so the next refresh would take it for ordinary changes.
//! The mark is part of the volume's state, so it stays with the data when the volume moves.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Path, PathBuf};

use proto::with_causes;

use super::{COPIES, Volumes};
use crate::blocking::blocking;
use crate::disk::paths;
use crate::records;

/// The directory in [`COPIES`] with a folder for each side copy on another node.
pub(crate) const OUTGOING: &str = "outgoing";
/// The symlink in such a folder that leads to the live data.
const SOURCE: &str = "source";
/// The symlink in such a folder that leads to the directory with the volume's state.
const STATE: &str = "state";
/// The start of a mark's name. The name of the side copy's folder follows.
pub(crate) const MARK: &str = "started-empty.";

impl Volumes {
    /// Call this before anything fills the volume or host path. A failure must not stop the container.
    pub(crate) async fn note_mount(&self, files: &Path) {
        let outgoing = self.root.join(COPIES).join(OUTGOING);
        let files = files.to_owned();
        if let Err(error) = blocking(move || mark_if_empty(&outgoing, &files)).await {
            tracing::warn!(error = with_causes(&error), "cannot protect the standby of an empty volume");
        }
    }
}

fn mark_if_empty(outgoing: &Path, files: &Path) -> io::Result<()> {
    let Ok(entries) = fs::read_dir(outgoing) else { return Ok(()) };
    let files = files.canonicalize().unwrap_or_else(|_| files.to_owned());
    if files.exists() && !paths::is_empty(&files) {
        return Ok(());
    }

    let is_watching = |folder: &PathBuf| folder.join(SOURCE).read_link().is_ok_and(|source| source == files);
    for folder in entries.flatten().map(|entry| entry.path()).filter(is_watching) {
        // A host path has no state until it needs some.
        DirBuilder::new().recursive(true).mode(0o700).create(folder.join(STATE).read_link()?)?;
        records::write_atomically(&mark(&folder), b"")?;
    }
    Ok(())
}

/// Has later mounts of `files` marked in `state`, for this folder of [`OUTGOING`].
pub(crate) fn watch(folder: &Path, files: &Path, state: &Path) -> io::Result<()> {
    let ensure_link = |name, target| match symlink(target, folder.join(name)) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    };
    ensure_link(STATE, state)?;
    ensure_link(SOURCE, files)
}

pub(crate) fn is_marked(folder: &Path) -> bool {
    mark(folder).exists()
}

pub(crate) fn unmark(folder: &Path) -> io::Result<()> {
    let mark = mark(folder);
    fs::remove_file(&mark).and_then(|()| records::sync_name(&mark))
}

fn mark(folder: &Path) -> PathBuf {
    folder.join(STATE).join(format!("{MARK}{}", folder.file_name().unwrap_or_default().display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_mount_of_the_watched_data_leaves_a_mark() {
        let root = tempfile::tempdir().unwrap();
        let [outgoing, folder, files, other] = ["out", "out/copy", "files", "other"].map(|name| {
            fs::create_dir(root.path().join(name)).unwrap();
            root.path().join(name).canonicalize().unwrap()
        });
        let marks = |mounted: &Path| mark_if_empty(&outgoing, mounted).map(|()| is_marked(&folder)).unwrap();
        let state = root.path().join("state");
        watch(&folder, &files, &state).unwrap();

        fs::write(files.join("table"), "old").unwrap();
        assert!(!marks(&files) && !marks(&other));

        fs::remove_file(files.join("table")).unwrap();
        assert!(marks(&files));

        fs::write(files.join("table"), "new").unwrap();
        assert!(marks(&files));

        // The folder expires, and the next refresh creates it again.
        fs::remove_dir_all(&folder).unwrap();
        fs::create_dir(&folder).unwrap();
        watch(&folder, &files, &state).unwrap();
        assert!(is_marked(&folder));

        unmark(&folder).unwrap();
        assert!(!marks(&files));
    }
}
