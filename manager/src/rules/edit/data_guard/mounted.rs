//! Finds the data that a service has at each path of its containers.

use std::fmt;

use proto::model::{
    KeptData, Mount, MountType, ServiceSpec, Slot, SlotMount, Task, TaskState, Volume, VolumeKind,
    VolumeName, clean_path, is_cache,
};
use raft_store::Tables;

use super::Findings;
use crate::rules::volumes::project_files::mount_at;
use crate::rules::volumes::{affinity, slot_names};

const SLOT: &str = ".Task.Slot";
/// The most replicas whose named volumes are looked at.
const MAX_SLOTS: u64 = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Volume(String),
    Path(String),
}

/// The data of one replica at one path.
#[derive(Clone, Debug)]
pub(super) struct Data {
    pub service: String,
    pub slot: Slot,
    pub target: String,
    /// `None` if the image asks for the volume, or if the service's spec is no longer known.
    pub mount: Option<Mount>,
    pub place: Place,
    /// As the user writes it. One name with a placeholder stands for the volumes of all replicas.
    pub name: String,
}

impl Data {
    /// Returns `None` unless the volume is unnamed.
    pub fn of_unnamed(view: &Tables, volume: &Volume) -> Option<Self> {
        let VolumeKind::Unnamed(own) = &volume.kind else { return None };
        let second = SlotMount { slot: Slot(2), ..own.clone() }.volume_name();
        let name = if own.slot != Slot(0) && view.volumes().get(&second).is_some() {
            second.as_str().replacen(".2-", ".{{.Task.Slot}}-", 1)
        } else {
            volume.id.to_string()
        };

        Some(Self {
            service: own.service.clone(),
            slot: own.slot,
            target: own.path.clone(),
            mount: None,
            place: Place::Volume(volume.id.to_string()),
            name,
        })
    }

    pub fn is_unnamed(&self) -> bool {
        self.mount.as_ref().is_none_or(|mount| mount.source.is_empty())
    }

    pub fn is_read_only(&self) -> bool {
        self.mount.as_ref().is_some_and(|mount| mount.read_only)
    }

    /// A volume on a file server needs a new name for new options, but keeps its files.
    pub fn has_device_of(&self, other: &Mount) -> bool {
        let device = |mount: &Mount| mount.volume_driver()?.options.get("device").cloned();
        self.mount.as_ref().and_then(device).is_some_and(|own| Some(own) == device(other))
    }
}

/// The data that would be missed. Caches, and what the user has marked as disposable, are left out.
pub(super) fn of(view: &Tables, findings: &Findings, spec: &ServiceSpec) -> Vec<Data> {
    let mut all = unnamed(view, spec);
    all.extend(named(spec));

    all.retain(|data| !is_disposable(spec, data) && exists(view, findings, spec, data));
    all
}

fn unnamed(view: &Tables, spec: &ServiceSpec) -> Vec<Data> {
    let container = &spec.task.container;
    // A service that is scaled to nothing gets its first replica back.
    let is_first = |slot| slot == Slot(1) && !spec.mode.is_global();

    let volumes = view.volumes().by_service(&spec.annotations.name);
    volumes
        .filter_map(|volume| Data::of_unnamed(view, volume))
        .filter(|data| is_first(data.slot) || affinity::has_slot(spec, data.slot))
        .map(|data| Data { mount: mount_at(container, &data.target).cloned(), ..data })
        .filter(|data| data.is_unnamed() && !container.has_project_files_at(&data.target))
        .filter(|data| place_at(spec, data.slot, &data.target).as_ref() == Some(&data.place))
        .collect()
}

fn named(spec: &ServiceSpec) -> Vec<Data> {
    let service = &spec.annotations.name;
    let mut all = Vec::new();

    for mount in spec.task.container.mounts.iter().filter(|mount| !mount.source.is_empty()) {
        let slots = match spec.mode.replicas() {
            _ if spec.mode.is_global() => 0..=0,
            Some(count) if affinity::has_placeholder(&mount.source, SLOT) => 1..=count.clamp(1, MAX_SLOTS),
            _ => 1..=1,
        };
        for slot in slots.map(Slot) {
            let Some(place) = place_of(spec, slot, mount) else { continue };
            let name = match &place {
                Place::Volume(_) => slot_names::fill(&mount.source, ".Service.Name", service),
                Place::Path(path) => path.clone(),
            };
            let target = clean_path(&mount.target);
            all.push(Data {
                service: service.clone(),
                slot,
                target,
                mount: Some(mount.clone()),
                place,
                name,
            });
        }
    }
    all
}

/// Without a mount, this is the volume that the image may ask for. `None`: nothing there outlives a task.
pub(super) fn place_at(spec: &ServiceSpec, slot: Slot, target: &str) -> Option<Place> {
    match mount_at(&spec.task.container, target) {
        Some(mount) => place_of(spec, slot, mount),
        None => Some(of_slot(spec, slot, target)),
    }
}

