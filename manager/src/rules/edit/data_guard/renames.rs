//! Finds the new service that takes the place of another one, and lacks its data.
//!
//! No request says that it renames a service. The successor is known by its name, its image or its mounts. Only a node
//! knows which volumes an image asks for, so any new service counts while another one goes with an unnamed volume.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::model::{
    ImageReference, Mode, Mount, MountType, ServiceSpec, Slot, Volume, VolumeKind, VolumeName, clean_path,
};
use raft_store::Tables;

use super::mounted::{self, Data, Place};
use super::{Cause, Guard, Loss, Rollout, revisions};
use crate::rules::volumes::project_files::mount_at;
use crate::rules::volumes::{affinity, listing, slot_names};

/// A service that a new one may replace.
struct Predecessor {
    standing: Standing,
    /// Without its tag. `None` if it is no longer known.
    image: Option<String>,
    data: Vec<Data>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// The same change removes it.
    Leaving,
    /// It keeps running beside the new service.
    Staying,
    Removed,
}

/// By the name of the service.
type Predecessors = BTreeMap<String, Predecessor>;

/// A single request cannot tell a rename from a second database with its own named volume, so only the data
/// counts that is tied to a service's name.
pub(super) fn of_service(guard: Guard<'_>, spec: &ServiceSpec) -> Vec<Loss> {
    let view = guard.view;
    let name = &spec.annotations.name;
    let has_run_before = view.volumes().by_service(name).next().is_some();

    let mut predecessors = Predecessors::new();
    add_unnamed(guard, view.volumes().by_service(name).map(|it| &**it), &mut predecessors);
    if let Some(stack) = spec.annotations.stack().filter(|_| !has_run_before) {
        let owned = || view.volumes().by_owner(stack).map(|it| &**it);
        let owners = BTreeSet::from_iter(owned().filter_map(|it| Some(&it.kind.slot_mount()?.service)));
        for service in owners.into_iter().filter_map(|owner| view.services().by_name(owner)) {
            predecessors
                .insert(service.name().into(), Predecessor::of(guard, &service.spec, Standing::Staying));
        }
        add_removed(guard, stack, &mut predecessors);
    }

    let mut losses = named_after_service(guard, spec);
    for old in predecessors.values() {
        for data in old.data.iter().filter(|data| data.is_unnamed()) {
            let is_alike = old.has_image_of(spec) || (old.image.is_none() && writes_at(spec, &data.target));
            if data.service == *name || (is_alike && gets_new_volume(view, spec, data)) {
                losses.extend(old.loss(guard, data, &[spec]));
            }
        }
    }
    losses
}

/// Returns whether the service would start with new, lasting storage at the data's path. Otherwise it is a sibling that only
/// shares the image, such as a worker beside its application.
fn gets_new_volume(view: &Tables, spec: &ServiceSpec, data: &Data) -> bool {
    let record = |name: &str| view.volumes().get(&name.into());
    let Some(mount) = mount_at(&spec.task.container, &data.target) else {
        return data.mount.is_none() && record(data.place.name()).is_none_or(|volume| !volume.is_from_mount);
    };
    !mount.read_only
        && mounted::place_at(spec, Slot(1), &data.target).is_some()
        && record(&mount.source).is_none()
}

/// The volumes and paths with the placeholder for the service's name, if a service with the same image mounts them alike.
fn named_after_service(guard: Guard<'_>, spec: &ServiceSpec) -> Vec<Loss> {
    let view = guard.view;
    let stack = spec.annotations.stack();
    let mut tied = Vec::from_iter(&spec.task.container.mounts);
    tied.retain(|mount| affinity::has_placeholder(&mount.source, ".Service.Name"));
    let is_unused = |volume: &Volume| volume.epoch == 0 && volume.slot_copies.is_empty();
    // A service that has had the volume before is no new one.
    tied.retain(|mount| {
        let place = mounted::place_at(spec, Slot(1), &mount.target);
        place.is_none_or(|place| mounted::records(view, spec, &place).all(is_unused))
    });
    if stack.is_none() || tied.is_empty() {
        return Vec::new();
    }

    let members = view.services().iter().filter(|service| service.member_of() == stack);
    let mut predecessors =
        Vec::from_iter(members.map(|it| Predecessor::of(guard, &it.spec, Standing::Staying)));
    for task in view.tasks().iter().filter(|task| task.service_annotations.stack() == stack) {
        if view.services().by_name(&task.service_annotations.name).is_none() {
            let removed = ServiceSpec {
                annotations: task.service_annotations.clone(),
                task: Arc::clone(&task.spec),
                mode: Mode::Replicated { replicas: task.slot.0 },
                ..ServiceSpec::default()
            };
            predecessors.push(Predecessor::of(guard, &removed, Standing::Removed));
        }
    }

    let is_alike = |old: &Mount| tied.iter().any(|new| new.source == old.source && new.target == old.target);
    let mut losses = Vec::new();
    for old in predecessors.iter().filter(|old| old.has_image_of(spec)) {
        let alike = old.data.iter().filter(|data| data.mount.as_ref().is_some_and(is_alike));
        losses.extend(alike.filter_map(|data| old.loss(guard, data, &[spec])));
    }
    losses
}

