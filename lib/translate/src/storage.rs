//! Translates the settings for a project's data: copies, standbys, backups and checkpoints.

use compose::Node;
use proto::model::StorageSpec;

use super::{Result, extension, names};

pub(super) fn spec(root: &Node) -> Result<StorageSpec> {
    let mut spec = extension::of_stack(root)?.storage;

    for (_, volume) in root.entries("volumes") {
        let name = names::object("volumes", volume);
        let section = extension::of_volume(root, volume)?;

        if let Some(schedule) = section.backup {
            spec.volume_backups.insert(name.clone(), schedule);
        }
        if section.settings != Default::default() {
            spec.volumes.insert(name, section.settings);
        }
    }
    Ok(spec)
}
