//! The volumes that the managers know. See `docs/internals/volumes.md`.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::{
    AFFINITY_LABEL, Annotations, ContainerSpec, CopyId, CopyPurpose, CopySettings, DataTarget, DiskId,
    Driver, Expiry, FILES_IMAGE_LABEL, HistoryPolicy, Meta, Node, NodeId, NodeState, OperationId, SideCopy,
    Slot, StackName, StandbyPolicy, Task, TaskStatus, VolumeName,
};

/// The engine label with the identity of a node's disk.
pub const DISK_LABEL: &str = "swarm.disk";
/// The engine label with the volume plugins whose scope is `local`, separated by commas.
pub const LOCAL_PLUGINS_LABEL: &str = "swarm.local-volume-plugins";
/// The path in a project that means its own directory.
pub const WHOLE_PROJECT: &str = ".";

/// The most characters of a path that the name of an unnamed volume repeats.
const MAX_FOLDER_CHARS: usize = 32;

/// By the Filesystem Hierarchy Standard, programs must cope with the loss of what they keep here.
const CACHE_ROOTS: [&str; 5] = ["/var/cache", "/tmp", "/var/tmp", "/run", "/var/run"];
const CACHE_FOLDERS: [&str; 3] = ["cache", ".cache", "tmp"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    pub id: VolumeName,
    pub meta: Meta,
    pub owner: Option<StackName>,
    pub kind: VolumeKind,
    /// The driver and options with which nodes create it.
    pub driver: Option<Driver>,
    /// The copy at which tasks run.
    pub current: Option<VolumeCopy>,
    /// Copies with data that were current once, each on another node.
    pub former: Vec<VolumeCopy>,
    /// The copy that each replica uses, unless they all follow the current one.
    pub slot_copies: Vec<SlotCopy>,
    /// The copies that could be the current one, the newest first. Tasks wait until a person has chosen.
    pub candidates: Vec<Candidate>,
    /// Grows whenever another copy becomes the current one.
    pub epoch: u64,
    pub side_copies: Vec<SideCopy>,
    pub copy_settings: CopySettings,
    /// The operation that keeps the volume's tasks stopped.
    pub hold: Option<OperationId>,
    /// All replicas that mount it by name follow it, even outside of its stack.
    pub is_pinned: bool,
    /// The user does without a backup or a standby of it.
    pub is_excluded: bool,
    /// The images that have last written a stack's data, the latest first, and one version of each tag.
    pub writer_images: Vec<String>,
    /// A stack's service has asked for this unnamed volume with a mount, so its image need not declare one.
    pub is_from_mount: bool,
    /// It covers the volume's whole group.
    pub standby: Option<Box<StandbyPolicy>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum VolumeKind {
    #[default]
    Named,
    /// A replica's volume that its image or a mount without a source asks for.
    Unnamed(SlotMount),
    /// The copy of a project's folder. `path` is as in the project.
    ProjectFolder { path: String },
    /// A path on a node. `project_path` is set if it is a project's folder that is used in place.
    HostPath { path: String, project_path: Option<String> },
    /// A host path that each replica has on its own node.
    SlotPath(SlotMount),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeCopy {
    pub node: NodeId,
    /// The name of the node when it got the copy, for messages after the node's removal.
    pub hostname: String,
    /// `None` until the node has reported one.
    pub disk: Option<DiskId>,
    /// The copy is known to exist, so no task may start without it.
    pub has_data: bool,
    /// The copy exists, but has nothing that would be missed: no task has written a file, or it is a cache.
    pub is_blank: bool,
}

/// The copy of a volume or host path that one replica uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotCopy {
    /// The name of the service, which outlives its id.
    pub service: String,
    pub slot: Slot,
    pub place: VolumeCopy,
}

/// A current or former copy, with what its node has told a restored swarm about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub place: VolumeCopy,
    /// By the node's clock. `None` if the node has not said.
    pub last_write: Option<SystemTime>,
    /// The node has not had the time to look at all files.
    pub may_have_later_writes: bool,
    /// The time at which a move, a promotion or a restore has made the data live there.
    pub activated_at: Option<SystemTime>,
    /// Tasks had left this copy before the snapshot, so they return to it only if a person says so.
    pub was_former: bool,
}

/// A path that one replica mounts: in the container for an unnamed volume, and on the node for a host path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotMount {
    /// The name of the service, which outlives its id.
    pub service: String,
    pub slot: Slot,
    pub path: String,
}

