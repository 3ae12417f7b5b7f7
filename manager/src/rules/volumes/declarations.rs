//! Derives the records of volumes from the mounts in a service's spec.

use std::collections::BTreeMap;

use proto::model::{
    DataKind, DataTarget, Driver, Mount, MountType, PROJECT_FILES_LABEL, STACK_LABEL, ServiceSpec, SlotMount,
    Volume, VolumeKind, VolumeName,
};
use raft_store::Tables;

/// The named volumes of the spec, as far as the store lacks them or what the spec says about them. Nothing is overwritten, since
/// a node keeps a volume as it was created.
pub(crate) fn declared(view: &Tables, spec: &ServiceSpec) -> Vec<Volume> {
    let stack = spec.annotations.stack();
    let named = spec.task.container.mounts_of(MountType::Volume).filter(|mount| mount.has_plain_name());

    let declared = named.filter_map(|mount| {
        // An external volume lacks the label.
        let owner = stack.filter(|stack| mount.volume_label(STACK_LABEL) == Some(*stack));
        let driver = mount.volume_driver().filter(|_| has_options(mount));
        if owner.is_none() && driver.is_none() {
            return None;
        }

        let name = VolumeName::from(mount.source.as_str());
        let stored = view.volumes().get(&name);
        let mut volume = stored.map_or_else(|| Volume::new(name, VolumeKind::Named), |it| Volume::clone(it));
        volume.owner = volume.owner.or_else(|| owner.map(Into::into));
        volume.driver = volume.driver.or_else(|| driver.cloned());
        // Services share an unnamed volume by its name, which so may come before any task has reported it.
        if stored.is_none()
            && let Some(slot) = SlotMount::of_volume(&mount.source, &mount.target)
            && owner.is_some_and(|stack| slot.service.starts_with(&format!("{stack}_")))
        {
            volume.kind = VolumeKind::Unnamed(slot);
        }
        if let Some(path) = project_path(view, spec, mount).filter(|_| volume.kind == VolumeKind::Named) {
            volume.kind = VolumeKind::ProjectFolder { path: path.into() };
        }
        stored.is_none_or(|stored| **stored != volume).then_some(volume)
    });
    once_each(declared)
}

fn once_each(volumes: impl Iterator<Item = Volume>) -> Vec<Volume> {
    BTreeMap::from_iter(volumes.map(|volume| (volume.id.clone(), volume))).into_values().collect()
}

fn has_options(mount: &Mount) -> bool {
    mount.volume_driver().is_some_and(|Driver { options, .. }| !options.is_empty())
        || !mount.is_on_disk_of_node()
}

/// The path in the project whose archive fills the mount.
fn project_path<'a>(view: &'a Tables, spec: &ServiceSpec, mount: &Mount) -> Option<&'a str> {
    let mut references = spec.task.container.data_references.iter();
    let archive = references.find(|reference| reference.target() == DataTarget::Archive(&mount.target))?;
    let config = view.data_objects().by_name(DataKind::Config, &archive.name)?;
    config.spec.annotations.labels.get(PROJECT_FILES_LABEL).map(String::as_str)
}
