//! The one list of all that holds data on the nodes, whoever owns it. Each command that says "all" starts from it.
//!
//! Pure: the store and the nodes' answers go in. The store stands in for a node that does not answer. A command
//! handles the entries that it can, and names the others with the reason that they carry.
//!
//! Invariant: all live data that the store knows or a node lists has one entry, and so has each side copy that is kept.

pub(crate) mod candidates;
pub(crate) mod discovery;
pub(crate) mod orphans;
pub mod survey;
pub(crate) mod surveyor;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use proto::capabilities::Capability;
use proto::model::{CopyPurpose, NodeId, Task, TaskState, Volume, VolumeKind, VolumeName};
use proto::printable::abridged;
use proto::volume::{self as wire, InventoryItem};
use raft_store::{Tables, Transaction};

use self::survey::{Questions, Survey};
use super::state::group;
use crate::rules::volumes::{affinity, disks, edit, listing};

/// The most entries that a command names.
pub const MAX_NAMED: usize = 100;
/// Mounts of these hold no data.
const SYSTEM_PATHS: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/var/run"];
/// The length of the names that nodes generate.
const GENERATED_NAME_DIGITS: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub node: NodeId,
    /// The name of a volume, or a host path that the store lacks.
    pub name: VolumeName,
    pub custody: Custody,
}

/// The owner of an entry's data. Each `service` is the name of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Custody {
    /// Tasks use this copy, or will. Operations can copy it if it is in a group.
    Current,
    /// No task says where the volume of this service is, and no other node has data. [`adopt`] makes it current.
    Idle {
        service: String,
    },
    /// Like `Idle`, but other nodes have data under that name too.
    Ambiguous {
        service: String,
    },
    /// Tasks use the volume of this name on another node.
    Former,
    SideCopy(CopyPurpose),
    /// The tasks of this service use whichever volume their node has.
    PerNode {
        service: String,
    },
    /// An unnamed cache or disposable volume outside of stacks, which the node deletes with its task.
    Task {
        service: String,
    },
    /// A writable bind mount that no stack has placed.
    HostPath {
        service: String,
    },
    Container {
        name: String,
    },
    Unused,
    /// A node of 0.4 has generated its name, and does not say whether it ends with a task.
    Unknown,
}

/// Asks all nodes.
pub fn questions() -> Questions {
    Questions { takes_inventory: true, ..Questions::default() }
}

/// Like [`questions`], with the data outside of the nodes' directories of volumes. The nodes also look at the `paths`.
pub fn questions_for_backup(view: &Tables, paths: impl Iterator<Item = (NodeId, VolumeName)>) -> Questions {
    let mut questions = Questions { with_external_data: true, ..questions() };
    for (node, path) in host_paths(view).into_iter().map(|entry| (entry.node, entry.name)).chain(paths) {
        questions.by_node.entry(node).or_default().host_paths.insert(path.to_string(), path.to_string());
    }
    questions
}

/// Asks one node, which cannot tell [`Custody::Idle`] from [`Custody::Ambiguous`].
pub fn questions_to(node: &NodeId) -> Questions {
    let request = wire::Survey { take_inventory: true, ..wire::Survey::default() };
    Questions { by_node: [(node.clone(), request)].into(), ..Questions::default() }
}

/// Sorted by node and name.
pub fn all(view: &Tables, survey: &Survey) -> Vec<Entry> {
    let clerk = Clerk::new(view, survey);
    let mut entries = Vec::from_iter(view.volumes().iter().flat_map(|volume| recorded(view, volume)));
    // Such a record only stands in for its node's own list.
    entries.retain(|entry| {
        !(entry.name.is_per_node()
            && entry.custody == Custody::Current
            && survey.reports.contains_key(&entry.node))
    });

    let live = entries.iter().filter(|entry| !matches!(entry.custody, Custody::SideCopy(_)));
    let mut known = BTreeSet::from_iter(live.map(|entry| (entry.node.clone(), entry.name.clone())));
    let listed = survey.inventory().filter_map(|(node, item)| clerk.listed(node, item));
    let others = clerk.loose().chain(host_paths(view)).chain(listed);
    entries.extend(others.filter(|entry| known.insert((entry.node.clone(), entry.name.clone()))));

    entries.sort_by(|a, b| (&a.node, &a.name).cmp(&(&b.node, &b.name)));
    entries
}

pub fn on_node(view: &Tables, survey: &Survey, node: &NodeId) -> Vec<Entry> {
    all(view, survey).into_iter().filter(|entry| entry.node == *node).collect()
}