/// Data that a task keeps on its node, as the node reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeptData {
    /// The path in the container.
    UnnamedVolume(String),
    /// A writable path on a local disk.
    HostPath(String),
}

impl Volume {
    pub fn new(id: VolumeName, kind: VolumeKind) -> Self {
        Self {
            id,
            meta: Meta::default(),
            owner: None,
            kind,
            driver: None,
            current: None,
            former: Vec::new(),
            slot_copies: Vec::new(),
            candidates: Vec::new(),
            epoch: 0,
            side_copies: Vec::new(),
            copy_settings: CopySettings::default(),
            hold: None,
            is_pinned: false,
            is_excluded: false,
            writer_images: Vec::new(),
            is_from_mount: false,
            standby: None,
        }
    }

    pub fn host_path_name(stack: &str, path: &str) -> VolumeName {
        format!("{stack}:{}", clean_path(path)).into()
    }

    /// The node of the current copy.
    pub fn node(&self) -> Option<&NodeId> {
        self.current.as_ref().map(|copy| &copy.node)
    }

    /// Returns whether the current copy is known to exist.
    pub fn has_data(&self) -> bool {
        self.current.as_ref().is_some_and(|copy| copy.has_data)
    }

    /// Returns whether the current copy has something that would be missed.
    pub fn holds_data(&self) -> bool {
        self.current.as_ref().is_some_and(VolumeCopy::holds_data)
    }

    /// Returns whether a person has to choose the current copy.
    pub const fn is_undecided(&self) -> bool {
        !self.candidates.is_empty()
    }

    /// The copy that was current last, unless another one has taken its place.
    pub fn released_copy(&self) -> Option<&VolumeCopy> {
        self.former.last().filter(|_| self.current.is_none())
    }

    pub fn has_data_on(&self, node: &NodeId) -> bool {
        self.current.as_ref().is_some_and(|copy| copy.has_data && copy.node == *node)
    }

    pub fn copies(&self) -> impl Iterator<Item = &VolumeCopy> {
        self.current.iter().chain(&self.former)
    }

    /// Like [`copies`](Self::copies), with the slot copies. A node may occur more than once.
    pub fn live_places(&self) -> impl Iterator<Item = &VolumeCopy> {
        self.copies().chain(self.slot_copies.iter().map(|copy| &copy.place))
    }

    pub fn slot_copy(&self, service: &str, slot: Slot) -> Option<&SlotCopy> {
        self.slot_copies.iter().find(|copy| copy.slot == slot && copy.service == service)
    }

    pub fn side_copy(&self, id: &CopyId) -> Option<&SideCopy> {
        self.side_copies.iter().find(|copy| copy.id == *id)
    }

    /// Returns whether the volume asks for a standby, or is in the standby of its group.
    pub fn has_standby(&self) -> bool {
        let is_standby =
            |copy: &SideCopy| copy.purpose == CopyPurpose::Standby && copy.expiry == Expiry::Never;
        self.standby.is_some() || self.side_copies.iter().any(is_standby)
    }

    /// Returns whether the volume has a setting that 0.4 does not know.
    pub fn has_history_setting(&self) -> bool {
        self.standby.as_ref().is_some_and(|policy| policy.history != HistoryPolicy::default())
    }

    pub fn is_owned_by(&self, stack: &str) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner.as_str() == stack)
    }

    /// Makes the copy on `node` the current one. The one before is remembered if it holds data.
    pub fn place_on(&mut self, node: &Node) {
        if self.node() == Some(&node.id) {
            return;
        }
        self.release();

        let known = self.former.iter().position(|copy| copy.node == node.id);
        if let Some(index) = known {
            self.former.remove(index);
        }
        self.current = Some(VolumeCopy::on(node));
        self.epoch += 1;
    }

    /// Like [`place_on`](Self::place_on), for a copy that is known to exist.
    pub fn find_on(&mut self, node: &Node) {
        self.place_on(node);
        self.current = Some(VolumeCopy { has_data: true, ..VolumeCopy::on(node) });
    }

    /// Lets the next task choose any node.
    pub fn release(&mut self) {
        let Some(current) = self.current.take() else { return };
        self.slot_copies.retain(|copy| copy.place.node != current.node);
        self.former.extend(Some(current).filter(VolumeCopy::holds_data));
    }

    /// Lets the slots with these copies choose any node.
    pub fn release_slots(&mut self, is_released: impl Fn(&VolumeCopy) -> bool) {
        for SlotCopy { place, .. } in
            Vec::from_iter(self.slot_copies.extract_if(.., |it| is_released(&it.place)))
        {
            if place.holds_data() && self.copies().all(|copy| copy.node != place.node) {
                self.former.push(place);
            }
        }
    }

    /// Makes all replicas follow the copy that becomes the current one next.
    pub fn unite_slot_copies(&mut self) {
        self.is_pinned |= !self.slot_copies.is_empty();
        self.release_slots(|_| true);
    }
}

