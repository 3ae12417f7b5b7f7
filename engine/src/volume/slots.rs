//! Keeps the unnamed volumes of a task for the next task in its slot.
//!
//! Such a volume has a name that follows from the service, the slot and the path. Outside of stacks, a cache or a volume with
//! the affinity `none` ends with its task instead, and so do read-only volumes and the volumes of one-off tasks.

use std::collections::BTreeMap;
use std::path::Path;

use proto::model::{AFFINITY_LABEL, ONE_OFF_LABEL, STACK_LABEL, Slot, SlotMount, Task, is_cache};

use super::directory::{self, Directory};
use super::{ANONYMOUS, Error, Held, Tree, Volume, VolumeSpec, Volumes};
use crate::Owner;
use crate::blocking::blocking;

/// The label of such a volume with its path in the container.
const PATH_LABEL: &str = "swarmd.unnamed-at";
/// `<service>.<slot or node>.<task>`
const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";

/// The slot of a task.
pub(crate) struct Replica<'a> {
    stack: Option<&'a str>,
    service: &'a str,
    slot: Slot,
    is_disposable: bool,
}

impl<'a> Replica<'a> {
    /// Returns `None` for all other containers.
    pub fn of(container: &str, labels: &'a BTreeMap<String, String>) -> Option<Self> {
        if !Owner::SwarmTask.has(container) || labels.contains_key(ONE_OFF_LABEL) {
            return None;
        }
        let (service_and_slot, _) = labels.get(TASK_NAME_LABEL)?.rsplit_once('.')?;
        let (service, slot) = service_and_slot.rsplit_once('.')?;
        Some(Self {
            stack: labels.get(STACK_LABEL).map(String::as_str),
            service,
            slot: Slot(slot.parse().unwrap_or(0)),
            is_disposable: is_disposable(labels),
        })
    }

    /// Returns whether the slot keeps an unnamed volume with these labels.
    fn keeps(&self, labels: &BTreeMap<String, String>, target: &Path) -> bool {
        self.stack.is_some() || !(self.is_disposable || is_disposable(labels) || is_cache(target))
    }

    /// Gives the volume at `target` its name and labels.
    fn name(&self, spec: &mut VolumeSpec, target: &Path) {
        let path = target.to_string_lossy().into_owned();
        let mount = SlotMount { service: self.service.into(), slot: self.slot, path };

        spec.name = Some(mount.volume_name().to_string());
        spec.labels.insert(PATH_LABEL.into(), mount.path);
        match self.stack {
            Some(stack) => spec.labels.insert(STACK_LABEL.into(), stack.into()),
            // `volume prune` removes it once its service has gone.
            None => spec.labels.insert(ANONYMOUS.into(), String::new()),
        };
    }
}

fn is_disposable(labels: &BTreeMap<String, String>) -> bool {
    labels.get(AFFINITY_LABEL).is_some_and(|affinity| affinity == "none")
}

/// The beginning of the names of the volumes that the task's slot keeps.
fn prefix(task: &Task) -> String {
    format!("{}.{}-", task.service_annotations.name, task.slot.0)
}

impl Volume {
    /// The path in the container, if this is the unnamed volume of a slot.
    pub(crate) fn unnamed_at(&self) -> Option<&str> {
        self.labels.get(PATH_LABEL).map(String::as_str)
    }
}

impl Volumes {
    /// Like [`acquire`](Self::acquire), but an unnamed volume is the one that `keeper` has at this path.
    pub(crate) async fn acquire_for(
        &self,
        keeper: Option<&Replica<'_>>,
        mut spec: VolumeSpec,
        container: &str,
        target: &Path,
    ) -> Result<Held, Error> {
        let Some(replica) = keeper.filter(|it| spec.name.is_none() && it.keeps(&spec.labels, target)) else {
            return self.acquire(spec, container, target).await;
        };
        replica.name(&mut spec, target);

        let held = self.acquire(spec, container, target).await?;
        self.mark_unnamed(&held.name, target).await?;
        self.drop_image_files(&held.name, container).await?;
        Ok(held)
    }

    /// The volumes of the task's slot that its container holds.
    pub(crate) fn used_in_slot(&self, task: &Task) -> Vec<String> {
        let prefix = prefix(task);
        self.used_by(task.id.as_str()).into_iter().filter(|name| name.starts_with(&prefix)).collect()
    }

    /// All volumes that the task's slot has on this node.
    pub(crate) async fn names_of_slot(&self, task: &Task) -> Vec<String> {
        let root = self.root.clone();
        let prefix = prefix(task);
        blocking(move || {
            let directories = directory::list(&root).unwrap_or_default().into_iter();
            let of_slot = directories.filter(|it| it.name().starts_with(&prefix));
            let unnamed = of_slot.filter(|it| it.read().is_ok_and(|volume| volume.unnamed_at().is_some()));
            unnamed.map(|directory| directory.name().to_owned()).collect()
        })
        .await
    }

    /// Empties a volume that has only the files of an earlier image, so that the container's image fills it again.
    async fn drop_image_files(&self, name: &str, container: &str) -> Result<(), Error> {
        let container = container.to_owned();
        self.change(name, move |volumes, directory| {
            let files = volumes.mountpoint(directory.name());
            let tree = Tree::of_volume(files.clone());
            let is_only_user = volumes.users(directory.name()) == [container];
            if is_only_user && tree.was_filled() && !directory.is_mounted()? && tree.is_blank() {
                tree.clear().map_err(Error::io("empty", files))?;
            }
            Ok(())
        })
        .await
    }

