//! Compares the files of a container with those of its image, for `docker diff`.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::Metadata;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::archive::walk;
use super::{Error, Processes, Target};
use crate::runtime::View;
use crate::runtime::containerd::FileSettings;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Modified,
    Added,
    Deleted,
}

/// The fingerprint of each file.
type Listing = HashMap<PathBuf, u64>;

impl Processes {
    pub async fn changes(&self, target: &Target) -> Result<BTreeMap<PathBuf, Change>, Error> {
        let image = self.runtime.with_image_files(&target.id, list).await?.transpose();
        let image = image.map_err(target.file_error("read", "the image"))?.unwrap_or_default();
        let work = move |settings: FileSettings| Ok(compare(&image, &list()?, &settings.mount_points));
        self.runtime
            .with_files(&target.id, View::RootOnly, work)
            .await?
            .map_err(target.file_error("read", "/"))
    }
}

fn list() -> io::Result<Listing> {
    let mut listing = Listing::new();
    walk(Path::new("/"), |path, metadata| {
        listing.insert(path.to_owned(), fingerprint(metadata));
        Ok(())
    })?;
    Ok(listing)
}

/// The size and time of a directory differ from layer to layer, so they do not count.
fn fingerprint(metadata: &Metadata) -> u64 {
    let content = (!metadata.is_dir()).then(|| (metadata.size(), metadata.mtime(), metadata.mtime_nsec()));
    let mut hasher = DefaultHasher::new();
    (metadata.mode(), metadata.uid(), metadata.gid(), metadata.rdev(), content).hash(&mut hasher);
    hasher.finish()
}

/// The mount points that the OCI runtime has created are no changes. A directory is modified if anything in it has changed.
fn compare(image: &Listing, container: &Listing, mount_points: &[PathBuf]) -> BTreeMap<PathBuf, Change> {
    let for_mounts: HashSet<&Path> = mount_points.iter().flat_map(|path| path.ancestors()).collect();
    let mut changes = BTreeMap::new();
    for (path, now) in container {
        match image.get(path) {
            None if !for_mounts.contains(path.as_path()) => changes.insert(path.clone(), Change::Added),
            Some(before) if before != now => changes.insert(path.clone(), Change::Modified),
            _ => None,
        };
    }
    let is_kept = |path: &Path| container.contains_key(path);
    let deleted = image.keys().filter(|path| !is_kept(path) && path.parent().is_some_and(is_kept));
    changes.extend(deleted.map(|path| (path.clone(), Change::Deleted)));
    let parents: HashSet<PathBuf> =
        changes.keys().flat_map(|path| path.ancestors().skip(1)).map(Path::to_owned).collect();
    for parent in parents {
        let change = if image.contains_key(&parent) { Change::Modified } else { Change::Added };
        changes.entry(parent).or_insert(change);
    }
    changes.remove(Path::new("/"));
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_listed_with_their_parents() {
        let listing = |paths: &str| paths.split(' ').map(|path| (path.into(), 0)).collect::<Listing>();
        let image = listing("/ /bin /bin/sh /old /old/file /var /var/log");
        let mut container = listing("/ /bin /bin/sh /etc /etc/hosts /var /var/log /var/log/new");
        container.insert("/bin/sh".into(), 1);
        let changes = compare(&image, &container, &["/etc/hosts".into()]);
        let shown =
            Vec::from_iter(changes.iter().map(|(path, change)| format!("{change:?} {}", path.display())));
        assert_eq!(
            shown.join(", "),
            "Modified /bin, Modified /bin/sh, Deleted /old, Modified /var, Modified /var/log, Added /var/log/new"
        );
    }
}