fn place_of(spec: &ServiceSpec, slot: Slot, mount: &Mount) -> Option<Place> {
    let is_of_task = [".Task.ID", ".Task.Name"].iter().any(|it| affinity::has_placeholder(&mount.source, it));
    if mount.kind == MountType::Tmpfs || mount.is_volume_in_memory() || is_of_task {
        return None;
    }
    let expand = |text: &str| {
        let text = slot_names::fill(text, ".Service.Name", &spec.annotations.name);
        slot_names::fill(&text, SLOT, &slot.0.to_string())
    };

    match mount.host_path() {
        Some(path) => Some(Place::Path(clean_path(&expand(path)))),
        None if mount.source.is_empty() => (!mount.read_only).then(|| of_slot(spec, slot, &mount.target)),
        None => Some(Place::Volume(expand(&mount.source))),
    }
}

fn of_slot(spec: &ServiceSpec, slot: Slot, target: &str) -> Place {
    let mount = SlotMount { service: spec.annotations.name.clone(), slot, path: target.into() };
    Place::Volume(mount.volume_name().to_string())
}

pub(super) fn mounts_of<'a>(
    spec: &'a ServiceSpec,
    slot: Slot,
    place: &'a Place,
) -> impl Iterator<Item = &'a Mount> {
    let mounts = spec.task.container.mounts.iter();
    mounts.filter(move |mount| place_of(spec, slot, mount).as_ref() == Some(place))
}

pub(super) fn writes(spec: &ServiceSpec, data: &Data) -> bool {
    mounts_of(spec, data.slot, &data.place).any(|mount| !mount.read_only)
}

/// The store's objects for a place of this service.
pub(super) fn records<'a>(
    view: &'a Tables,
    spec: &ServiceSpec,
    place: &Place,
) -> impl Iterator<Item = &'a Volume> + use<'a> {
    let found = match place {
        Place::Volume(name) => Vec::from_iter(view.volumes().get(&name.as_str().into())),
        Place::Path(path) => {
            let stack = spec.annotations.stack();
            let of_stack = stack.into_iter().flat_map(|stack| view.volumes().host_paths_of(stack));
            let of_slots = view.volumes().by_service(&spec.annotations.name);
            let all = of_stack.chain(of_slots).chain(view.volumes().get(&path.as_str().into()));

            // Each writable folder of a project that is used in place has an object of its own.
            all.filter(|volume| !volume.kind.is_whole_project())
                .filter(|volume| volume.kind.host_path().is_some_and(|own| affinity::overlap(own, path)))
                .collect()
        }
    };
    found.into_iter().map(|volume| &**volume)
}

pub(super) fn holds_data(findings: &Findings, volume: &Volume) -> bool {
    (volume.holds_data() && !findings.vacant.contains(&volume.id))
        || volume.is_undecided()
        || volume.slot_copies.iter().any(|copy| copy.place.holds_data())
}

fn is_disposable(spec: &ServiceSpec, data: &Data) -> bool {
    let is_path = matches!(data.place, Place::Path(_));
    let is_labelled = match &data.mount {
        Some(mount) if mount.affinity_label().is_some() => mount.is_disposable(),
        _ => spec.annotations.is_disposable() && (is_path || data.is_unnamed()),
    };
    is_labelled || is_cache(&data.target) || (is_path && data.is_read_only())
}

fn exists(view: &Tables, findings: &Findings, spec: &ServiceSpec, data: &Data) -> bool {
    let is_remote = data.mount.as_ref().is_some_and(Mount::may_be_shared);
    let is_placed = records(view, spec, &data.place).any(|volume| volume.current.is_some());

    // The store has no copy of what is on a file server, or of what each node has for itself.
    let is_of_node = data.slot == Slot(0) || data.place.name().contains("{{");
    if is_of_node || (is_remote && !is_placed) {
        let service = view.services().by_name(&data.service);
        let mut tasks = service.into_iter().flat_map(|service| view.tasks().by_service(&service.id));
        return !findings.vacant.contains(&VolumeName::from(data.place.name()))
            && tasks.any(|task| has_written(task, data));
    }
    records(view, spec, &data.place).any(|volume| holds_data(findings, volume))
}

fn has_written(task: &Task, data: &Data) -> bool {
    let Some(container) = &task.status.container else { return false };
    let is_kept = match &data.place {
        Place::Path(path) if !path.contains("{{") => {
            container.kept_data.contains(&KeptData::HostPath(path.clone()))
        }
        _ => mount_at(&task.spec.container, &data.target) == data.mount.as_ref(),
    };
    is_kept && task.status.state >= TaskState::Running && !task.status.is_blank_at(&data.target)
}

impl Place {
    pub fn name(&self) -> &str {
        let (Self::Volume(name) | Self::Path(name)) = self;
        name
    }

    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Volume(_) => "volume",
            Self::Path(_) => "path",
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.name())
    }
}
