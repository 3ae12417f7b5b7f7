//! Lists and drops the placements of volumes, as releases since 0.2 know them. `volumes` serves the whole objects.

use proto::model::VolumeName;
use proto::wire::{
    ListVolumePlacementsRequest, ListVolumePlacementsResponse, RemoveVolumePlacementRequest,
    RemoveVolumePlacementResponse, VolumePlacement,
};
use tonic::Status;

use super::Control;
use crate::error::{Error, status};
use crate::volumes::edit;

pub(super) async fn list(
    api: &Control,
    _: ListVolumePlacementsRequest,
) -> Result<ListVolumePlacementsResponse, Status> {
    let view = api.store.view();
    let placed =
        view.volumes().filter(|volume| volume.current.is_some() && volume.kind.host_path().is_none());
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
    let removed = api.store.update(|tx| {
        if request.node_id.is_empty() {
            edit::release(tx, &volume)
        } else if edit::drop_copy(tx, &volume, &request.node_id.as_str().into()) {
            Ok(())
        } else {
            Err(Error::not_found("placement of volume", &volume))
        }
    });
    removed.await.map_err(status)?;
    Ok(RemoveVolumePlacementResponse {})
}
