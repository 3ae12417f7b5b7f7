//! Refuses constraints that would part a service from its data, before any of its tasks stops.

use proto::model::{Node, ServiceSpec, Volume};
use raft_store::Tables;

use crate::error::Error;
use crate::rules::placement;
use crate::rules::volumes::affinity::{self, Affinity};
use crate::rules::volumes::{disks, listing, slot_names};

pub fn check(view: &Tables, service: &ServiceSpec) -> Result<(), Error> {
    let holds_replica = |volume: &&Volume| match affinity::slot_affinity(volume, &service.task) {
        Affinity::Required => true,
        Affinity::UnlessLost => !disks::is_down_or_drained(view, disks::node_of(view, volume)),
        Affinity::Preferred => false,
    };
    let of_slots = view.volumes().by_service(&service.annotations.name).map(|volume| &**volume);
    let of_slots = of_slots.filter(|volume| affinity::is_used_by(volume, service)).filter(holds_replica);

    let names =
        slot_names::of(service).into_iter().map(|(name, _)| name).chain(service.volume_group.iter().cloned());
    let named = names.filter_map(|name| view.volumes().get(&name)).map(|volume| &**volume);

    let filled = affinity::filled_volumes_of(view, &service.annotations, &service.task);
    let pinned = filled.filter(|volume| volume.is_pinned && !service.mode.is_global());

    of_slots.chain(named).chain(pinned).try_for_each(|volume| check_volume(view, service, volume))?;
    check_new_mode(view, service)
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
    match disks::node_of(view, volume).filter(|_| volume.has_data() && !affinity::is_in_memory(volume)) {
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