impl VolumeKind {
    pub const fn slot_mount(&self) -> Option<&SlotMount> {
        match self {
            Self::Unnamed(mount) | Self::SlotPath(mount) => Some(mount),
            Self::Named | Self::ProjectFolder { .. } | Self::HostPath { .. } => None,
        }
    }

    /// Returns whether this is a project, or one of its folders, that is used in place.
    pub const fn is_in_place(&self) -> bool {
        matches!(self, Self::HostPath { project_path: Some(_), .. })
    }

    /// Returns whether this is the directory of a project that is used in place.
    pub fn is_whole_project(&self) -> bool {
        matches!(self, Self::HostPath { project_path: Some(path), .. } if path == WHOLE_PROJECT)
    }

    /// `None` if the data are in a node's directory of volumes.
    pub fn host_path(&self) -> Option<&str> {
        match self {
            Self::HostPath { path, .. } | Self::SlotPath(SlotMount { path, .. }) => Some(path),
            Self::Named | Self::Unnamed(_) | Self::ProjectFolder { .. } => None,
        }
    }

    pub const fn name(&self) -> &'static str {
        match self {
            Self::Named => "named",
            Self::Unnamed(_) => "unnamed",
            Self::ProjectFolder { .. } => "project folder",
            Self::HostPath { .. } | Self::SlotPath(_) => "host path",
        }
    }
}

impl VolumeCopy {
    pub fn on(node: &Node) -> Self {
        Self {
            node: node.id.clone(),
            hostname: node.hostname().into(),
            disk: node.disk(),
            has_data: false,
            is_blank: false,
        }
    }

    pub const fn holds_data(&self) -> bool {
        self.has_data && !self.is_blank
    }
}

impl SlotMount {
    /// The name of the unnamed volume. It never changes between releases, or replicas would lose their data.
    pub fn volume_name(&self) -> VolumeName {
        let path = clean_path(&self.path);
        let folder = path.rsplit('/').next().unwrap_or_default();
        let folder =
            String::from_iter(folder.chars().filter(char::is_ascii_alphanumeric).take(MAX_FOLDER_CHARS));
        format!("{}.{}-{folder}-{:08x}", self.service, self.slot.0, crc32fast::hash(path.as_bytes())).into()
    }

    /// Reverses [`volume_name`](Self::volume_name). Returns `None` unless `name` is an unnamed volume at this path.
    pub fn of_volume(name: &str, path: &str) -> Option<Self> {
        let (service, rest) = name.split_once('.')?;
        let slot = Slot(rest.split_once('-')?.0.parse().ok()?);
        let mount = Self { service: service.into(), slot, path: clean_path(path) };
        (mount.volume_name().as_str() == name).then_some(mount)
    }

    /// The name under which the store has the host path.
    pub fn host_path_name(&self) -> VolumeName {
        format!("{}.{}:{}", self.service, self.slot.0, clean_path(&self.path)).into()
    }
}

impl KeptData {
    pub fn path(&self) -> &str {
        let (Self::UnnamedVolume(path) | Self::HostPath(path)) = self;
        path
    }
}

impl Annotations {
    /// Returns whether a service says that its unnamed volumes and host paths hold nothing that would be missed.
    pub fn is_disposable(&self) -> bool {
        self.labels.get(AFFINITY_LABEL).is_some_and(|affinity| affinity == "none")
    }
}

impl ContainerSpec {
    /// The digests of the images that carry files of a project.
    pub fn files_images(&self) -> impl Iterator<Item = &str> {
        self.mounts.iter().filter_map(|mount| Some(mount.volume_label(FILES_IMAGE_LABEL)?.split_once('@')?.1))
    }

