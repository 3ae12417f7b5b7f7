//! Converts the placements of volumes.

use super::Error;
use super::scalar::{id, meta_in, meta_out};
use crate::model::VolumePlacement;
use crate::wire;

impl TryFrom<wire::VolumePlacement> for VolumePlacement {
    type Error = Error;

    fn try_from(placement: wire::VolumePlacement) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", placement.id)?,
            meta: meta_in(placement.meta)?,
            node: id("node_id", placement.node_id)?,
            hostname: placement.hostname,
            is_created: placement.created,
        })
    }
}

impl From<&VolumePlacement> for wire::VolumePlacement {
    fn from(placement: &VolumePlacement) -> Self {
        Self {
            id: placement.id.to_string(),
            meta: meta_out(&placement.meta),
            node_id: placement.node.to_string(),
            hostname: placement.hostname.clone(),
            created: placement.is_created,
        }
    }
}
