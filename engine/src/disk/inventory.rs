//! Lists all that holds data on this machine's disk, with its users and, on request, its last write.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use proto::model::{FILES_IMAGE_LABEL, STACK_LABEL, clean_path};
use proto::volume::holding::Storage;
use proto::volume::{InventoryItem, Survey};

use super::{Disk, paths};
use crate::Owner;
use crate::blocking::blocking;
use crate::copies::{VolumeRef, activation_epoch};
use crate::runtime::MountKind;
use crate::volume::{self, Volume, Volumes};

/// The time that one survey spends on last writes. The managers wait twice as long for its answer.
const WALKING_TIME: Duration = Duration::from_secs(10);

/// An item, and the place of its data.
struct Found {
    item: InventoryItem,
    files: PathBuf,
    is_host_path: bool,
}

impl Disk {
    pub async fn inventory(&self, survey: &Survey) -> Result<Vec<InventoryItem>, volume::Error> {
        let stack = &survey.project;
        let (mut volumes, _unreadable) = self.volumes.recorded().await?;
        volumes.retain(|volume| stack.is_empty() || volume.labels.get(STACK_LABEL) == Some(stack));

        let is_external = |volume: &mut Volume| !volume.options.is_empty() || volume.has_plugin();
        let mut external = Vec::from_iter(volumes.extract_if(.., is_external));
        let mut bound = BTreeMap::new();
        if survey.with_external_data {
            // Only its plugin knows the folder of a volume.
            for volume in external.iter_mut().filter(|volume| volume.has_plugin()) {
                if let Ok(detailed) = self.volumes.inspect(&volume.name).await {
                    *volume = detailed;
                }
            }
            bound = self.containers_by_path();
        } else {
            external.clear();
        }

        let containers = self.containers_by_volume();
        let all = self.volumes.clone();
        let survey = survey.clone();
        Ok(blocking(move || {
            volumes.retain(|volume| volume.mountpoint.exists() && !is_copy_for_one_task(volume));
            let mut found = Vec::from_iter(volumes.into_iter().map(|it| of_volume(&all, it, &containers)));
            found.extend(survey.host_paths.iter().filter_map(|(name, path)| of_host_path(name, path)));
            found.extend(external.into_iter().filter_map(|it| of_external_volume(&all, it, &containers)));
            found.extend(bound.into_iter().filter_map(|(path, user)| of_bind_mount(&all, &path, user)));
            complete(&all, found, &survey)
        })
        .await)
    }

    /// For each volume, the name of one user's container that mounts it.
    fn containers_by_volume(&self) -> BTreeMap<String, String> {
        let mut names = BTreeMap::new();
        for container in self.containers.iter().flat_map(|containers| containers.list()) {
            for volume in container.spec.volumes() {
                names.insert(volume.to_owned(), container.name.trim_start_matches('/').to_owned());
            }
        }
        names
    }

    /// For each host path, the name of one user's container that may write to it.
    fn containers_by_path(&self) -> BTreeMap<PathBuf, String> {
        let mut names = BTreeMap::new();
        for container in self.containers.iter().flat_map(|containers| containers.list()) {
            for mount in container.spec.config.mounts.iter().filter(|mount| !mount.read_only) {
                if let MountKind::Bind { source, .. } = &mount.kind {
                    names.insert(source.clone(), container.name.trim_start_matches('/').to_owned());
                }
            }
        }
        names
    }
}

/// Each task gets a fresh copy of a project's read-only files, which therefore holds no data of its own.
fn is_copy_for_one_task(volume: &Volume) -> bool {
    let has_state = |name: &&str| volume.mountpoint.with_file_name(name).exists();
    volume.owner.is_some()
        && (volume.labels.contains_key(FILES_IMAGE_LABEL) || folder_copy::STATE_FILES.iter().any(has_state))
}

fn of_volume(volumes: &Volumes, volume: Volume, containers: &BTreeMap<String, String>) -> Found {
    let task = || volumes.users(&volume.name).into_iter().find(|id| Owner::SwarmTask.has(id));
    let item = InventoryItem {
        unnamed_at: volume.unnamed_at().unwrap_or_default().into(),
        stack: volume.labels.get(STACK_LABEL).cloned().unwrap_or_default(),
        task_id: volume.owner.clone().or_else(task).unwrap_or_default(),
        ends_with_task: volume.owner.is_some(),
        container: containers.get(&volume.name).cloned().unwrap_or_default(),
        name: volume.name,
        ..InventoryItem::default()
    };
    Found { item, files: volume.mountpoint, is_host_path: false }
}

