//! Lists and drops the placements of volumes. The scheduler makes them.

use proto::model::VolumeName;
use proto::wire::{
    ListVolumePlacementsRequest, ListVolumePlacementsResponse, RemoveVolumePlacementRequest,
    RemoveVolumePlacementResponse,
};
use tonic::Status;

use super::Control;
use crate::error::{Error, status};

pub(super) async fn list(
    api: &Control,
    _: ListVolumePlacementsRequest,
) -> Result<ListVolumePlacementsResponse, Status> {
    let view = api.store.view();
    let placements = view.volume_placements().map(|placement| (&**placement).into());
    Ok(ListVolumePlacementsResponse { placements: placements.collect() })
}

pub(super) async fn remove(
    api: &Control,
    request: RemoveVolumePlacementRequest,
) -> Result<RemoveVolumePlacementResponse, Status> {
    let volume = VolumeName::from(request.volume);
    let removed = api.store.update(|tx| {
        let node = tx.volume_placement(&volume).map(|placement| placement.node.as_str());
        if !node.is_some_and(|node| request.node_id.is_empty() || request.node_id == node) {
            return Err(Error::not_found("placement of volume", &volume));
        }
        tx.remove(&volume);
        Ok(())
    });
    removed.await.map_err(status)?;
    Ok(RemoveVolumePlacementResponse {})
}
