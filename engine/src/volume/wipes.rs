//! Remembers that a container has started on an empty volume that is copied to another node.
//!
//! A database fills an empty volume within seconds, so the next refresh would take it for ordinary changes.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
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
const MARK: &str = "started-empty";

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
    let mut folders = entries.flatten().map(|entry| entry.path()).filter(is_watching);
    folders.try_for_each(|folder| records::write_atomically(&folder.join(MARK), b""))
}

/// Has later mounts of `files` reported to this folder of [`OUTGOING`].
pub(crate) fn watch(folder: &Path, files: &Path) -> io::Result<()> {
    match symlink(files, folder.join(SOURCE)) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

pub(crate) fn is_marked(folder: &Path) -> bool {
    folder.join(MARK).exists()
}

pub(crate) fn unmark(folder: &Path) -> io::Result<()> {
    let mark = folder.join(MARK);
    fs::remove_file(&mark).and_then(|()| records::sync_name(&mark))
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
        watch(&folder, &files).unwrap();

        fs::write(files.join("table"), "old").unwrap();
        assert!(!marks(&files) && !marks(&other));

        fs::remove_file(files.join("table")).unwrap();
        assert!(marks(&files));

        fs::write(files.join("table"), "new").unwrap();
        assert!(marks(&files));

        unmark(&folder).unwrap();
        assert!(!marks(&files));
    }
}
