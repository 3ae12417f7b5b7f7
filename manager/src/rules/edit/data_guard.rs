//! Refuses a change that would put an empty or older volume in the place of data. See `docs/internals/stacks.md`.
//!
//! ```text
//! mounted   the data that a service has at each path
//! renames   the new service that takes the place of another one
//! verdict   which losses the user has confirmed, and the message about the others
//! ```
//!
//! Invariant: every request that changes mounts or adds a service passes here, whichever client has sent it. Only an
//! automatic rollback does not, since it returns to what the failed change had left.

mod mounted;
mod renames;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{Revision, ServiceId, ServiceSpec, Slot, Volume, VolumeKind, VolumeName};
use raft_store::Tables;

use self::mounted::{Data, Place};
pub use self::verdict::{CONFIRMATION, Command, check_names, verdict};
use crate::rules::placement;
use crate::rules::validate::setting_labels::LEAVE_DATA_LABEL;
use crate::rules::volumes::project_files::mount_at;

/// The nodes' answers about the data. Only the rollouts of stacks ask for them.
#[derive(Debug, Default)]
pub struct Findings {
    /// The volumes that have nothing to lose, whatever the store says.
    pub vacant: BTreeSet<VolumeName>,
    /// The volumes and host paths that have files on some node.
    pub filled: BTreeSet<String>,
}

/// The services that a rollout gives a stack.
pub struct Rollout<'a> {
    pub stack: &'a str,
    pub services: Vec<&'a ServiceSpec>,
    pub pruned: &'a [ServiceId],
    /// The project still has these services, but their profiles are off.
    pub inactive: &'a BTreeSet<String>,
}

/// Data that a service would no longer find.
#[derive(Debug)]
pub struct Loss {
    data: Data,
    /// The service that would start without it.
    service: String,
    is_of_stack: bool,
    cause: Cause,
    /// The change adds the data's name to the service's label.
    is_labelled: bool,
    /// The service that has the data would keep running.
    has_writer: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Cause {
    Empty(Place),
    /// Tasks have left this place earlier.
    Older(Place),
    /// The service has no mount there. Its image may ask for a new volume.
    Dropped,
    /// The service mounts the data at this other path.
    Moved(String),
    /// The service becomes global, so the other nodes get empty volumes.
    Global,
}

#[derive(Clone, Copy)]
pub struct Guard<'a> {
    pub view: &'a Tables,
    pub findings: &'a Findings,
}

