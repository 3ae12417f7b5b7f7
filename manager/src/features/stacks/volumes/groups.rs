//! Finds the services that must run on one node.
//!
//! Services form a *group* if they share a volume, a host path or a namespace, directly or through others. Each gets the
//! volumes of the whole group, which are then placed at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::decisions::Decision;
use proto::model::{AFFINITY_LABEL, Mount, MountType, ServiceSpec, StackSpec, VolumeName};
use raft_store::Tables;

use super::context::{Context, has_slots};
use crate::rules::volumes::{affinity, edit};

pub(super) struct Group {
    /// Positions in the stack's spec.
    pub members: Vec<usize>,
    pub volumes: BTreeSet<VolumeName>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Tie {
    Volume(VolumeName),
    /// The namespaces of the service with this name.
    Namespace(String),
}

/// Gives each service its `volume_group`, and returns the groups that have volumes.
pub(super) fn assign(view: &Tables, context: &mut Context<'_>, spec: &mut StackSpec) -> Vec<Group> {
    let named =
        Vec::from_iter(spec.services.iter().map(|service| named_volumes(view, context, &service.spec)));
    // Only these groups share their constraints: new constraints would restart the tasks that an earlier release has started.
    for group in connect(spec, &named) {
        share_constraints(spec, &group);
    }

    let mut all = named;
    if edit::is_supported(view) {
        let shared = shared_on_node(view, spec);
        for (volumes, service) in all.iter_mut().zip(&spec.services) {
            let ServiceSpec { annotations, task, .. } = &service.spec;
            volumes.extend(affinity::stack_paths_of(view, annotations, task).map(|path| path.id.clone()));
            volumes
                .extend(names_on_node(view, &service.spec).into_iter().filter(|name| shared.contains(name)));
        }
    }
    let groups = connect(spec, &all);

    spec.services.iter_mut().for_each(|service| service.spec.volume_group.clear());
    for group in &groups {
        for member in &group.members {
            spec.services[*member].spec.volume_group = group.volumes.iter().cloned().collect();
        }
        announce(view, context, spec, group);
    }
    groups
}

/// The volumes on a node's disk that the client wants placed. A rollback keeps the placements of the volumes that it still
/// mounts, since a revision from Docker's client has none.
fn named_volumes(view: &Tables, context: &Context<'_>, service: &ServiceSpec) -> BTreeSet<VolumeName> {
    let current = view.services().by_name(&service.annotations.name).filter(|_| context.kind.is_rollback());
    let wanted = service.volume_group.iter().chain(current.into_iter().flat_map(|it| &it.spec.volume_group));
    wanted.filter(|name| mounts_on_disk(service, name)).cloned().collect()
}

/// Returns whether the service itself mounts this volume of its group, and the volume is a directory of its node.
pub(in crate::features::stacks) fn mounts_on_disk(service: &ServiceSpec, name: &VolumeName) -> bool {
    let is_on_disk = |mount: &Mount| mount.is_on_disk_of_node() || mount.affinity_label() == Some("required");
    service.task.container.mounts_of(MountType::Volume).any(|it| it.source == name.as_str() && is_on_disk(it))
}

/// The volumes that are a node's own although they are not on its disk: in its memory, or with a plugin of the scope `local`.
fn names_on_node(view: &Tables, service: &ServiceSpec) -> BTreeSet<VolumeName> {
    let mounts = service.task.container.mounts.iter().filter(|it| it.has_plain_name() && !it.is_disposable());
    let on_node =
        mounts.filter(|mount| mount.is_volume_in_memory() || affinity::is_of_local_plugin(view, mount));
    on_node.map(|mount| mount.source.as_str().into()).collect()
}

/// Such a volume needs a group only if several services mount it. A replica returns to its plugin's volume by itself.
fn shared_on_node(view: &Tables, spec: &StackSpec) -> BTreeSet<VolumeName> {
    let mut seen = BTreeSet::new();
    let names = spec.services.iter().flat_map(|service| names_on_node(view, &service.spec));
    names.filter(|name| !seen.insert(name.clone())).collect()
}

/// `volumes` has an entry for each service.
fn connect(spec: &StackSpec, volumes: &[BTreeSet<VolumeName>]) -> Vec<Group> {
    let ties = |index: usize| {
        let service = &spec.services[index].spec;
        let namespace = service.task.namespace_owner().unwrap_or(&service.annotations.name);
        volumes[index].iter().cloned().map(Tie::Volume).chain([Tie::Namespace(namespace.clone())])
    };
    let mut unseen =
        BTreeSet::from_iter((0..spec.services.len()).filter(|it| has_slots(&spec.services[*it].spec)));
    let mut users = BTreeMap::<Tie, Vec<usize>>::new();
    for index in &unseen {
        ties(*index).for_each(|tie| users.entry(tie).or_default().push(*index));
    }

    let mut groups = Vec::new();
    while let Some(first) = unseen.pop_first() {
        let mut group = Group { members: Vec::new(), volumes: BTreeSet::new() };
        let mut unread = vec![first];
        while let Some(index) = unread.pop() {
            group.members.push(index);
            group.volumes.extend(volumes[index].iter().cloned());
            let tied = ties(index).filter_map(|tie| users.remove(&tie)).flatten();
            unread.extend(tied.filter(|other| unseen.remove(other)));
        }
        if !group.volumes.is_empty() {
            groups.push(group);
        }
    }
    groups
}

fn share_constraints(spec: &mut StackSpec, group: &Group) {
    let own = |member: &usize| spec.services[*member].spec.task.placement.constraints.clone();
    let shared = Vec::from_iter(BTreeSet::from_iter(group.members.iter().flat_map(own)));
    for member in &group.members {
        Arc::make_mut(&mut spec.services[*member].spec.task).placement.constraints.clone_from(&shared);
    }
}

fn announce(view: &Tables, context: &mut Context<'_>, spec: &StackSpec, group: &Group) {
    let keys =
        BTreeSet::from_iter(group.members.iter().map(|member| context.key(&spec.services[*member].spec)));
    let path_of = |name| view.volumes().get(name).and_then(|volume| volume.kind.host_path());
    let places = Vec::from_iter(group.volumes.iter().map(|name| path_of(name).unwrap_or(name.as_str())));

    let verb = if keys.len() == 1 { "runs" } else { "run" };
    let alternative = if group.volumes.iter().all(|name| path_of(name).is_some()) {
        format!("on network storage, the label {AFFINITY_LABEL}=none under deploy.labels lets a service move")
    } else {
        format!("the volume label {AFFINITY_LABEL}=none gives each node its own")
    };
    let one = &format!("always {verb} on the one node that has {}", places.join(", "));
    let many = "always run on the nodes that have their data";
    context
        .decisions
        .add(&Vec::from_iter(keys).join(", "), Decision { one, many, alternative: &alternative });
}