/// Pins the idle volumes among the entries, so that operations can copy them and their services follow them.
pub fn adopt(tx: &mut Transaction, entries: &[Entry]) {
    for entry in entries.iter().filter(|entry| matches!(entry.custody, Custody::Idle { .. })) {
        let Some(node) = tx.node(&entry.node).filter(|node| node.can(Capability::VolumeCopies)).cloned()
        else {
            continue;
        };
        let stored = tx.volumes().get(&entry.name).map(|stored| Volume::clone(stored));
        let mut volume = stored.unwrap_or_else(|| Volume::new(entry.name.clone(), VolumeKind::Named));

        volume.find_on(&node);
        volume.is_pinned = true;
        edit::save(tx, volume);
    }
}

/// Shortens a list with a line for each entry.
pub fn abridge(mut lines: Vec<String>) -> Vec<String> {
    // A volume may have several copies of one kind on a node.
    lines.dedup();
    if lines.len() > MAX_NAMED {
        let more = lines.split_off(MAX_NAMED).len();
        lines.push(format!("{more} more, which \"swarmctl volume ls --all-nodes\" shows"));
    }
    lines
}

impl Entry {
    /// Such as "volume db".
    pub fn subject(&self, view: &Tables) -> String {
        let stored = view.volumes().get(&self.name);
        let volume =
            stored.map_or_else(|| format!("volume {}", self.name), |volume| listing::subject(volume));
        match &self.custody {
            Custody::SideCopy(CopyPurpose::Standby) => format!("a standby of {volume}"),
            Custody::SideCopy(CopyPurpose::Checkpoint) => format!("a checkpoint of {volume}"),
            Custody::SideCopy(purpose) => format!("a {purpose} copy of {volume}"),
            Custody::Task { service } => format!("the unnamed {volume} of service {service}"),
            Custody::HostPath { .. } => format!("path {}", self.name),
            _ => volume,
        }
    }

    /// Says why no operation copies the data, given that no group has it.
    pub fn obstacle(&self, view: &Tables) -> String {
        let name = &self.name;
        match &self.custody {
            Custody::Current => match view.volumes().get(name) {
                Some(volume) if volume.kind.is_in_place() => "its project is deployed --in-place".into(),
                Some(volume) if !group::is_folder(volume) => "it is a device, or belongs to a plugin".into(),
                _ => "no service mounts it".into(),
            },
            Custody::Idle { .. } => "its node cannot copy volumes: upgrade it".into(),
            Custody::Ambiguous { service } => format!(
                "service {service} has no task, and several nodes have data under that name: choose one with \
                 \"swarmctl volume place {name} NODE\""
            ),
            Custody::Former => "tasks do not use this copy".into(),
            Custody::SideCopy(CopyPurpose::Standby) => "the managers replace standbys themselves".into(),
            Custody::SideCopy(_) => "such a copy stays on its node".into(),
            Custody::PerNode { service } => format!("service {service} uses whichever one its node has"),
            Custody::Task { service } => {
                format!("it ends with its task: give service {service} a named volume")
            }
            Custody::HostPath { service } => format!("it is a bind mount of service {service}"),
            Custody::Container { name } => format!("it belongs to the standalone container {name}"),
            Custody::Unused => "no service or container uses it".into(),
            Custody::Unknown => "it may end with a task, and its node is too old to say".into(),
        }
    }

    /// Returns whether the node may delete the data once its tasks have left.
    pub const fn ends_with_task(&self) -> bool {
        matches!(self.custody, Custody::Task { .. } | Custody::Unknown)
    }
}

/// Shadows and incoming copies only repeat other data.
fn recorded(view: &Tables, volume: &Volume) -> Vec<Entry> {
    if affinity::is_in_memory(volume) {
        return Vec::new();
    }
    let entry = |place, custody| Entry {
        node: disks::holder_id(view, place).clone(),
        name: volume.id.clone(),
        custody,
    };

    let current = volume.current.iter().filter(|copy| copy.has_data || volume.kind.is_in_place());
    let mut entries = Vec::from_iter(current.map(|copy| entry(copy, Custody::Current)));
    // The old files of a host path belong to their machine again.
    if volume.kind.host_path().is_none() {
        entries.extend(volume.former.iter().map(|copy| entry(copy, Custody::Former)));
    }

    for copy in volume.side_copies.iter().filter(|copy| !copy.is_discarded()) {
        if copy.purpose.is_kept() || copy.purpose == CopyPurpose::Standby {
            entries.push(entry(&copy.place, Custody::SideCopy(copy.purpose)));
        }
    }
    entries
}

