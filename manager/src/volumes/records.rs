//! The control loop that keeps the volumes up to date: it declares those of services that no deploy has declared, and lets each
//! copy follow its disk.

use std::collections::BTreeMap;
use std::time::SystemTime;

use proto::model::{
    DataKind, DataTarget, Driver, Mount, MountType, PROJECT_FILES_LABEL, STACK_LABEL, Service, ServiceId,
    ServiceSpec, SlotMount, Volume, VolumeKind, VolumeName,
};
use raft_store::{Change, Object, Tables, Transaction};

use super::{disks, edit, reports};
use crate::loops::reconcile::{Plan, Reconciler, WorkItems, versions};

pub struct Records;

/// Both a work item and the action for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    Disks,
    Service(ServiceId),
}

impl Reconciler for Records {
    const NAME: &'static str = "volumes";
    type Item = Work;
    type Action = Work;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<Work> {
        match change.object() {
            Object::Service(service) if may_have_volumes(service) => vec![Work::Service(service.id.clone())],
            Object::Node(node) => {
                let (before, after) = versions(change, Object::as_node);
                if before.map(|it| (it.disk(), it.has_left())) == after.map(|it| (it.disk(), it.has_left())) {
                    Vec::new()
                } else if node.manager.is_some() {
                    // It may be the last manager that was upgraded.
                    all_work(view)
                } else {
                    vec![Work::Disks]
                }
            }
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<Work>, _: SystemTime) -> Plan<Work, Work> {
        let mut actions = match items {
            WorkItems::All => all_work(view),
            WorkItems::Only(items) => items.iter().cloned().collect(),
        };
        actions.retain(|work| !changes(view, work).is_empty());
        Plan { actions, wake_ups: Vec::new() }
    }

    fn apply(&self, work: &Work, _: SystemTime, tx: &mut Transaction) {
        for volume in changes(tx, work) {
            edit::save(tx, volume);
        }
    }
}

fn may_have_volumes(service: &Service) -> bool {
    service.spec.annotations.stack().is_some() || service.spec.task.container.mounts.iter().any(has_options)
}

fn all_work(view: &Tables) -> Vec<Work> {
    let services = view.services().filter(|service| may_have_volumes(service));
    std::iter::once(Work::Disks).chain(services.map(|service| Work::Service(service.id.clone()))).collect()
}

fn changes(view: &Tables, work: &Work) -> Vec<Volume> {
    if !edit::is_supported(view) {
        return Vec::new();
    }
    let Work::Service(id) = work else {
        let placed = view.nodes_of_volumes().flat_map(|node| view.volumes_by_node(node));
        return once_each(placed.filter_map(|volume| disks::follow(view, volume)));
    };
    let Some(service) = view.service(id) else { return Vec::new() };

    // The dispatcher drops what tasks report while a manager of an earlier release is left.
    let with_data = view.tasks_by_service(id).filter(|task| task.status.keeps_data());
    let reported = with_data.flat_map(|task| reports::changes(view, task, &task.status));
    once_each(reported.chain(declared(view, &service.spec)))
}

fn once_each(volumes: impl Iterator<Item = Volume>) -> Vec<Volume> {
    BTreeMap::from_iter(volumes.map(|volume| (volume.id.clone(), volume))).into_values().collect()
}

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
        let stored = view.volume(&name);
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

fn has_options(mount: &Mount) -> bool {
    mount.volume_driver().is_some_and(|Driver { options, .. }| !options.is_empty())
        || !mount.is_on_disk_of_node()
}

/// The path in the project whose archive fills the mount.
fn project_path<'a>(view: &'a Tables, spec: &ServiceSpec, mount: &Mount) -> Option<&'a str> {
    let mut references = spec.task.container.data_references.iter();
    let archive = references.find(|reference| reference.target() == DataTarget::Archive(&mount.target))?;
    let config = view.data_by_name(DataKind::Config, &archive.name)?;
    config.spec.annotations.labels.get(PROJECT_FILES_LABEL).map(String::as_str)
}
