//! Records which copy a replica uses of the volumes and host paths that have no placement.
//!
//! A volume whose slots all use one node has that copy as its current one, so that commands find its data.
//!
//! Invariant: a copy that has held data never counts as blank again.

use proto::capabilities::Capability;
use proto::model::{
    KeptData, Mount, NodeState, Service, Slot, SlotCopy, TaskState, Volume, VolumeCopy, VolumeKind,
    VolumeName, clean_path,
};
use raft_store::Tables;

use super::Report;
use crate::rules::volumes::affinity::slot_copies::{is_followed_by, name_of};
use crate::rules::volumes::disks;

/// The most slots whose copies one record has. Further replicas run beside these, on any node.
const MAX_COPIES: usize = 1000;

pub(super) fn changes(report: &Report<'_>) -> Vec<Volume> {
    let Report { view, task, node, .. } = *report;
    let has_slot =
        task.slot != Slot(0) && !task.service_annotations.is_one_off() && !task.service.is_sandboxed();
    // The last status of a task on a node that is down must not undo a release.
    if !has_slot || node.status.state == NodeState::Down || task.spec.container.mounts.is_empty() {
        return Vec::new();
    }
    if !view.nodes().managers().all(|manager| manager.can(Capability::SafeData)) {
        return Vec::new();
    }
    task.spec.container.mounts.iter().filter_map(|mount| of_mount(report, mount)).collect()
}

fn of_mount(report: &Report<'_>, mount: &Mount) -> Option<Volume> {
    let Report { view, task, node, .. } = *report;
    let name = VolumeName::from(report.expand(&name_of(view, &task.service_annotations, mount)?)?);
    let service = view.service(&task.service);
    if service.is_some_and(|service| is_followed_by(view, &service.spec, &name)) {
        return None;
    }

    let stored = view.volumes().get(&name);
    let is_local = is_local(report, mount, &name);
    let place = VolumeCopy { has_data: true, is_blank: report.is_blank(mount), ..VolumeCopy::on(node) };
    // A record may be large, and nearly no report changes it.
    if is_local && stored.is_some_and(|volume| has_nothing_to_learn(report, volume, &place)) {
        return None;
    }

    let before = stored.map_or_else(|| new_record(name, mount), |it| Volume::clone(it));
    let mut volume = before.clone();
    if is_local {
        learn(report, service.map(|it| &**it), &mut volume, place);
    } else {
        volume.slot_copies.retain(|copy| !is_of_task(report, copy));
    }

    derive_current(view, &before, &mut volume);
    (volume != before).then_some(volume)
}

fn has_nothing_to_learn(report: &Report<'_>, volume: &Volume, place: &VolumeCopy) -> bool {
    match volume.slot_copies.iter().find(|copy| is_of_task(report, copy)) {
        Some(own) => own.place == *place,
        None => volume.slot_copies.len() >= MAX_COPIES,
    }
}

fn new_record(name: VolumeName, mount: &Mount) -> Volume {
    let kind = match mount.host_path() {
        Some(_) => VolumeKind::HostPath { path: name.to_string(), project_path: None },
        None => VolumeKind::Named,
    };
    Volume { driver: mount.plugin().and(mount.volume_driver()).cloned(), ..Volume::new(name, kind) }
}

/// If a node cannot tell, its volumes count as local, and a plugin's volumes as shared.
fn is_local(report: &Report<'_>, mount: &Mount, name: &VolumeName) -> bool {
    if mount.host_path().is_some() {
        return report.kept().contains(&KeptData::HostPath(clean_path(name.as_str())));
    }
    let is_shared = report.expand(&mount.target).is_some_and(|target| report.status.is_shared_at(&target));
    !is_shared && (mount.plugin().is_none() || report.node.can(Capability::SafeData))
}

fn is_of_task(report: &Report<'_>, copy: &SlotCopy) -> bool {
    copy.service == report.task.service_annotations.name && copy.slot == report.task.slot
}

