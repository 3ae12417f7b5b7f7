//! Keeps a change of a volume's labels from restarting the tasks that mount it.
//!
//! A node sets the labels only when it creates the volume, so a restart would not apply them. swarmd's own
//! labels are settings that are read from the mount, so they count like any other change.

use proto::model::{Mount, MountType, STACK_LABEL, TaskSpec, setting_labels};

/// Returns `task` with the user's labels that `known` has on the same named volumes.
pub(super) fn inherit(task: &TaskSpec, known: &TaskSpec) -> TaskSpec {
    let mut task = task.clone();
    for mount in &mut task.container.mounts {
        let Some(old) = with_other_labels(mount, known) else { continue };

        let settings = labels(mount).filter(|(key, _)| is_setting(key));
        let merged = settings.chain(user_labels(old)).map(|(key, value)| (key.clone(), value.clone()));
        mount.volume.get_or_insert_default().labels = merged.collect();
    }
    task
}

/// Returns a warning for each mount of a named volume whose labels `wanted` changes.
pub(super) fn warnings(stored: &TaskSpec, wanted: &TaskSpec) -> Vec<String> {
    let changed = wanted.container.mounts.iter().filter_map(|mount| with_other_labels(mount, stored));
    changed
        .map(|mount| {
            format!("volume {} keeps its labels: they are set only when a volume is created", mount.source)
        })
        .collect()
}

/// Finds the same mount of a named volume in `known`, if the user's labels differ there.
fn with_other_labels<'a>(mount: &Mount, known: &'a TaskSpec) -> Option<&'a Mount> {
    if mount.kind != MountType::Volume || mount.source.is_empty() {
        return None;
    }

    let old = known.container.mounts.iter().find(|old| old.target == mount.target)?;
    let is_same_volume = old.kind == mount.kind && old.source == mount.source;
    (is_same_volume && user_labels(old).ne(user_labels(mount))).then_some(old)
}

fn labels(mount: &Mount) -> impl Iterator<Item = (&String, &String)> {
    mount.volume.iter().flat_map(|volume| volume.labels.iter())
}

fn user_labels(mount: &Mount) -> impl Iterator<Item = (&String, &String)> {
    labels(mount).filter(|(key, _)| !is_setting(key))
}

fn is_setting(key: &str) -> bool {
    key == STACK_LABEL || key.starts_with(setting_labels::PREFIX)
}
