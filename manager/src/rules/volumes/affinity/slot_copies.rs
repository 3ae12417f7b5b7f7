//! Brings a replica back to its own copy of a volume or host path that has no placement.
//!
//! Each node has its own data under such a name, and several services or replicas may use it on different nodes. So the
//! record has a copy for each slot. A slot that has none yet goes to the data that it is most likely meant to have.
//!
//! Invariant: a slot leaves a copy with data only while another replica of its service runs on another such copy.

use proto::model::{
    Annotations, Mount, MountType, Node, STACK_LABEL, ServiceSpec, Slot, SlotCopy, SlotMount, Task,
    TaskState, Volume, VolumeCopy, VolumeName, clean_path, is_cache,
};
use raft_store::Tables;

use super::{Affinity, filled_volumes_of, has_placeholder, of_mount};
use crate::rules::volumes::disks;

/// The copy to which a task goes.
pub struct OwnCopy<'a> {
    pub volume: &'a Volume,
    pub place: &'a VolumeCopy,
    pub affinity: Affinity,
}

/// `may_run_on` says whether the task's constraints allow a node.
pub fn of<'a>(view: &'a Tables, task: &Task, may_run_on: impl Fn(&Node) -> bool) -> Vec<OwnCopy<'a>> {
    let Some(service) =
        view.service(&task.service).filter(|it| task.slot != Slot(0) && !it.id.is_sandboxed())
    else {
        return Vec::new();
    };
    let is_allowed = |place: &VolumeCopy| {
        disks::holder(view, place).map_or(task.spec.placement.constraints.is_empty(), &may_run_on)
    };

    let own_copy = |volume: &'a Volume| {
        let own = volume.slot_copy(service.name(), task.slot).map(|copy| &copy.place);
        let place = own.or_else(|| inherited(view, &service.spec, task.slot, volume, is_allowed))?;
        let must_wait = place.holds_data() && !runs_on_other_copy(view, task, volume, place);
        let affinity = if must_wait { Affinity::Required } else { Affinity::WhileInUse };
        Some(OwnCopy { volume, place, affinity })
    };
    let mounts = &task.spec.container.mounts;
    records(view, &service.spec, mounts).into_iter().filter_map(own_copy).collect()
}

/// The copies that the slots of a service with this spec have.
pub fn of_service<'a>(view: &'a Tables, spec: &ServiceSpec) -> Vec<(&'a Volume, &'a SlotCopy)> {
    let records = records(view, spec, &spec.task.container.mounts).into_iter();
    let copies = records.flat_map(|volume| volume.slot_copies.iter().map(move |copy| (volume, copy)));
    copies
        .filter(|(_, copy)| copy.service == spec.annotations.name && super::has_slot(spec, copy.slot))
        .collect()
}

/// The copies of named volumes that a new service with this spec would take over from removed ones.
pub fn left_for<'a>(view: &'a Tables, spec: &ServiceSpec) -> Vec<(&'a Volume, &'a SlotCopy)> {
    let named = new_to(view, spec).into_iter();
    let copies = named.flat_map(|volume| volume.slot_copies.iter().map(move |copy| (volume, copy)));
    let is_left = |copy: &SlotCopy| view.services().by_name(&copy.service).is_none();
    copies.filter(|(_, copy)| is_left(copy) && super::has_slot(spec, copy.slot)).collect()
}

/// The named volumes whose other users a service with this spec would join.
pub fn to_join<'a>(view: &'a Tables, spec: &ServiceSpec) -> Vec<&'a Volume> {
    if is_single(spec) && !spec.mode.is_global() { new_to(view, spec) } else { Vec::new() }
}

/// The named volumes that the spec mounts, and of which its service has no copy yet.
fn new_to<'a>(view: &'a Tables, spec: &ServiceSpec) -> Vec<&'a Volume> {
    let is_own = |copy: &SlotCopy| copy.service == spec.annotations.name;
    let mut volumes = records(view, spec, &spec.task.container.mounts);
    volumes.retain(|volume| volume.kind.host_path().is_none() && !volume.slot_copies.iter().any(is_own));
    volumes
}

fn is_single(spec: &ServiceSpec) -> bool {
    spec.mode.replicas().is_none_or(|count| count <= 1)
}