pub(super) fn of_rollout(guard: Guard<'_>, rollout: &Rollout<'_>, arrivals: &[&ServiceSpec]) -> Vec<Loss> {
    if arrivals.is_empty() {
        return Vec::new();
    }
    let members = guard.view.services().iter().filter(|it| it.member_of() == Some(rollout.stack));
    let members = Vec::from_iter(members);

    let mut predecessors = Predecessors::new();
    for service in &members {
        if rollout.services.iter().all(|spec| spec.annotations.name != service.name()) {
            let standing =
                if rollout.pruned.contains(&service.id) { Standing::Leaving } else { Standing::Staying };
            predecessors.insert(service.name().into(), Predecessor::of(guard, &service.spec, standing));
        }
    }
    add_removed(guard, rollout.stack, &mut predecessors);
    predecessors.retain(|name, _| !rollout.inactive.contains(name));

    let search =
        Search { guard, rollout, arrivals, predecessors: &predecessors, is_first: members.is_empty() };
    let mut losses = Vec::new();
    for old in predecessors.values() {
        losses
            .extend(old.data.iter().filter_map(|data| old.loss(guard, data, &search.successors(old, data))));
    }
    if search.is_first && losses.is_empty() && rollout.inactive.is_empty() {
        losses.extend(search.named_after_removal());
    }
    losses
}

struct Search<'a> {
    guard: Guard<'a>,
    rollout: &'a Rollout<'a>,
    arrivals: &'a [&'a ServiceSpec],
    predecessors: &'a Predecessors,
    /// The stack has no services, as after its removal.
    is_first: bool,
}

impl<'a> Search<'a> {
    /// The new services of which one should have the data.
    fn successors(&self, old: &Predecessor, data: &Data) -> Vec<&'a ServiceSpec> {
        let among = |test: &dyn Fn(&ServiceSpec) -> bool| {
            Some(Vec::from_iter(self.arrivals.iter().copied().filter(|spec| test(spec))))
                .filter(|found| !found.is_empty())
        };
        let replaces_mount = |spec: &ServiceSpec| writes_at(spec, &data.target);
        let is_leaving = old.standing == Standing::Leaving;

        if let Some(namesakes) = among(&|spec| spec.annotations.name == data.service) {
            return namesakes;
        }
        // Services often share an image and a volume, so only a mount in the same place tells.
        let is_in_use = self.rollout.services.iter().any(|spec| mounted::writes(spec, data));
        if is_in_use || data.is_read_only() {
            let is_moved = |spec: &ServiceSpec| mounted::writes(spec, data);
            return among(&|spec| old.has_image_of(spec) && (replaces_mount(spec) || is_moved(spec)))
                .unwrap_or_default();
        }

        let by_image = among(&|spec| {
            old.has_image_of(spec) && (is_leaving || data.is_unnamed() || replaces_mount(spec))
        });
        let is_ruled_out = old.standing == Standing::Removed && old.image.is_some();
        let by_mount = || among(&|spec| !is_ruled_out && replaces_mount(spec));
        let by_default = || {
            let may_be_successor = |spec: &ServiceSpec| {
                self.is_stranger(spec) && (data.is_unnamed() || self.new_volume(spec).is_some())
            };
            let is_open = is_leaving || (self.is_first && !self.is_succeeded(data));
            among(&|spec| is_open && may_be_successor(spec))
        };
        by_image.or_else(by_mount).or_else(by_default).unwrap_or_default()
    }

    /// Returns whether nothing is known about the service, so that it may be any other one under a new name.
    fn is_stranger(&self, spec: &ServiceSpec) -> bool {
        self.guard.view.volumes().by_service(&spec.annotations.name).next().is_none()
            && self.predecessors.values().all(|old| !old.has_image_of(spec))
    }

    /// Returns whether an earlier change has given the path to another service's volume.
    fn is_succeeded(&self, data: &Data) -> bool {
        self.arrivals.iter().any(|spec| self.guard.cause(data, spec, false).is_none())
    }

    /// The first named volume that the service would create.
    fn new_volume<'s>(&self, spec: &'s ServiceSpec) -> Option<&'s Mount> {
        let is_known = |mount: &Mount| {
            let stored = self.guard.view.volumes().get(&mount.source.as_str().into());
            stored.is_some_and(|volume| volume.has_data() || volume.kind != VolumeKind::Named)
                || self.guard.findings.filled.contains(&mount.source)
        };
        let mut mounts = spec.task.container.mounts_of(MountType::Volume);
        mounts.find(|it| it.has_plain_name() && it.is_on_disk_of_node() && !it.read_only && !is_known(it))
    }

    /// After `stack rm`, nothing tells where a named volume was mounted. So any new one counts as its successor.
    fn named_after_removal(&self) -> Vec<Loss> {
        let Guard { view, findings } = self.guard;
        let is_mounted = |name: &str| {
            let mut mounts = self.arrivals.iter().flat_map(|spec| &spec.task.container.mounts);
            mounts.any(|mount| mount.source == name || slot_names::may_become(&mount.source, name))
        };
        let owned = view.volumes().by_owner(self.rollout.stack).filter(|it| it.kind == VolumeKind::Named);
        let left = owned.filter(|it| mounted::holds_data(findings, it) && !is_mounted(it.id.as_str()));

        let new = self.arrivals.iter().find_map(|&spec| Some((spec, self.new_volume(spec)?)));
        let Some((spec, mount)) = new else { return Vec::new() };

        let loss = |name: String| {
            let data = Data {
                service: spec.annotations.name.clone(),
                slot: Slot(1),
                target: clean_path(&mount.target),
                mount: None,
                place: Place::Volume(name.clone()),
                name,
            };
            self.guard.loss(&data, spec, Cause::Empty(Place::Volume(mount.source.clone())))
        };
        left.map(|volume| loss(volume.id.to_string())).collect()
    }
}