    /// Returns whether files of a project fill the volume at this path.
    pub fn has_project_files_at(&self, path: &str) -> bool {
        let is_there = |target: &str| Path::new(target) == Path::new(path);
        let mut targets = self.data_references.iter().map(|reference| reference.target());
        targets.any(|target| matches!(target, DataTarget::Archive(target) if is_there(target)))
            || self
                .mounts
                .iter()
                .any(|it| is_there(&it.target) && it.volume_label(FILES_IMAGE_LABEL).is_some())
    }
}

impl Task {
    /// The digests of all images that the task's node reads from the swarm.
    pub fn swarm_images(&self) -> impl Iterator<Item = &str> {
        self.swarm_image.iter().map(|digest| digest.as_str()).chain(self.spec.container.files_images())
    }

    /// Returns whether the next task of its slot would write to the same unnamed volume. The copies of a project's files do not
    /// count, since nearly all of them are only read.
    pub fn has_unnamed_volume(&self) -> bool {
        let mut kept = self.status.container.iter().flat_map(|container| &container.kept_data);
        kept.any(|data| matches!(data, KeptData::UnnamedVolume(path) if !self.spec.container.has_project_files_at(path)))
    }

    /// Returns whether the task has a mount that holds nothing yet, but would hold data after a write.
    pub fn has_blank_mount(&self) -> bool {
        let mut blank = self.status.container.iter().flat_map(|container| container.mounts.blank());
        blank.any(|target| !is_cache(target))
    }

    /// Returns whether the task may write to storage that other nodes can reach.
    pub fn writes_to_shared_storage(&self) -> bool {
        let mut writable = self.spec.container.mounts.iter().filter(|mount| !mount.read_only);
        writable.any(|mount| mount.may_be_shared() || self.status.is_shared_at(&mount.target))
    }
}

impl TaskStatus {
    /// Returns whether the status says anything about the task's data.
    pub fn keeps_data(&self) -> bool {
        self.container
            .as_ref()
            .is_some_and(|container| !container.kept_data.is_empty() || !container.mounts.is_empty())
    }

    /// Returns whether the node has seen that nobody has written to the mount at this path.
    pub fn is_blank_at(&self, target: &str) -> bool {
        let mut blank = self.container.iter().flat_map(|container| container.mounts.blank());
        blank.any(|path| Path::new(path) == Path::new(target))
    }

    /// Returns whether the node has seen that the mount at this path is on shared storage.
    pub fn is_shared_at(&self, target: &str) -> bool {
        let mut shared = self.container.iter().flat_map(|container| container.mounts.shared());
        shared.any(|path| Path::new(path) == Path::new(target))
    }
}

impl Node {
    pub fn has_left(&self) -> bool {
        self.status.state == NodeState::Down && self.status.registration == super::Registration::Left
    }

    /// The identity of the disk with the node's volumes.
    pub fn disk(&self) -> Option<DiskId> {
        Some(self.description.as_ref()?.engine.labels.get(DISK_LABEL)?.as_str().into())
    }

    /// Returns whether the node has this volume plugin, and the plugin says that its volumes are the node's own.
    pub fn has_local_plugin(&self, name: &str) -> bool {
        let plugins = self.description.as_ref().and_then(|it| it.engine.labels.get(LOCAL_PLUGINS_LABEL));
        plugins.is_some_and(|plugins| plugins.split(',').any(|plugin| plugin == name))
    }
}

/// Returns whether programs keep only what they can do without at this path of a container.
pub fn is_cache(target: impl AsRef<Path>) -> bool {
    let target = target.as_ref();
    CACHE_ROOTS.iter().any(|root| target.starts_with(root))
        || CACHE_FOLDERS.iter().any(|name| target.ends_with(name))
}

/// Gives all spellings of an absolute path one form, without repeated or final slashes.
pub fn clean_path(path: &str) -> String {
    PathBuf::from_iter(Path::new(path).components()).to_string_lossy().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_path_name_one_volume_in_every_release() {
        for path in ["/var/lib/postgresql/data", "/var/lib//postgresql/./data/"] {
            let mount = SlotMount { service: "shop_db".into(), slot: Slot(1), path: path.into() };
            assert_eq!(mount.volume_name().as_str(), "shop_db.1-data-b9979e13");
            assert!(SlotMount::of_volume("shop_db.1-data-b9979e13", path).is_some());
        }
    }
}