fn learn(report: &Report<'_>, service: Option<&Service>, volume: &mut Volume, place: VolumeCopy) {
    let Report { view, task, node, .. } = *report;
    let is_here = |copy: &VolumeCopy| disks::is_on(view, copy, &node.id);
    let own = volume.slot_copies.iter().position(|copy| is_of_task(report, copy));
    let was_left = volume.former.iter().any(is_here);
    // Other replicas leave copies behind as a matter of course.
    let is_single = service.is_some_and(|service| service.spec.mode.replicas() == Some(1));

    match own {
        Some(index) if is_here(&volume.slot_copies[index].place) => {
            volume.slot_copies[index].place.is_blank &= place.is_blank;
        }
        Some(index) if is_latest(report) => {
            let left = volume.slot_copies.remove(index).place;
            add(report, volume, place);
            leave_behind(volume, is_single.then_some(left));
        }
        Some(_) => leave_behind(volume, is_single.then_some(place)),
        // The user has released the copy under a running task.
        None if was_left && (task.status.state >= TaskState::Running || !is_latest(report)) => {}
        None if is_latest(report) || place.holds_data() => add(report, volume, place),
        None => {}
    }
}

/// Returns whether the slot has no newer task on any node.
fn is_latest(report: &Report<'_>) -> bool {
    let Report { view, task, .. } = *report;
    let mut others = view.tasks().by_slot(&task.service, task.slot).filter(|other| other.node.is_some());
    task.desired <= TaskState::Running
        && !others
            .any(|other| other.desired <= TaskState::Running && other.meta.created_at > task.meta.created_at)
}

fn add(report: &Report<'_>, volume: &mut Volume, place: VolumeCopy) {
    let Report { view, task, .. } = *report;
    // The slot has taken this copy over from a removed service.
    volume.slot_copies.retain(|copy| {
        copy.slot != task.slot
            || copy.place.node != place.node
            || view.services().by_name(&copy.service).is_some()
    });
    if volume.slot_copies.len() < MAX_COPIES {
        volume.former.retain(|copy| copy.node != place.node);
        volume.slot_copies.push(SlotCopy {
            service: task.service_annotations.name.clone(),
            slot: task.slot,
            place,
        });
    }
}

fn leave_behind(volume: &mut Volume, left: Option<VolumeCopy>) {
    let in_use = volume.slot_copies.iter().map(|copy| &copy.place);
    let is_known = |left: &VolumeCopy| in_use.chain(&volume.former).any(|copy| copy.node == left.node);
    if let Some(left) = left.filter(VolumeCopy::holds_data).filter(|left| !is_known(left)) {
        volume.former.push(left);
    }
}

/// Leaves a current copy alone that a user, a deploy or an operation has chosen.
fn derive_current(view: &Tables, before: &Volume, volume: &mut Volume) {
    let mut places = volume.slot_copies.iter().map(|copy| &copy.place);
    let only = places.next().filter(|first| places.all(|other| other.node == first.node));
    let is_blank = volume.slot_copies.iter().all(|copy| copy.place.is_blank);
    let derived = only.map(|place| VolumeCopy { is_blank, ..place.clone() });
    if volume.kind != VolumeKind::Named
        || volume.slot_copies == before.slot_copies
        || volume.current == derived
    {
        return;
    }

    let is_chosen = volume.current.as_ref().is_some_and(|current| {
        let was_derived = before.slot_copies.iter().any(|copy| copy.place.node == current.node);
        let is_followed = || view.services().iter().any(|it| is_followed_by(view, &it.spec, &volume.id));
        volume.is_pinned || (current.holds_data() && !was_derived) || is_followed()
    });
    if !is_chosen {
        volume.current = derived;
    }
}

/// Returns the volume without the blank copies of removed services, if it has any.
pub(in crate::rules::volumes) fn without_leftovers(view: &Tables, before: &Volume) -> Option<Volume> {
    let is_left_over =
        |copy: &SlotCopy| copy.place.is_blank && view.services().by_name(&copy.service).is_none();
    if !before.slot_copies.iter().any(is_left_over) {
        return None;
    }

    let mut volume = before.clone();
    volume.slot_copies.retain(|copy| !is_left_over(copy));
    derive_current(view, before, &mut volume);
    Some(volume)
}
