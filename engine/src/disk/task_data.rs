//! Observes the mounts of a task: which ones its slot keeps, which hold nothing yet, and which other nodes can reach.
//!
//! The managers decide from this whether the task waits for its node.
//!
//! Invariant: a mount counts as data unless it was seen to be blank, and it stays data for the rest of the task.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::model::{KeptData, Mount, MountFacts, MountType, Task, clean_path};
use proto::volume::holding::Storage;

use super::writes::Writes;
use super::{Disk, paths};
use crate::blocking::blocking;
use crate::volume::{Backing, Tree};

/// Limits the work for a task that keeps creating folders, but no file.
const PAUSE: Duration = Duration::from_millis(50);

/// The data of one task. Mounts are named by their targets.
#[derive(Default)]
pub struct MountedData {
    pub kept: Vec<KeptData>,
    shared: Vec<String>,
    /// The mounts that never hold data of this node, such as those in memory.
    volatile: Vec<String>,
    unwritten: Mutex<Vec<(String, Tree)>>,
}

impl MountedData {
    pub fn facts(&self) -> MountFacts {
        MountFacts::new(self.blank(), self.shared.clone())
    }

    fn blank(&self) -> Vec<String> {
        let unwritten = self.unwritten.lock();
        self.volatile.iter().chain(unwritten.iter().map(|(target, _)| target)).cloned().collect()
    }

    /// Looks at the blank mounts again.
    pub async fn refresh(&mut self) {
        let mut trees = self.unwritten.get_mut().clone();
        if !trees.is_empty() {
            *self.unwritten.get_mut() = blocking(move || {
                trees.retain(|(_, tree)| tree.is_blank());
                trees
            })
            .await;
        }
    }

    fn add(&mut self, target: &str, backing: Backing) {
        let target = clean_path(target);
        match backing {
            Backing::Folder(tree) => self.unwritten.get_mut().push((target, tree)),
            Backing::Memory => self.volatile.push(target),
            Backing::Shared => self.shared.push(target),
            Backing::LocalPlugin => {}
        }
    }
}

impl Disk {
    /// `mounts` are the task's mounts, without placeholders. The task has a container, which may have ended.
    pub async fn mounted_data(&self, task: &Task, mounts: &[Mount], has_ended: bool) -> MountedData {
        let mut data = MountedData::default();

        // A container that has ended holds no volume any more.
        let names = match has_ended {
            true => self.volumes.names_of_slot(task).await,
            false => self.volumes.used_in_slot(task),
        };
        for name in names {
            let Some((volume, backing)) = self.volumes.backing(&name).await else { continue };
            let Some(target) = volume.unnamed_at() else { continue };
            if volume.options.is_empty() && !volume.has_plugin() {
                data.kept.push(KeptData::UnnamedVolume(target.into()));
            }
            data.add(target, backing);
        }

        for mount in mounts {
            if let Some(path) = mount.host_path() {
                add_host_path(&mut data, mount, path).await;
            } else if mount.kind == MountType::Volume
                && let Some((_, backing)) = self.volumes.backing(&mount.source).await
            {
                data.add(&mount.target, backing);
            }
        }
        data.refresh().await;
        data
    }

    /// Returns as soon as a blank mount has got a file, and `data` says so.
    pub async fn until_written(&self, data: &MountedData) {
        if data.unwritten.lock().is_empty() {
            return std::future::pending().await;
        }
        let Some(writes) = self.writes() else {
            return data.unwritten.lock().clear();
        };

        loop {
            let mut watches = writes.watches();
            let trees = data.unwritten.lock().clone();
            let watcher = writes.clone();
            let (written, watches) = blocking(move || {
                let mut is_blank = |tree: &Tree| tree.is_blank_with(|path| watcher.watch(&mut watches, path));
                let written = trees.into_iter().filter(|(_, tree)| !is_blank(tree));
                (Vec::from_iter(written.map(|(target, _)| target)), watches)
            })
            .await;
            if !written.is_empty() {
                return data.unwritten.lock().retain(|(target, _)| !written.contains(target));
            }
            tokio::join!(writes.until_fired(watches), tokio::time::sleep(PAUSE));
        }
    }

    fn writes(&self) -> Option<Arc<Writes>> {
        let open = || {
            let warn = |error: &_| tracing::warn!(%error, "cannot watch volumes, so empty ones hold their tasks too");
            Writes::new().inspect_err(warn).ok().map(Arc::new)
        };
        self.writes.get_or_init(open).clone()
    }

    /// Returns whether the task's slot keeps a volume with an image's files. The task gets its own image's files there
    /// only if its container is created after its predecessor has ended.
    pub async fn keeps_image_files(&self, task: &Task) -> bool {
        let names = self.volumes.names_of_slot(task).await;
        let trees = Vec::from_iter(names.iter().map(|name| Tree::of_volume(self.volumes.mountpoint(name))));
        !trees.is_empty() && blocking(move || trees.iter().any(Tree::was_filled)).await
    }

    /// Removes the blank volumes of the task's slot if its service has gone. A stack keeps its own.
    pub async fn remove_blank_volumes(&self, task: &Task) {
        if task.service_annotations.stack().is_some() {
            return;
        }
        for name in self.volumes.names_of_slot(task).await {
            let Some((_, Backing::Folder(tree))) = self.volumes.backing(&name).await else { continue };
            if blocking(move || tree.is_blank()).await && self.volumes.remove(&name).await.is_ok() {
                tracing::info!(
                    volume = name,
                    "deleted an unnamed volume without data, since its service has gone"
                );
            }
        }
    }
}

async fn add_host_path(data: &mut MountedData, mount: &Mount, path: &str) {
    if mount.read_only {
        return;
    }
    let files = PathBuf::from(path);
    let tree = Tree::of_host_path(files.clone());
    match blocking(move || paths::locate(&files)).await {
        Some(Storage::Disk) => {
            data.kept.push(KeptData::HostPath(clean_path(path)));
            data.add(&mount.target, Backing::Folder(tree));
        }
        Some(Storage::Shared) => data.add(&mount.target, Backing::Shared),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use futures_util::FutureExt as _;

    use super::*;
    use crate::volume::Volumes;

    #[tokio::test]
    async fn each_task_learns_of_the_first_file_in_its_own_mounts() {
        let root = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
        let disk = Disk::new(volumes, None, None, Default::default());
        let [busy, idle] = ["busy", "idle"].map(|name| {
            fs::create_dir(root.path().join(name)).unwrap();
            let mut data = MountedData::default();
            data.add("/data", Backing::Folder(Tree::of_host_path(root.path().join(name))));
            data
        });

        let mut waiting_idle = Box::pin(disk.until_written(&idle));
        let writing = async {
            tokio::fs::create_dir_all(root.path().join("busy/base/1")).await.unwrap();
            tokio::fs::write(root.path().join("busy/base/1/table"), "row").await.unwrap();
        };
        tokio::select! {
            _ = async { tokio::join!(disk.until_written(&busy), writing) } => assert!(busy.blank().is_empty()),
            () = &mut waiting_idle => panic!("nobody has written there"),
        }
        assert!((&mut waiting_idle).now_or_never().is_none());
        assert_eq!(idle.blank(), ["/data"]);

        fs::write(root.path().join("idle/dump"), "").unwrap();
        waiting_idle.await;
        assert!(idle.blank().is_empty());
    }
}
