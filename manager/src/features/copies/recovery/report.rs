//! Tells the user what a snapshot would bring back, and what a recovery still lacks.

use std::collections::BTreeSet;

use proto::model::{BackupScope, OperationKind, Service, Task, Volume};
use proto::recovery::{Contents, Report, SavedVolume};
use raft_store::{Tables, Transaction, View};

use super::succession::{expected_services, stranded_services};
use super::{begin, rehearsal, restores};
use crate::features::copies::backups::records;
use crate::rules::volumes::losses::{self, Losses};
use crate::rules::volumes::{disks, listing};

/// Returns `None` unless the passphrase is the recovery key of a target.
pub fn contents(snapshot: View, passphrase: &str) -> Option<Contents> {
    let target = begin::target_of(&snapshot, passphrase)?.name.clone();
    let mut trial = Transaction::trial_on(snapshot, std::time::SystemTime::UNIX_EPOCH);
    begin::record_loose_volumes(&mut trial);

    let nodes = trial.nodes();
    let stacks = BTreeSet::from_iter(trial.services().iter().filter_map(|service| service.member_of()));
    let volumes = trial.volumes().iter().filter(|volume| losses::holds_data(volume));
    Some(Contents {
        nodes: nodes.iter().map(|node| node.name().into()).collect(),
        manager_addrs: nodes.iter().filter_map(|node| Some(node.manager.as_ref()?.addr.clone())).collect(),
        stacks: stacks.into_iter().map(Into::into).collect(),
        images: trial.swarm_images().iter().map(|image| image.name().into()).collect(),
        volumes: volumes.map(|volume| saved_volume(&trial, &target, volume)).collect(),
    })
}

fn saved_volume(view: &Tables, target: &str, volume: &Volume) -> SavedVolume {
    let backup = restores::source(view, target, volume).map(|(backup, _)| backup);
    SavedVolume {
        name: volume.id.to_string(),
        node: volume.current.as_ref().map_or("", |copy| disks::hostname(view, copy)).into(),
        backup_id: backup.map_or("", |backup| backup.id.short()).into(),
        taken_at: backup.map(|backup| records::date(view, backup).into()),
        size_bytes: backup.and_then(|backup| backup.snapshot(&volume.id)).map_or(0, |saved| saved.size_bytes),
    }
}

pub(super) fn progress(losses: Losses<'_>, notes: Vec<String>) -> Report {
    let operations = losses.view.volume_operations().unfinished();
    let restores = operations.filter(|operation| matches!(operation.kind, OperationKind::Restore(_)));
    Report {
        notes,
        missing_images: losses.images().map(|image| (image.id.to_string(), image.name().into())).collect(),
        operation_ids: restores.map(|operation| operation.id.to_string()).collect(),
        ..Report::default()
    }
}

/// The report after the last step.
pub(super) fn result(losses: Losses<'_>) -> Report {
    let mut obstacles = BTreeSet::from_iter(stranded_services(losses.view).into_iter().map(stranded));
    obstacles.extend(losses.volumes().map(|volume| match restores::plan(losses, volume) {
        Ok(_) => format!("{} is not restored yet", listing::subject(volume)),
        Err(advice) => advice,
    }));
    obstacles.extend(losses.images().map(|image| {
        format!("no node has the image {}: push or build it again, or remove it", image.name())
    }));

    Report {
        obstacles: obstacles.into_iter().collect(),
        service_ids: runnable_services(losses).iter().map(|service| service.id.to_string()).collect(),
        ..progress(losses, last_notes(losses))
    }
}

fn stranded(service: &Service) -> String {
    let name = service.name();
    match service.spec.task.placement.constraints.join(", ").as_str() {
        "" => format!("no node can run service {name}: add one with the platform of its image"),
        constraints => format!(
            "no node meets the constraints of service {name} ({constraints}): add or label one, or run \
             \"swarmctl service update --constraint-rm\""
        ),
    }
}

/// The services that wait for nothing that is lost, not even through their dependencies.
fn runnable_services(losses: Losses<'_>) -> Vec<&Service> {
    let view = losses.view;
    let lacks_something = |task: &Task| {
        let mut images = task.swarm_images().filter_map(|digest| view.swarm_images().get(&digest.into()));
        losses.volume_of(task).is_some() || images.any(|image| losses.has_image(image))
    };

    let (mut blocked, mut runnable): (Vec<_>, Vec<_>) = expected_services(view)
        .partition(|service| view.tasks().by_service(&service.id).any(|task| lacks_something(task)));
    blocked.extend(stranded_services(view));

    while let Some(name) = blocked.pop().map(Service::name) {
        blocked.extend(runnable.extract_if(.., |service| {
            service.name() == name
                || service.spec.task.namespace_owner().is_some_and(|owner| owner == name)
                || service.spec.dependencies.iter().any(|dependency| dependency.service == name)
        }));
    }
    runnable
}

/// Names the data of lost nodes that the inventory of the last backup of everything has, and that no backup holds.
fn left_out(losses: Losses<'_>) -> Vec<String> {
    let backups = losses.view.backups().iter().filter(|it| it.scope == BackupScope::Everything);
    let parts = backups.max_by_key(|backup| backup.started_at).into_iter().flat_map(|backup| &backup.parts);
    let lost = parts.filter(|part| part.place.as_ref().is_some_and(|place| losses.has_copy(place)));
    lost.filter_map(|part| Some(format!("Not recovered: {}.", part.omission()?))).collect()
}

fn last_notes(losses: Losses<'_>) -> Vec<String> {
    let Losses { view, recovery } = losses;
    let mut notes = Vec::from_iter(losses.nodes().map(|node| {
        format!(
            "Node {} is down. If no machine is to take its place, run \"swarmctl node rm {}\".",
            node.name(),
            node.id
        )
    }));
    notes.extend(left_out(losses));

    if recovery.is_rehearsal {
        let stopped = view.services().iter().filter(|service| rehearsal::leaks(view, &service.spec.task));
        notes.extend(stopped.map(|service| {
            format!(
                "Service {} is stopped, since it would share a network or a volume with the original.",
                service.name()
            )
        }));
    }
    notes
}