/// The name under which the store has the slots' copies of a mount, with the mount's placeholders. `None` if another rule
/// places the mount, or if its data is disposable.
pub fn name_of(view: &Tables, service: &Annotations, mount: &Mount) -> Option<String> {
    let is_for_one_task =
        [".Task.ID", ".Task.Name"].iter().any(|field| has_placeholder(&mount.source, field));
    if is_for_one_task
        || is_cache(&mount.target)
        || service.is_disposable()
        || mount.affinity_label().is_some()
    {
        return None;
    }
    let is_deployed = service.stack().is_some_and(|stack| view.stacks().by_name(stack).is_some());

    if let Some(path) = mount.host_path() {
        // A deploy's host paths have records of their own.
        return (!mount.read_only && (!is_deployed || path.contains("{{"))).then(|| clean_path(path));
    }
    if mount.kind != MountType::Volume || of_mount(mount).is_some() {
        return None;
    }
    if mount.plugin().is_none() {
        // A deploy has put each of its volumes into a group, unless the project says otherwise.
        let is_of_deploy = is_deployed && mount.has_plain_name() && mount.volume_label(STACK_LABEL).is_some();
        let is_folder = mount.is_on_disk_of_node() && !mount.source.is_empty();
        return (is_folder && !is_of_deploy).then(|| mount.source.clone());
    }
    if !mount.source.is_empty() {
        return Some(mount.source.clone());
    }
    let unnamed = SlotMount { service: service.name.clone(), slot: Slot(0), path: mount.target.clone() };
    Some(unnamed.volume_name().as_str().replacen(".0-", ".{{.Task.Slot}}-", 1))
}

/// Returns whether all replicas of the service follow the volume's current copy.
pub fn is_followed_by(view: &Tables, spec: &ServiceSpec, name: &VolumeName) -> bool {
    let asks_for_it = |mount: &Mount| mount.source == name.as_str() && of_mount(mount).is_some();
    spec.volume_group.contains(name)
        || spec.task.container.mounts.iter().any(asks_for_it)
        || filled_volumes_of(view, &spec.annotations, &spec.task).any(|volume| volume.id == *name)
}

/// A name with placeholders stands for each record that has a copy of this service, and the same text around them.
fn records<'a>(view: &'a Tables, spec: &ServiceSpec, mounts: &[Mount]) -> Vec<&'a Volume> {
    if view.volumes().is_empty() {
        return Vec::new();
    }

    let mut records = Vec::new();
    for name in mounts.iter().filter_map(|mount| name_of(view, &spec.annotations, mount)) {
        let Some(((start, _), (_, end))) = name.split_once("{{").zip(name.rsplit_once("}}")) else {
            records.extend(view.volumes().get(&name.into()).map(|volume| &**volume));
            continue;
        };
        let alike = view.volumes().iter_from(start.into()).take_while(|it| it.id.as_str().starts_with(start));
        let is_own = |volume: &&Volume| {
            volume.id.as_str().ends_with(end)
                && volume.slot_copies.iter().any(|copy| copy.service == spec.annotations.name)
        };
        records.extend(alike.map(|volume| &**volume).filter(is_own));
    }
    records.retain(|volume| !is_followed_by(view, spec, &volume.id));
    records
}

/// A slot takes over from the same slot of a removed service, which may have been renamed. A single replica also joins the
/// other users of a volume. Host paths such as `/var/log` are too common for that.
fn inherited<'a>(
    view: &Tables,
    spec: &ServiceSpec,
    slot: Slot,
    volume: &'a Volume,
    is_allowed: impl Fn(&VolumeCopy) -> bool,
) -> Option<&'a VolumeCopy> {
    let is_vacant = |copy: &SlotCopy| copy.slot == slot && view.services().by_name(&copy.service).is_none();
    let joins_others = is_single(spec) && volume.kind.host_path().is_none();

    let of_slots = volume.slot_copies.iter().filter(|copy| is_vacant(copy) || joins_others);
    let candidates = of_slots.map(|copy| (&copy.place, is_vacant(copy)));
    let placed = volume.current.iter().filter(|_| slot == Slot(1) && volume.slot_copies.is_empty());
    let candidates = candidates.chain(placed.map(|place| (place, true)));

    let allowed = candidates.filter(|(place, _)| place.has_data && is_allowed(place));
    allowed.max_by_key(|(place, is_vacant)| (place.holds_data(), *is_vacant)).map(|(place, _)| place)
}

fn runs_on_other_copy(view: &Tables, task: &Task, volume: &Volume, own: &VolumeCopy) -> bool {
    let is_in_use = |copy: &SlotCopy| {
        let node =
            disks::holder(view, &copy.place).filter(|node| !disks::is_down_or_drained(view, Some(node)));
        let runs_there = |other: &Task| {
            other.status.state == TaskState::Running && other.node.as_ref() == node.map(|node| &node.id)
        };
        view.tasks().by_slot(&task.service, copy.slot).any(|other| runs_there(other))
    };
    let mut siblings = volume.slot_copies.iter().filter(|copy| copy.service == task.service_annotations.name);
    siblings.any(|copy| copy.place.holds_data() && copy.place.node != own.node && is_in_use(copy))
}
