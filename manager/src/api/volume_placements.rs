//! Lists and drops the placements of volumes, as releases since 0.2 know them. `volumes` serves the whole objects.

use proto::model::{Task, TaskState, VolumeKind, VolumeName};
use proto::wire::{
    ListVolumePlacementsRequest, ListVolumePlacementsResponse, RemoveVolumePlacementRequest,
    RemoveVolumePlacementResponse, VolumePlacement,
};
use raft_store::Tables;
use tonic::Status;

use super::Control;
use crate::error::{Error, status};
use crate::features::copies::operations::lifecycle;
use crate::rules::volumes::affinity::{self, Affinity};
use crate::rules::volumes::{disks, edit, listing};

pub(super) async fn list(
    api: &Control,
    _: ListVolumePlacementsRequest,
) -> Result<ListVolumePlacementsResponse, Status> {
    let view = api.store.view();
    let placed =
        view.volumes().iter().filter(|volume| volume.current.is_some() && volume.kind.host_path().is_none());
    let placements = placed.map(|volume| {
        let VolumePlacement { id, meta, node_id, hostname, created, .. } = (&**volume).into();
        VolumePlacement { id, meta, node_id, hostname, created, ..VolumePlacement::default() }
    });
    Ok(ListVolumePlacementsResponse { placements: placements.collect() })
}

pub(super) async fn remove(
    api: &Control,
    request: RemoveVolumePlacementRequest,
) -> Result<RemoveVolumePlacementResponse, Status> {
    let volume = VolumeName::from(request.volume);
    let removed = api.store.update(&api.actor, |tx| {
        if request.node_id.is_empty() {
            lifecycle::check_idle(tx, &volume)?;
            check_at_rest(tx, &volume)?;
            edit::release(tx, &volume)
        } else if edit::drop_copy(tx, &volume, &request.node_id.as_str().into()) {
            Ok(())
        } else {
            Err(Error::not_found("placement of volume", &volume))
        }
    });
    removed.await.map_err(status)?;

    match request.node_id.as_str() {
        "" => {
            tracing::info!(%volume, "a user has released a volume, so its next task may start with an empty one");
        }
        node => tracing::info!(%volume, node, "forgot a copy of a volume, since a user has deleted it"),
    }
    Ok(RemoveVolumePlacementResponse {})
}

/// The copy of a project's files is released once the project has its data, which a running task would outdate.
fn check_at_rest(view: &Tables, name: &VolumeName) -> Result<(), Error> {
    let Some(volume) = view.volumes().get(name) else { return Ok(()) };
    let Some(node) = disks::node_of(view, volume).filter(|node| !disks::is_down_or_drained(view, Some(node)))
    else {
        return Ok(());
    };
    let writes_to_copy = |task: &Task| {
        let is_copy = matches!(volume.kind, VolumeKind::ProjectFolder { .. })
            || affinity::slot_affinity(volume, &task.spec) == Affinity::Preferred;
        is_copy && affinity::written(view, task).contains(name)
    };

    let mut running = view.tasks().by_node(&node.id).filter(|task| task.status.state == TaskState::Running);
    match running.find(|task| writes_to_copy(task)) {
        Some(task) => Err(Error::Precondition(format!(
            "service {} still writes to {}: run \"{}\" before you copy its data and release it",
            task.service_annotations.name,
            listing::subject(volume),
            listing::stop_command(view, task)
        ))),
        None => Ok(()),
    }
}