/// The writable bind mounts of live tasks, unless the store has their paths.
fn host_paths(view: &Tables) -> Vec<Entry> {
    let mut entries = Vec::new();
    for task in view.tasks().iter().filter(|task| !task.spec.container.mounts.is_empty() && is_live(task)) {
        let Some(node) = &task.node else { continue };
        let claimed = Vec::from_iter(affinity::of(view, task).into_iter().map(|claim| claim.name));
        let is_claimed = |path: &str| {
            let mut paths = claimed.iter().filter_map(|name| view.volumes().get(name)?.kind.host_path());
            paths.any(|claimed| affinity::overlap(claimed, path))
        };
        let is_of_system = |path: &str| SYSTEM_PATHS.iter().any(|root| Path::new(path).starts_with(root));

        let writable = task.spec.container.mounts.iter().filter(|mount| !mount.read_only);
        for path in writable.filter_map(|mount| mount.host_path()) {
            if !is_claimed(path) && !is_of_system(path) {
                let custody = Custody::HostPath { service: task.service_annotations.name.clone() };
                entries.push(Entry { node: node.clone(), name: path.into(), custody });
            }
        }
    }
    entries
}

fn is_live(task: &Task) -> bool {
    task.is_placed() && task.desired <= TaskState::Running && !task.service.is_sandboxed()
}

/// Classifies the data that has no record.
struct Clerk<'a> {
    view: &'a Tables,
    /// The nodes on which tasks have last had each loose volume.
    loose: BTreeMap<VolumeName, BTreeSet<&'a NodeId>>,
    users: BTreeMap<VolumeName, BTreeSet<&'a str>>,
    /// The number of nodes that list data under each name.
    namesakes: BTreeMap<&'a str, usize>,
}

impl<'a> Clerk<'a> {
    fn new(view: &'a Tables, survey: &'a Survey) -> Self {
        let mut namesakes = BTreeMap::new();
        for (_, item) in survey.inventory() {
            *namesakes.entry(item.name.as_str()).or_default() += 1;
        }
        Self { view, loose: group::loose_volumes(view), users: listing::users(view), namesakes }
    }

    fn service_of(&self, name: &VolumeName) -> Option<String> {
        self.users.get(name)?.first().map(|service| (*service).to_owned())
    }

    fn is_placed(&self, name: &VolumeName) -> bool {
        self.view.volumes().get(name).is_some_and(|volume| volume.current.is_some())
    }

    /// Returns whether a task is on its way to the volume, possibly on another node.
    fn is_starting(&self, name: &VolumeName) -> bool {
        let users = self.users.get(name).into_iter().flatten();
        let services = users.filter_map(|service| self.view.services().by_name(service));
        services.flat_map(|service| self.view.tasks().by_service(&service.id)).any(|task| is_live(task))
    }

    /// The volumes that only tasks tell of.
    fn loose(&self) -> impl Iterator<Item = Entry> {
        self.loose.iter().flat_map(move |(name, nodes)| {
            let custody = match nodes.len() {
                1 if !self.is_placed(name) => Custody::Current,
                _ => Custody::PerNode { service: self.service_of(name).unwrap_or_default() },
            };
            nodes.iter().map(move |node| Entry {
                node: (*node).clone(),
                name: name.clone(),
                custody: custody.clone(),
            })
        })
    }

    fn listed(&self, node: &NodeId, item: &InventoryItem) -> Option<Entry> {
        let name = VolumeName::from(item.name.as_str());
        let custody = if item.ends_with_task {
            // The volume of a task that has ended goes with the history of tasks.
            let task = self.view.task(&item.task_id.as_str().into()).filter(|task| is_live(task))?;
            Custody::Task { service: task.service_annotations.name.clone() }
        } else {
            self.custody(node, &name, item)?
        };
        Some(Entry { node: node.clone(), name, custody })
    }

    /// Returns `None` for data that its node is about to set aside, which is in the entry of its side copy.
    fn custody(&self, node: &NodeId, name: &VolumeName, item: &InventoryItem) -> Option<Custody> {
        let stored = self.view.volumes().get(name);
        if stored.is_some_and(|volume| disks::may_be_live_on(volume, node)) {
            return None;
        }

        let task = self.view.task(&item.task_id.as_str().into());
        let service = self.service_of(name).or_else(|| Some(task?.service_annotations.name.clone()));
        let loose = self.loose.get(name);
        let is_idle =
            !self.is_placed(name) && loose.is_some_and(BTreeSet::is_empty) && !self.is_starting(name);

        Some(match service {
            Some(service) if is_idle && self.namesakes[name.as_str()] == 1 => Custody::Idle { service },
            Some(service) if is_idle => Custody::Ambiguous { service },
            _ if !item.container.is_empty() => Custody::Container { name: abridged(&item.container).into() },
            _ if stored.is_some_and(|volume| volume.node() == Some(node)) => Custody::Current,
            _ if task.is_none() && (self.is_placed(name) || loose.is_some()) => Custody::Former,
            Some(service) => Custody::PerNode { service },
            None if self.may_end_with_task(node, name) => Custody::Unknown,
            None => Custody::Unused,
        })
    }

    fn may_end_with_task(&self, node: &NodeId, name: &VolumeName) -> bool {
        name.as_str().len() == GENERATED_NAME_DIGITS
            && self.view.node(node).is_some_and(|node| !node.can(Capability::DataInventory))
    }
}
