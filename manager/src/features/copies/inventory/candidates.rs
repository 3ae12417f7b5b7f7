//! Decides which copies of a volume could be the current one, after the store was restored from a snapshot.
//!
//! Pure: the snapshot's record and the nodes' inventories go in. Since the snapshot, the volume may have moved,
//! failed over or been placed elsewhere. Times never decide between two copies: they are only shown to a person.
//!
//! | The snapshot knows the data on a node as | It is a candidate |
//! |---|---|
//! | current | unless the node says that it is gone |
//! | former | if it was activated or written after the current copy, or if that is gone |
//! | about to be set aside | if it was activated again |
//! | nothing | always, unless other nodes may have their own: then only if an operation has brought it there |

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use proto::model::{Candidate, MountType, Node, NodeId, ServiceSpec, Volume, VolumeCopy, VolumeName};
use proto::volume::InventoryItem;
use raft_store::Tables;

use super::orphans;
use super::survey::Survey;
use crate::rules::volumes::{affinity, disks};

/// The last second of the year 9999. Later times cannot be printed.
const MAX_TIME: Duration = Duration::from_secs(253_402_300_799);

/// The data under each name, on the nodes that have answered.
pub struct Sightings<'a> {
    survey: &'a Survey,
    by_name: BTreeMap<&'a str, BTreeMap<&'a NodeId, &'a InventoryItem>>,
}

/// The meaning of data that another node has under a volume's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Namesakes {
    /// Tasks follow the volume, so such data is a copy of it.
    Copies,
    /// Each replica returns to its own copy, until an operation pins the volume.
    Loose,
    /// Each node has its own.
    Unrelated,
}

impl<'a> Sightings<'a> {
    pub fn of(survey: &'a Survey) -> Self {
        let mut by_name = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (node, item) in survey.inventory() {
            by_name.entry(item.name.as_str()).or_default().insert(node, item);
        }
        Self { survey, by_name }
    }

    /// The volumes about which a node that owes its inventory may know more than the store.
    pub fn doubtful(&self, view: &Tables) -> BTreeSet<VolumeName> {
        let is_due = |id: &NodeId| {
            self.survey.reports.contains_key(id) && view.node(id).is_some_and(|node| node.owes_inventory)
        };

        let mut names = BTreeSet::new();
        for (name, items) in &self.by_name {
            let name = VolumeName::from(*name);
            let current = view.volumes().get(&name).and_then(|volume| volume.current.as_ref());
            let is_news = |(node, item): (&&NodeId, &&InventoryItem)| match current {
                _ if !is_due(node) => false,
                Some(copy) => !disks::is_on(view, copy, node),
                None => item.activation_epoch > 0 || items.len() > 1,
            };
            if items.iter().any(is_news) {
                names.insert(name);
            }
        }

        // The node may also lack what it had.
        let open = view.volumes().iter().filter(|volume| volume.is_undecided() || !volume.former.is_empty());
        let concerned =
            open.filter(|volume| volume.copies().any(|copy| is_due(disks::holder_id(view, copy))));
        names.extend(concerned.map(|volume| volume.id.clone()));
        names
    }

    /// The candidates for `volume`, as the store had it before this survey. The newest comes first.
    pub fn candidates(&self, view: &Tables, volume: &Volume, namesakes: Namesakes) -> Vec<Candidate> {
        let none = BTreeMap::new();
        let items = self.by_name.get(volume.id.as_str()).unwrap_or(&none);
        let was_moved = items.values().any(|item| item.activation_epoch > 0);
        // All replicas were on one node, so they can have reached another one only by leaving their data.
        let held_replicas = volume.current.is_some() && !volume.slot_copies.is_empty();
        let judge = Judge {
            view,
            volume,
            current: self.current(view, volume, items),
            counts_unknown: match namesakes {
                Namesakes::Copies => true,
                Namesakes::Loose => was_moved || held_replicas,
                Namesakes::Unrelated => false,
            },
        };

        let seen = items.iter().filter_map(|(node, item)| judge.candidate(view.node(node)?, item));
        let mut candidates = Vec::from_iter(seen);
        let unseen = recorded_candidates(volume).into_iter();
        candidates.extend(unseen.filter(|it| self.may_hide(view, volume, &it.place, items)));
        candidates.sort_by_key(|candidate| Reverse(candidate.last_write));
        candidates
    }

    fn current(&self, view: &Tables, volume: &Volume, items: &Items<'a>) -> Current<'a> {
        let Some(copy) = &volume.current else { return Current::Unknown };
        match items.get(disks::holder_id(view, copy)) {
            Some(item) => Current::Seen(item),
            None if !copy.has_data || self.may_hide(view, volume, copy, items) => Current::Unknown,
            None => Current::Gone,
        }
    }

    /// Returns whether a copy may exist although no inventory has it. Nodes of 0.4 list no host paths.
    fn may_hide(&self, view: &Tables, volume: &Volume, copy: &VolumeCopy, items: &Items<'_>) -> bool {
        let node = disks::holder_id(view, copy);
        let can_tell = self.survey.reports.contains_key(node) && volume.kind.host_path().is_none();
        !can_tell && !items.contains_key(node)
    }
}

type Items<'a> = BTreeMap<&'a NodeId, &'a InventoryItem>;

/// The state of the recorded current copy, according to its node.
#[derive(Clone, Copy)]
enum Current<'a> {
    Seen(&'a InventoryItem),
    Gone,
    Unknown,
}

struct Judge<'a> {
    view: &'a Tables,
    volume: &'a Volume,
    current: Current<'a>,
    /// Data that the snapshot does not know is a copy of the volume, even if no operation has brought it.
    counts_unknown: bool,
}