/// Returns `None` for a volume in memory, or one that binds a part of the system.
fn of_external_volume(
    volumes: &Volumes,
    volume: Volume,
    containers: &BTreeMap<String, String>,
) -> Option<Found> {
    let option = |name: &str| volume.options.get(name).map_or("", String::as_str);
    let folder = if volume.has_plugin() {
        // The recorded mount point is in the directory of volumes, and has no files.
        let is_told =
            volume.mountpoint.is_absolute() && volume.mountpoint != volumes.mountpoint(&volume.name);
        (is_told && !volume.is_global).then(|| volume.mountpoint.clone())
    } else if option("type") == "tmpfs" {
        return None;
    } else if option("o").split(',').any(|flag| ["bind", "rbind"].contains(&flag.trim())) {
        Some(
            Some(PathBuf::from(option("device")))
                .filter(|path| paths::locate(path) != Some(Storage::System))?,
        )
    } else {
        None
    };

    let folder = folder.filter(|folder| paths::locate(folder) == Some(Storage::Disk));
    let mut item = of_volume(volumes, volume, containers).item;
    item.is_out_of_reach = folder.is_none();
    item.path = folder.iter().map(|folder| folder.to_string_lossy()).collect();
    Some(Found { item, files: folder.unwrap_or_default(), is_host_path: true })
}

/// A tool that mounts the directory of volumes keeps no data of its own there.
fn of_bind_mount(volumes: &Volumes, path: &Path, container: String) -> Option<Found> {
    let storage = paths::locate(path).filter(|storage| *storage != Storage::System)?;
    if volumes.root().starts_with(path) || path.starts_with(volumes.root()) {
        return None;
    }

    let name = clean_path(&path.to_string_lossy());
    let item = InventoryItem {
        path: name.clone(),
        name,
        container,
        is_out_of_reach: storage == Storage::Shared,
        ..InventoryItem::default()
    };
    Some(Found { item, files: path.to_owned(), is_host_path: true })
}

fn of_host_path(name: &str, path: &str) -> Option<Found> {
    let files = PathBuf::from(path);
    let item = InventoryItem { name: name.into(), ..InventoryItem::default() };
    (paths::locate(&files) == Some(Storage::Disk)).then_some(Found { item, files, is_host_path: true })
}

/// Adds what only the files can tell.
fn complete(volumes: &Volumes, found: Vec<Found>, survey: &Survey) -> Vec<InventoryItem> {
    let time_for_each = WALKING_TIME.div_f64(survey.find_last_writes.len().max(1) as f64);

    let mut items = Vec::new();
    for Found { mut item, files, is_host_path } in found {
        item.is_empty = !item.is_out_of_reach && paths::is_empty(&files);
        if item.is_empty && !survey.in_detail {
            continue;
        }

        if survey.find_last_writes.contains(&item.name) {
            let walk = last_write(&files, Instant::now() + time_for_each);
            item.last_write = walk.newest.map(Into::into);
            item.may_have_later_writes = !walk.is_complete;
        }
        if survey.in_detail {
            let reference = VolumeRef { name: item.name.clone(), host_path: is_host_path.then_some(files) };
            item.activation_epoch = activation_epoch(volumes, &reference);
        }
        items.push(item);
    }
    items
}

struct Walk {
    newest: Option<SystemTime>,
    is_complete: bool,
}

/// Copies keep modification times, so these tell when the data was written, and not when it has arrived.
fn last_write(top: &Path, deadline: Instant) -> Walk {
    let Ok(root) = top.metadata() else { return Walk { newest: None, is_complete: false } };
    let mut newest = root.modified().ok();

    let mut pending = vec![top.to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if deadline < Instant::now() {
                return Walk { newest, is_complete: false };
            }
            let Some(metadata) = entry.metadata().ok().filter(|it| it.dev() == root.dev()) else { continue };
            newest = newest.max(metadata.modified().ok());
            if metadata.is_dir() {
                pending.push(entry.path());
            }
        }
    }
    Walk { newest, is_complete: true }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_write_is_that_of_the_newest_file_at_any_depth() {
        let top = tempfile::tempdir().unwrap();
        let tomorrow = SystemTime::now() + Duration::from_hours(24);
        fs::create_dir(top.path().join("base")).unwrap();
        fs::File::create(top.path().join("base/table")).unwrap().set_modified(tomorrow).unwrap();

        let whole = last_write(top.path(), Instant::now() + WALKING_TIME);
        assert_eq!((whole.newest, whole.is_complete), (Some(tomorrow), true));

        let hurried = last_write(top.path(), Instant::now().checked_sub(WALKING_TIME).unwrap());
        assert!(!hurried.is_complete && hurried.newest < Some(tomorrow));
    }
}
