//! Keeps the unnamed volumes of a stack's task for the next task in its slot.
//!
//! Such a volume has a name that follows from the service, the slot and the path. Any other task's is removed with its container.

use std::collections::BTreeMap;
use std::path::Path;

use proto::model::{ONE_OFF_LABEL, STACK_LABEL, Slot, SlotMount};

use super::directory::Directory;
use super::{Error, Volume, VolumeSpec, Volumes};
use crate::Owner;
use crate::blocking::blocking;

/// The label of such a volume with its path in the container.
const PATH_LABEL: &str = "swarmd.unnamed-at";
/// `<service>.<slot or node>.<task>`
const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";

/// The slot of a stack's task.
pub(crate) struct Replica<'a> {
    stack: &'a str,
    service: &'a str,
    slot: Slot,
}

impl<'a> Replica<'a> {
    /// Returns `None` for all other containers.
    pub fn of(container: &str, labels: &'a BTreeMap<String, String>) -> Option<Self> {
        if !Owner::SwarmTask.has(container) || labels.contains_key(ONE_OFF_LABEL) {
            return None;
        }
        let (service_and_slot, _) = labels.get(TASK_NAME_LABEL)?.rsplit_once('.')?;
        let (service, slot) = service_and_slot.rsplit_once('.')?;
        Some(Self { stack: labels.get(STACK_LABEL)?, service, slot: Slot(slot.parse().unwrap_or(0)) })
    }

    /// Gives the volume at `target` its name and labels.
    pub fn name(&self, spec: &mut VolumeSpec, target: &Path) {
        let path = target.to_string_lossy().into_owned();
        let mount = SlotMount { service: self.service.into(), slot: self.slot, path };

        spec.name = Some(mount.volume_name().to_string());
        spec.labels.insert(STACK_LABEL.into(), self.stack.into());
        spec.labels.insert(PATH_LABEL.into(), mount.path);
    }
}

impl Volume {
    /// The path in the container, if this is the unnamed volume of a slot.
    pub(crate) fn unnamed_at(&self) -> Option<&str> {
        self.labels.get(PATH_LABEL).map(String::as_str)
    }
}

impl Volumes {
    /// The paths at which a task has the unnamed volumes of its slot.
    pub(crate) async fn unnamed_paths(&self, container: &str, service: &str, slot: Slot) -> Vec<String> {
        let prefix = format!("{service}.{}-", slot.0);
        let names = self.used_by(container).into_iter().filter(|name| name.starts_with(&prefix));
        let directories = Vec::from_iter(names.filter_map(|name| Directory::new(&self.root, &name).ok()));
        if directories.is_empty() {
            return Vec::new();
        }
        blocking(move || {
            let volumes = directories.iter().filter_map(|directory| directory.read().ok());
            let on_disk = volumes.filter(|volume| volume.options.is_empty() && !volume.has_plugin());
            on_disk.filter_map(|mut volume| volume.labels.remove(PATH_LABEL)).collect()
        })
        .await
    }

    /// Records the path of a slot's volume that somebody else has created, such as an import or a restore from a backup.
    pub(crate) async fn mark_unnamed(&self, name: &str, target: &Path) -> Result<(), Error> {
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
        let container = container.to_owned();

        self.change(name, move |_, directory| match directory.read() {
            Ok(volume) if volume.owner == Some(container) && !volume.has_plugin() => {
                directory.pass_on(&successor, spec.labels)
            }
            _ => Ok(()),
        })
        .await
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

    fn labels(task: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(STACK_LABEL.into(), "shop".into()), (TASK_NAME_LABEL.into(), task.into())])
    }

    #[tokio::test]
    async fn the_volume_of_an_earlier_release_passes_to_its_slot() {
        let root = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
        let target = Path::new("/data");
        let old = volumes.acquire(VolumeSpec::default(), TASK, target).await.unwrap();
        std::fs::write(old.files.join("row"), "1").unwrap();
        let labels = labels(&format!("shop_db.2.{TASK}"));
        let replica = Replica::of(TASK, &labels).unwrap();

        volumes.pass_to_slot(TASK, &replica, &old.files, target).await.unwrap();
        volumes.release(TASK).await;
        volumes.remove_owned(TASK).await;

        let mut spec = VolumeSpec::default();
        replica.name(&mut spec, target);
        let new = volumes.acquire(spec, TASK, target).await.unwrap();
        assert_eq!(std::fs::read(new.files.join("row")).unwrap(), b"1");
        assert_eq!(volumes.unnamed_paths(TASK, "shop_db", Slot(2)).await, ["/data"]);
    }
}