impl Judge<'_> {
    fn candidate(&self, node: &Node, item: &InventoryItem) -> Option<Candidate> {
        let volume = self.volume;
        let is_here = |copy: &VolumeCopy| disks::is_on(self.view, copy, &node.id);
        let earlier = volume.candidates.iter().find(|candidate| is_here(&candidate.place));
        let is_former = volume.former.iter().any(is_here);

        let counts = if earlier.is_some() {
            true
        } else if volume.current.as_ref().is_some_and(is_here) {
            volume.has_data() || !item.is_empty
        } else if is_former {
            self.has_returned_to(item)
        } else if self.is_replaced(node, item) {
            false
        } else if self.counts_unknown {
            !item.is_empty || item.activation_epoch > 0
        } else {
            self.is_activated_later(item)
        };

        counts.then(|| Candidate {
            place: VolumeCopy { has_data: true, ..VolumeCopy::on(node) },
            last_write: last_write(item),
            may_have_later_writes: item.may_have_later_writes,
            activated_at: activated_at(item),
            was_former: earlier.map_or(is_former, |candidate| candidate.was_former),
        })
    }

    /// Other programs may write to a host path, or to a volume that each node has.
    fn has_returned_to(&self, former: &InventoryItem) -> bool {
        match self.current {
            Current::Seen(current) => {
                let writes = last_write(former).zip(last_write(current));
                let is_written_later = writes.is_some_and(|(former, current)| former > current);
                self.is_activated_later(former) || (self.counts_unknown && is_written_later)
            }
            Current::Gone => self.counts_unknown,
            Current::Unknown => false,
        }
    }

    fn is_activated_later(&self, item: &InventoryItem) -> bool {
        match self.current {
            Current::Seen(current) => item.activation_epoch > current.activation_epoch,
            Current::Gone | Current::Unknown => item.activation_epoch > 0,
        }
    }

    /// Returns whether a switch or a choice has replaced this very data, which only waits to be set aside.
    fn is_replaced(&self, node: &Node, item: &InventoryItem) -> bool {
        self.volume.side_copies.iter().any(|copy| {
            copy.place.has_data
                && disks::is_on(self.view, &copy.place, &node.id)
                && copy.activation.retire_before().is_some_and(|epoch| item.activation_epoch < epoch)
        })
    }
}

fn recorded_candidates(volume: &Volume) -> Vec<Candidate> {
    if volume.is_undecided() {
        return volume.candidates.clone();
    }
    let without_times = |copy: &VolumeCopy| Candidate {
        place: copy.clone(),
        last_write: None,
        may_have_later_writes: false,
        activated_at: None,
        was_former: false,
    };
    volume.current.iter().filter(|copy| copy.has_data).map(without_times).collect()
}

/// Returns `None` for a name that neither the store nor a service knows.
pub fn namesakes(view: &Tables, name: &VolumeName) -> Option<Namesakes> {
    let stored = view.volumes().get(name);
    let is_own_everywhere = stored.is_some_and(|volume| {
        let service = volume.kind.slot_mount().and_then(|mount| view.services().by_name(&mount.service));
        volume.kind.host_path().is_some()
            || orphans::is_orphan(volume)
            || service
                .is_some_and(|it| it.spec.mode.is_global() || affinity::is_file_of_replica(volume, &it.spec))
    });

    let meanings = Vec::from_iter(view.services().iter().filter_map(|it| meaning_for(view, &it.spec, name)));
    if is_own_everywhere || meanings.contains(&Namesakes::Unrelated) {
        Some(Namesakes::Unrelated)
    } else if meanings.contains(&Namesakes::Loose) {
        Some(Namesakes::Loose)
    } else {
        stored.map(|_| Namesakes::Copies)
    }
}

fn meaning_for(view: &Tables, spec: &ServiceSpec, name: &VolumeName) -> Option<Namesakes> {
    let mount = spec.task.container.mounts_of(MountType::Volume).find(|it| it.source == name.as_str())?;
    let mut followed = affinity::filled_volumes_of(view, &spec.annotations, &spec.task);

    Some(if spec.mode.is_global() || mount.affinity_label().is_some_and(|label| label != "required") {
        Namesakes::Unrelated
    } else if affinity::of_mount(mount).is_some()
        || spec.volume_group.contains(name)
        || followed.any(|volume| volume.id == *name)
    {
        Namesakes::Copies
    } else {
        Namesakes::Loose
    })
}

fn last_write(item: &InventoryItem) -> Option<SystemTime> {
    printable(SystemTime::try_from(item.last_write?).ok()?)
}

fn activated_at(item: &InventoryItem) -> Option<SystemTime> {
    let epoch = Some(item.activation_epoch).filter(|epoch| *epoch > 0)?;
    printable(SystemTime::UNIX_EPOCH.checked_add(Duration::from_micros(epoch))?)
}

fn printable(time: SystemTime) -> Option<SystemTime> {
    (SystemTime::UNIX_EPOCH..=SystemTime::UNIX_EPOCH + MAX_TIME).contains(&time).then_some(time)
}
