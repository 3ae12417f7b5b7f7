//! Compares the files of a container with those of its image, for `docker diff` and `docker commit`.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::Metadata;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use proto::with_causes;
use tokio::sync::oneshot;

use super::archive::{Writer, capabilities, walk};
use super::{Error, Processes, Target};
use crate::image::store::{LayerWriter, NewLayer};
use crate::runtime::View;
use crate::runtime::containerd::FileSettings;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Modified,
    Added,
    Deleted,
}

type Changes = BTreeMap<PathBuf, Change>;
/// The fingerprint of each file.
type Listing = HashMap<PathBuf, u64>;

impl Processes {
    pub async fn changes(&self, target: &Target) -> Result<Changes, Error> {
        self.with_changes(target, Ok).await
    }

    /// Writes the changes of a container as a layer. `pause` freezes its processes meanwhile; they resume even if the caller
    /// stops waiting.
    pub async fn write_layer(
        &self,
        target: Target,
        mut out: LayerWriter,
        pause: bool,
    ) -> Result<NewLayer, Error> {
        let (this, (report, layer)) = (self.clone(), oneshot::channel());
        let interrupted = target.file_error("read", "/")(io::ErrorKind::Interrupted.into());
        self.spawn(async move {
            let writing = this.with_changes(&target, move |changes| {
                write_changes(&changes, &mut out)?;
                out.finish()
            });
            let layer = match pause && target.is_running && !target.is_paused {
                true => Box::pin(this.while_paused(&target, writing)).await,
                false => writing.await,
            };
            // The client may have left.
            let _ = report.send(layer.inspect(|_| target.events.publish(&this.events, "commit", &[])));
        });
        layer.await.unwrap_or(Err(interrupted))
    }

    async fn while_paused<T>(
        &self,
        target: &Target,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        match self.runtime.control.pause(&target.id).await {
            // It has ended meanwhile, or it waits for its restart.
            Err(crate::Error::NotRunning { .. }) => return work.await,
            paused => paused?,
        }
        target.events.publish(&self.events, "pause", &[]);
        let outcome = work.await;
        match self.runtime.control.resume(&target.id).await {
            Ok(()) => target.events.publish(&self.events, "unpause", &[]),
            Err(error) => tracing::warn!(
                container = target.id,
                error = with_causes(&error),
                "cannot resume a container"
            ),
        }
        outcome
    }

    /// Calls `work` on a thread whose root directory is the container's.
    async fn with_changes<T: Send + 'static>(
        &self,
        target: &Target,
        work: impl FnOnce(Changes) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let image = self.runtime.file_systems.with_image_files(&target.id, list).await?.transpose();
        let image = image.map_err(target.file_error("read", "the image"))?.unwrap_or_default();
        let work = move |settings: FileSettings| work(compare(&image, &list()?, &settings.mount_points));
        self.runtime
            .file_systems
            .with_files(&target.id, View::RootOnly, work)
            .await?
            .map_err(target.file_error("read", "/"))
    }
}

/// A file that has vanished meanwhile is left out.
fn write_changes(changes: &Changes, out: impl io::Write) -> io::Result<()> {
    let mut writer = Writer::new(out);
    let is_directory = |path: &Path| path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir());
    for (path, change) in changes {
        let name = path.strip_prefix("/").unwrap_or(path);
        let written = match change {
            Change::Deleted if path.parent().is_some_and(is_directory) => writer.add_whiteout(name),
            // A file or a link has replaced its directory.
            Change::Deleted => Ok(()),
            _ => path.symlink_metadata().and_then(|metadata| writer.add(path, name.into(), &metadata)),
        };
        match written {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    writer.finish()
}

fn list() -> io::Result<Listing> {
    let mut listing = Listing::new();
    walk(Path::new("/"), |path, metadata| {
        listing.insert(path.to_owned(), fingerprint(path, metadata));
        Ok(())
    })?;
    Ok(listing)
}

/// The size and time of a directory differ from layer to layer, so they do not count.
fn fingerprint(path: &Path, metadata: &Metadata) -> u64 {
    let content = (!metadata.is_dir()).then(|| (metadata.size(), metadata.mtime(), metadata.mtime_nsec()));
    let mut hasher = DefaultHasher::new();
    (metadata.mode(), metadata.uid(), metadata.gid(), metadata.rdev(), content).hash(&mut hasher);
    capabilities(path, metadata).hash(&mut hasher);
    hasher.finish()
}

/// The mount points that the OCI runtime has created are no changes. A directory is modified if anything in it has changed.
fn compare(image: &Listing, container: &Listing, mount_points: &[PathBuf]) -> Changes {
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
