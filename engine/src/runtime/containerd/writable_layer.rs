//! Gives a standalone container its files back after containerd has started with new databases.
//!
//! Only those databases say which numbered directory belongs to which container, so each container keeps a
//! note of its own.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

pub(super) const NOTE: &str = "layer.json";

#[derive(PartialEq, Serialize, Deserialize)]
struct Location {
    /// Relative to containerd's root.
    path: PathBuf,
    /// Tells the layer from another container's layer with the same number in another root.
    inode: u64,
}

impl Location {
    fn of(root: &Path, path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.into(), inode: root.join(path).symlink_metadata()?.ino() })
    }

    fn find_in_renamed_roots(&self, data_root: &Path) -> io::Result<Option<PathBuf>> {
        let mut roots = fs::read_dir(data_root)?.flatten().map(|entry| entry.path());
        let root = roots.find(|root| {
            !root.ends_with("containerd") && Self::of(root, &self.path).is_ok_and(|found| found == *self)
        });
        Ok(root.map(|root| root.join(&self.path)))
    }
}

/// Moves the layer in the `note` to the place of an empty `layer`, and updates the note.
pub(super) fn reclaim(data_root: &Path, note: &Path, layer: &Path) -> io::Result<()> {
    let root = data_root.join("containerd");
    // A containerd that swarmd has not started keeps its files elsewhere.
    let Ok(path) = layer.strip_prefix(&root) else { return Ok(()) };

    if let Some(noted) = fs::read(note).ok().and_then(|text| serde_json::from_slice::<Location>(&text).ok()) {
        if noted == Location::of(&root, path)? {
            return Ok(());
        }
        if fs::read_dir(layer)?.next().is_none()
            && let Some(earlier) = noted.find_in_renamed_roots(data_root)?
        {
            fs::rename(earlier, layer)?;
        }
    }

    if let Err(error) = fs::write(note, serde_json::to_vec(&Location::of(&root, path)?)?) {
        tracing::warn!(%error, "cannot write {}", note.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_that_had_the_same_number_get_their_own_files_back() {
        let folder = tempfile::tempdir().unwrap();
        let data_root = folder.path();
        let start = |container: &str, number: &str| {
            let layer = data_root.join("containerd").join(number);
            fs::create_dir_all(&layer).unwrap();
            reclaim(data_root, &data_root.join(container), &layer).unwrap();
            layer.join("file")
        };

        for container in ["a", "b"] {
            fs::write(start(container, "1"), container).unwrap();
            fs::rename(data_root.join("containerd"), data_root.join(format!("old-{container}"))).unwrap();
        }

        assert_eq!(fs::read(start("b", "1")).unwrap(), b"b");
        assert_eq!(fs::read(start("a", "2")).unwrap(), b"a");
    }
}
