//! Refuses constraints that would part a service from its data, before any of its tasks stops.

use std::collections::BTreeMap;

use proto::model::{Node, ServiceSpec, SlotCopy, Task, Volume};
use raft_store::Tables;

use crate::error::Error;
use crate::rules::placement;
use crate::rules::volumes::affinity::slot_copies::{self, OwnCopy};
use crate::rules::volumes::affinity::{self, Affinity};
use crate::rules::volumes::{disks, listing, slot_names};

/// The task's copies of the volumes and host paths that have no placement.
pub fn own_copies<'a>(view: &'a Tables, task: &Task) -> Vec<OwnCopy<'a>> {
    slot_copies::of(view, task, |node| placement::may_stay(&task.spec, node))
}

/// The volumes that hold single replicas of a service with this spec on their nodes.
pub fn holding_replicas<'a>(view: &'a Tables, spec: &'a ServiceSpec) -> impl Iterator<Item = &'a Volume> {
    let of_service = view.volumes().by_service(&spec.annotations.name).map(|volume| &**volume);
    let of_slots = of_service.filter(move |volume| affinity::is_used_by(volume, spec));
    let named = slot_names::of(spec).into_iter().filter_map(|(name, _)| view.volumes().get(&name));

    let own = of_slots.chain(named.map(|volume| &**volume));
    own.filter(move |volume| {
        volume.has_data() && affinity::slot_affinity(volume, &spec.task) == Affinity::Required
    })
}

pub fn check(view: &Tables, service: &ServiceSpec) -> Result<(), Error> {
    let of_replicas = holding_replicas(view, service);
    let of_group = service.volume_group.iter().filter_map(|name| view.volumes().get(name)).map(|it| &**it);
    let filled = affinity::filled_volumes_of(view, &service.annotations, &service.task);
    let pinned = filled.filter(|volume| volume.is_pinned && !service.mode.is_global());

    of_replicas.chain(of_group).chain(pinned).try_for_each(|volume| check_volume(view, service, volume))?;
    check_slot_copies(view, service)?;
    check_left_copies(view, service)?;
    check_new_mode(view, service)
}

/// A renamed service must reach the data too. A replica may leave its copy if another one keeps a copy of that name.
fn check_slot_copies(view: &Tables, service: &ServiceSpec) -> Result<(), Error> {
    let mut copies = slot_copies::of_service(view, service);
    copies.extend(slot_copies::left_for(view, service));
    copies.retain(|(_, copy)| copy.place.holds_data());
    let ruled_out = |copy: &SlotCopy| {
        disks::holder(view, &copy.place).filter(|node| !placement::may_stay(&service.task, node))
    };

    for (volume, copy) in &copies {
        let has_other =
            || copies.iter().any(|(other, copy)| other.id == volume.id && ruled_out(copy).is_none());
        if let Some(node) = ruled_out(copy).filter(|_| !has_other()) {
            return Err(out_of_reach(volume, node));
        }
    }
    Ok(())
}

/// If several removed services have left data for one slot, a person chooses.
fn check_left_copies(view: &Tables, service: &ServiceSpec) -> Result<(), Error> {
    let mut seen = BTreeMap::new();
    for (volume, copy) in slot_copies::left_for(view, service) {
        let holder = disks::holder(view, &copy.place).filter(|_| copy.place.holds_data());
        let Some(node) = holder.filter(|node| placement::may_stay(&service.task, node)) else { continue };

        if let Some(other) = seen.insert((&volume.id, copy.slot), node).filter(|other| other.id != node.id) {
            return Err(Error::Precondition(format!(
                "{} has different data on the nodes {} and {}: choose one with a constraint, or with \
                 \"swarmctl volume place {} NODE\"",
                listing::subject(volume),
                other.hostname(),
                node.hostname(),
                volume.id
            )));
        }
    }
    Ok(())
}

/// Warns if a single replica gets its own empty volume, while other services have data under that name.
pub fn warnings(view: &Tables, service: &ServiceSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for volume in slot_copies::to_join(view, service) {
        let filled = volume.slot_copies.iter().filter(|copy| copy.place.holds_data());
        let nodes = Vec::from_iter(filled.filter_map(|copy| disks::holder(view, &copy.place)));

        if let Some(node) = nodes.first()
            && !nodes.iter().any(|node| placement::may_stay(&service.task, node))
        {
            warnings.push(format!(
                "{} has its data on node {}, which the constraints or the platform rule out, so {} gets an empty \
                 volume of that name: allow that node to share the data",
                listing::subject(volume),
                node.hostname(),
                service.annotations.name
            ));
        }
    }
    warnings
}