impl Predecessor {
    fn of(guard: Guard<'_>, spec: &ServiceSpec, standing: Standing) -> Self {
        let data = mounted::of(guard.view, guard.findings, spec);
        Self { standing, image: Some(without_tag(&spec.task.container.image)), data }
    }

    fn has_image_of(&self, spec: &ServiceSpec) -> bool {
        self.image.as_ref().is_some_and(|image| *image == without_tag(&spec.task.container.image))
    }

    /// Returns `None` if one of the `successors` gets the data, or if there is none.
    fn loss(&self, guard: Guard<'_>, data: &Data, successors: &[&ServiceSpec]) -> Option<Loss> {
        let is_latest = self.standing != Standing::Removed;
        let causes = successors.iter().map(|spec| guard.cause(data, spec, is_latest));
        let cause = Option::<Vec<_>>::from_iter(causes)?.into_iter().next()?;

        Some(Loss {
            has_writer: self.standing == Standing::Staying,
            ..guard.loss(data, successors[0], cause)
        })
    }
}

/// Adds the services that the stack no longer has, with the data that no other service has taken over.
fn add_removed(guard: Guard<'_>, stack: &str, predecessors: &mut Predecessors) {
    let view = guard.view;
    for service in revisions(view, Some(stack)).flat_map(|revision| &revision.spec.services) {
        if view.services().by_name(service.name()).is_none() && !predecessors.contains_key(service.name()) {
            predecessors
                .insert(service.name().into(), Predecessor::of(guard, &service.spec, Standing::Removed));
        }
    }
    add_unnamed(guard, view.volumes().by_owner(stack).map(|it| &**it), predecessors);

    let is_removed = |old: &&mut Predecessor| old.standing == Standing::Removed && !old.data.is_empty();
    let removed = Vec::from_iter(predecessors.values_mut().filter(is_removed));
    if !removed.is_empty() {
        let users = listing::users(view);
        for old in removed {
            old.data.retain(|data| !users.contains_key(&VolumeName::from(data.place.name())));
        }
    }
}

/// Adds the removed services of which only these unnamed volumes are left.
fn add_unnamed<'a>(guard: Guard<'_>, volumes: impl Iterator<Item = &'a Volume>, known: &mut Predecessors) {
    let view = guard.view;
    let mut found = Predecessors::new();

    for volume in volumes.filter(|volume| mounted::holds_data(guard.findings, volume)) {
        let Some(data) = Data::of_unnamed(view, volume) else { continue };
        if view.services().by_name(&data.service).is_none() && !known.contains_key(&data.service) {
            let old = found.entry(data.service.clone()).or_insert_with(|| Predecessor {
                standing: Standing::Removed,
                image: last_image(view, volume, &data.service),
                data: Vec::new(),
            });
            old.data.push(data);
        }
    }
    known.append(&mut found);
}

/// Docker's client removes a service just before it creates the new one, so the old task may still be stopping.
fn last_image(view: &Tables, volume: &Volume, service: &str) -> Option<String> {
    let task = view.tasks().by_node(volume.node()?).find(|task| task.service_annotations.name == service);
    task.map(|task| &task.spec.container.image).or(volume.writer_images.first()).map(|it| without_tag(it))
}

fn without_tag(image: &str) -> String {
    image.parse::<ImageReference>().map_or_else(|_| image.into(), |reference| reference.without_tag())
}

fn writes_at(spec: &ServiceSpec, target: &str) -> bool {
    mount_at(&spec.task.container, target).is_some_and(|mount| !mount.read_only)
}