impl Guard<'_> {
    pub fn update(self, current: &ServiceSpec, next: &ServiceSpec) -> Vec<Loss> {
        let has_same_mounts = current.task.container.mounts == next.task.container.mounts;
        if has_same_mounts && current.mode.is_global() == next.mode.is_global() {
            return Vec::new();
        }

        let data = mounted::of(self.view, self.findings, current);
        data.iter().filter_map(|data| Some(self.loss(data, next, self.cause(data, next, true)?))).collect()
    }

    /// Docker's client sends a renamed service as a new one.
    pub fn creation(self, spec: &ServiceSpec) -> Vec<Loss> {
        renames::of_service(self, spec)
    }

    pub fn rollout(self, rollout: &Rollout<'_>) -> Vec<Loss> {
        let current = |spec: &ServiceSpec| self.view.services().by_name(&spec.annotations.name);
        let is_handed_over = |loss: &Loss| {
            let mut writers = rollout.services.iter().filter(|spec| mounted::writes(spec, &loss.data));
            loss.cause == Cause::Dropped
                && writers.any(|spec| current(spec).is_none_or(|it| !mounted::writes(&it.spec, &loss.data)))
        };

        let mut losses = Vec::new();
        let mut arrivals = Vec::new();
        for &spec in &rollout.services {
            match current(spec) {
                Some(service) => losses.extend(self.update(&service.spec, spec)),
                None => arrivals.push(spec),
            }
        }
        losses.retain(|loss| !is_handed_over(loss));
        losses.extend(renames::of_rollout(self, rollout, &arrivals));
        losses
    }

    /// Says why `next` lacks the data. `is_latest` is true if the data is in use, so that no other place can be newer.
    fn cause(self, data: &Data, next: &ServiceSpec, is_latest: bool) -> Option<Cause> {
        let slot = if next.mode.is_global() { Slot(0) } else { data.slot.max(Slot(1)) };
        let mount = mount_at(&next.task.container, &data.target);
        let place = mounted::place_at(next, slot, &data.target);
        let anywhere = mounted::mounts_of(next, slot, &data.place).next();

        if place.as_ref() == Some(&data.place) || mount.is_some_and(|it| data.has_device_of(it)) {
            // Only a node knows whether the image asks for the volume that the spec no longer has.
            if mount.or(anywhere).is_none() && data.mount.as_ref().is_some_and(|old| old.source.is_empty()) {
                return Some(Cause::Dropped);
            }
            return self.spreads(data, next).then_some(Cause::Global);
        }

        if let Some(other) = anywhere {
            // Whoever names an unnamed volume has chosen its new path.
            return (!data.is_unnamed()).then(|| Cause::Moved(other.target.clone()));
        }

        let is_filled = place.as_ref().is_some_and(|place| self.is_filled(next, place));
        match place {
            Some(place) if is_filled && is_latest && self.was_left(data, next, slot, &place) => {
                Some(Cause::Older(place))
            }
            Some(_) if is_filled => None,
            Some(place) if mount.is_some() => Some(Cause::Empty(place)),
            _ => (!data.is_read_only()).then_some(Cause::Dropped),
        }
    }

    /// Returns whether a volume of one node would get empty namesakes on others.
    fn spreads(self, data: &Data, next: &ServiceSpec) -> bool {
        let is_on_disk = data.mount.as_ref().is_none_or(|mount| mount.is_on_disk_of_node());
        if !next.mode.is_global() || data.slot == Slot(0) || !is_on_disk {
            return false;
        }

        let home = mounted::records(self.view, next, &data.place).find_map(Volume::node);
        let mut others = self.view.nodes().iter().filter(|node| Some(&node.id) != home);
        others.any(|node| placement::is_eligible(self.view, &next.task, node))
    }

    fn is_filled(self, spec: &ServiceSpec, place: &Place) -> bool {
        let is_own = |volume: &&Volume| volume.kind.host_path().is_none_or(|path| path == place.name());
        self.findings.filled.contains(place.name())
            || mounted::records(self.view, spec, place)
                .filter(is_own)
                .any(|volume| mounted::holds_data(self.findings, volume))
    }

    /// Returns whether the service had this place before it got the data. Any other was filled on purpose, as by a restore.
    fn was_left(self, data: &Data, next: &ServiceSpec, slot: Slot, place: &Place) -> bool {
        let is_unnamed = |volume: &Volume| matches!(volume.kind, VolumeKind::Unnamed(_));
        let previous = self.view.services().by_name(&data.service).and_then(|it| it.previous_spec.as_deref());
        let deployed = revisions(self.view, next.annotations.stack()).flat_map(|it| &it.spec.services);
        let own = deployed.filter(|it| it.name() == data.service || it.name() == next.annotations.name);

        mounted::records(self.view, next, place).any(is_unnamed)
            || own
                .map(|it| &it.spec)
                .chain(previous)
                .any(|earlier| mounted::mounts_of(earlier, slot, place).next().is_some())
    }

    /// A label that stays in the file confirms no later change.
    fn loss(self, data: &Data, next: &ServiceSpec, cause: Cause) -> Loss {
        let names_data = |spec: &ServiceSpec| {
            let label = spec.annotations.labels.get(LEAVE_DATA_LABEL);
            label.is_some_and(|names| names.split(',').any(|name| name.trim() == data.name))
        };
        let current = self.view.services().by_name(&next.annotations.name);

        Loss {
            data: data.clone(),
            service: next.annotations.name.clone(),
            is_of_stack: next.annotations.stack().is_some(),
            cause,
            is_labelled: names_data(next) && current.is_none_or(|it| !names_data(&it.spec)),
            has_writer: false,
        }
    }
}

/// The kept revisions of a stack, the newest first.
fn revisions<'a>(view: &'a Tables, stack: Option<&str>) -> impl Iterator<Item = &'a Arc<Revision>> + use<'a> {
    stack.and_then(|name| view.stacks().by_name(name)).into_iter().flat_map(move |stack| {
        stack.history.iter().rev().filter_map(move |it| view.revisions().get(&stack.revision_id(it.number)))
    })
}