/// A global service has no group. It must still reach the volumes that it has filled while it was replicated.
fn check_new_mode(view: &Tables, service: &ServiceSpec) -> Result<(), Error> {
    let Some(current) =
        view.services().by_name(&service.annotations.name).filter(|_| service.mode.is_global())
    else {
        return Ok(());
    };
    let mounted = affinity::filled_volumes_of(view, &service.annotations, &service.task);
    let mut own = mounted.filter(|volume| current.spec.volume_group.contains(&volume.id));
    own.try_for_each(|volume| check_volume(view, service, volume))
}

fn check_volume(view: &Tables, service: &ServiceSpec, volume: &Volume) -> Result<(), Error> {
    match disks::node_of(view, volume)
        .filter(|_| volume.has_data() && affinity::of_volume(volume) == Affinity::Required)
    {
        Some(node) if !placement::may_stay(&service.task, node) => Err(out_of_reach(volume, node)),
        _ => Ok(()),
    }
}

pub fn out_of_reach(volume: &Volume, node: &Node) -> Error {
    Error::Precondition(format!(
        "{} is on node {}, which the constraints or the platform rule out: allow that node until \
         \"swarmctl volume move\" has taken the data to another one; \"swarmctl volume release {}\" starts without the data",
        listing::subject(volume),
        node.hostname(),
        volume.id
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::{Mode, Mount, MountType, Slot, VolumeCopy, VolumeKind};

    use super::*;
    use crate::fixtures::{node, node_id, put, service, store};

    /// One replica that mounts `db`.
    fn on_second_node() -> ServiceSpec {
        let mut spec = ServiceSpec::clone(&service(1, &[]).spec);
        spec.mode = Mode::Replicated { replicas: 1 };

        let task = Arc::make_mut(&mut spec.task);
        let mount = Mount { kind: MountType::Volume, source: "db".into(), ..Mount::default() };
        task.container.mounts.push(mount);
        task.placement.constraints.push(format!("node.id=={}", node_id(2)));
        spec
    }

    #[tokio::test]
    async fn a_new_service_must_reach_the_data_of_a_removed_one_and_is_warned_of_one_that_stays() {
        for (owner, is_refused) in [("removed", true), ("svc1", true), ("svc2", false)] {
            let store = store().await;
            let place = VolumeCopy { has_data: true, ..VolumeCopy::on(&node(1)) };
            let slot_copies = vec![SlotCopy { service: owner.into(), slot: Slot(1), place }];
            put(&store, [node(1), node(2)]).await;
            put(&store, [service(2, &[])]).await;
            put(&store, [Volume { slot_copies, ..Volume::new("db".into(), VolumeKind::Named) }]).await;

            let spec = on_second_node();
            assert_eq!(check(&store.view(), &spec).is_err(), is_refused, "{owner}");
            assert!(is_refused || warnings(&store.view(), &spec)[0].contains("gets an empty volume"));
        }
    }

    #[tokio::test]
    async fn a_person_chooses_between_the_copies_of_removed_services() {
        let store = store().await;
        let copy = |owner: &str, number| {
            let place = VolumeCopy { has_data: true, ..VolumeCopy::on(&node(number)) };
            SlotCopy { service: owner.into(), slot: Slot(1), place }
        };
        let slot_copies = vec![copy("a", 1), copy("b", 2)];
        put(&store, [node(1), node(2)]).await;
        put(&store, [Volume { slot_copies, ..Volume::new("db".into(), VolumeKind::Named) }]).await;

        let mut spec = on_second_node();
        assert!(check(&store.view(), &spec).is_ok());

        Arc::make_mut(&mut spec.task).placement.constraints.clear();
        assert!(check(&store.view(), &spec).unwrap_err().to_string().contains("volume place db"));

        spec.annotations.name = "b".into();
        assert!(check(&store.view(), &spec).is_ok());
    }
}