    /// Records the path of a slot's volume that somebody else has created, such as an import or a restore from a backup.
    async fn mark_unnamed(&self, name: &str, target: &Path) -> Result<(), Error> {
        let path = target.to_string_lossy().into_owned();
        self.change(name, move |_, directory| {
            let mut volume = directory.read()?;
            if volume.has_plugin() || volume.labels.insert(PATH_LABEL.into(), path).is_some() {
                return Ok(());
            }
            directory.pass_on(directory, volume.labels)
        })
        .await
    }

    /// Hands a volume that an earlier release has made for one task over to its slot. Only the directory is renamed, which a
    /// container that runs does not notice.
    pub(crate) async fn pass_to_slot(
        &self,
        container: &str,
        replica: &Replica<'_>,
        source: &Path,
        target: &Path,
    ) -> Result<(), Error> {
        let Some(name) = self.name_of(source) else { return Ok(()) };
        let mut spec = VolumeSpec::default();
        replica.name(&mut spec, target);
        let successor = Directory::new(&self.root, spec.name.as_deref().unwrap_or_default())?;

        let directory = Directory::new(&self.root, name)?;
        let Ok(volume) = blocking(move || directory.read()).await else { return Ok(()) };
        let is_own = volume.owner.as_deref() == Some(container) && !volume.has_plugin();
        if !is_own || !replica.keeps(&volume.labels, target) {
            return Ok(());
        }
        self.change(name, move |_, directory| directory.pass_on(&successor, spec.labels)).await
    }

    /// The name of the volume whose files are in this directory.
    fn name_of<'p>(&self, files: &'p Path) -> Option<&'p str> {
        let name = files.strip_prefix(&self.root).ok()?.to_str()?.strip_suffix("/_data")?;
        Some(name).filter(|name| !name.contains('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TASK: &str = "3n9kqd0lq8ee1w7vqa4p5m2zc";

    const NEXT_TASK: &str = "4n9kqd0lq8ee1w7vqa4p5m2zc";
    const IN_STACK: [(&str, &str); 1] = [(STACK_LABEL, "shop")];
    const DISPOSABLE: [(&str, &str); 1] = [(AFFINITY_LABEL, "none")];

    fn labels(own: &[(&str, &str)]) -> BTreeMap<String, String> {
        let name = [(TASK_NAME_LABEL, "shop_db.2.task")];
        own.iter().chain(&name).map(|(name, value)| ((*name).into(), (*value).into())).collect()
    }

    async fn end(volumes: &Volumes, task: &str) {
        volumes.release(task).await;
        volumes.remove_owned(task).await;
    }

    #[tokio::test]
    async fn the_next_task_gets_all_data_that_is_not_disposable() {
        for (of_task, of_mount, target, is_kept) in [
            (&[][..], &[][..], "/data", true),
            (&[], &[], "/var/cache/nginx", false),
            (&[], &DISPOSABLE, "/data", false),
            (&DISPOSABLE, &[], "/data", false),
            (&[(ONE_OFF_LABEL, "db")], &[], "/data", false),
            (&IN_STACK, &[], "/data", true),
            (&IN_STACK, &[], "/var/cache/nginx", true),
        ] {
            for is_of_earlier_release in [false, true] {
                let root = tempfile::tempdir().unwrap();
                let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
                let target = Path::new(target);
                let spec = || VolumeSpec { labels: labels(of_mount), ..VolumeSpec::default() };
                let labels = labels(of_task);
                let replica = Replica::of(TASK, &labels);

                let keeper = replica.as_ref().filter(|_| !is_of_earlier_release);
                let old = volumes.acquire_for(keeper, spec(), TASK, target).await.unwrap();
                std::fs::write(old.files.join("row"), "1").unwrap();
                if let Some(replica) = &replica {
                    volumes.pass_to_slot(TASK, replica, &old.files, target).await.unwrap();
                }
                end(&volumes, TASK).await;

                let new = volumes.acquire_for(replica.as_ref(), spec(), NEXT_TASK, target).await.unwrap();
                assert_eq!(new.files.join("row").exists(), is_kept, "{of_task:?} {of_mount:?} {target:?}");
            }
        }
    }

    #[tokio::test]
    async fn a_start_deletes_only_the_blank_volumes_of_a_lost_container() {
        let root = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
        let acquire = |target| volumes.acquire(VolumeSpec::default(), TASK, Path::new(target));
        let filled = acquire("/data").await.unwrap().files;
        let blank = acquire("/empty").await.unwrap().files;
        std::fs::write(filled.join("row"), "1").unwrap();
        drop(volumes);

        let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
        volumes.adopt_owned(&[].into(), &[].into()).await.unwrap();
        assert!(filled.join("row").exists() && !blank.exists());
    }

    #[tokio::test]
    async fn an_earlier_images_files_go_unless_a_task_uses_them_or_has_written() {
        for (has_ended, has_written, are_kept) in
            [(true, false, false), (false, false, true), (true, true, true)]
        {
            let root = tempfile::tempdir().unwrap();
            let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
            let labels = labels(&[]);
            let replica = Replica::of(TASK, &labels);
            let acquire =
                |task| volumes.acquire_for(replica.as_ref(), VolumeSpec::default(), task, Path::new("/www"));

            let files = acquire(TASK).await.unwrap().files;
            std::fs::write(files.join("index"), "version 1").unwrap();
            Tree::of_volume(files.clone()).note_filled().unwrap();
            if has_written {
                std::fs::write(files.join("upload"), "").unwrap();
            }
            if has_ended {
                end(&volumes, TASK).await;
            }

            acquire(NEXT_TASK).await.unwrap();
            assert_eq!(files.join("index").exists(), are_kept);
        }
    }
}
