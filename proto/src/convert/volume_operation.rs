//! Converts operations on volumes.

use std::num::NonZeroU64;

use super::Error;
use super::enums::enum_in;
use super::scalar::{
    duration_or_zero, duration_out, id, meta_in, meta_out, optional_id, required, time_in, time_out,
};
use crate::model::{Move, OperationKind, Revert, VolumeOperation};
use crate::operation as wire;
use crate::operation::operation::{Kind, State};

impl TryFrom<wire::Operation> for VolumeOperation {
    type Error = Error;

    fn try_from(operation: wire::Operation) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", operation.id)?,
            meta: meta_in(operation.meta)?,
            stack: optional_id(operation.stack),
            volumes: operation.volumes.into_iter().map(Into::into).collect(),
            kind: kind_in(required("kind", operation.kind)?)?,
            state: enum_in::<State, _>("state", operation.state)?,
            failures: operation.failures,
            error: operation.error,
            retry_at: time_in("retry_at", operation.retry_at)?,
            outcome: operation.outcome,
        })
    }
}

impl From<&VolumeOperation> for wire::Operation {
    fn from(operation: &VolumeOperation) -> Self {
        Self {
            id: operation.id.to_string(),
            meta: meta_out(&operation.meta),
            stack: operation.stack.as_ref().map(ToString::to_string).unwrap_or_default(),
            volumes: operation.volumes.iter().map(ToString::to_string).collect(),
            kind: Some(kind_out(&operation.kind)),
            state: State::from(operation.state).into(),
            failures: operation.failures,
            error: operation.error.clone(),
            retry_at: operation.retry_at.and_then(time_out),
            outcome: operation.outcome.clone(),
        }
    }
}

fn kind_in(kind: Kind) -> Result<OperationKind, Error> {
    Ok(match kind {
        Kind::Move(order) => OperationKind::Move(Move {
            from: id("from_node_id", order.from_node_id)?,
            to: optional_id(order.to_node_id),
            keep: duration_or_zero("keep", order.keep)?,
            bytes_per_second: order.bytes_per_second,
        }),
        Kind::Backup(backup) => OperationKind::Backup(id("backup", backup)?),
        Kind::Restore(restore) => OperationKind::Restore(restore.try_into()?),
        Kind::Verify(verify) => OperationKind::Verify(verify.try_into()?),
        Kind::Revert(revert) => OperationKind::Revert(Revert {
            copy: id("copy_id", revert.copy_id)?,
            point: NonZeroU64::new(revert.point),
            keep: duration_or_zero("keep", revert.keep)?,
            consume: revert.consume,
            source: optional_id(revert.source_volume),
        }),
        Kind::Promotion(standby) => OperationKind::Promotion(id("promotion", standby)?),
        Kind::Refresh(standby) => OperationKind::Refresh(id("refresh", standby)?),
        Kind::Checkpoint(keep) => {
            OperationKind::Checkpoint { keep: duration_or_zero("checkpoint", Some(keep))? }
        }
    })
}

fn kind_out(kind: &OperationKind) -> Kind {
    match kind {
        OperationKind::Move(order) => Kind::Move(wire::Move {
            from_node_id: order.from.to_string(),
            to_node_id: order.to.as_ref().map(ToString::to_string).unwrap_or_default(),
            keep: duration_out(order.keep),
            bytes_per_second: order.bytes_per_second,
        }),
        OperationKind::Backup(backup) => Kind::Backup(backup.to_string()),
        OperationKind::Restore(restore) => Kind::Restore(restore.into()),
        OperationKind::Verify(verify) => Kind::Verify(verify.into()),
        OperationKind::Revert(revert) => Kind::Revert(wire::Revert {
            copy_id: revert.copy.to_string(),
            point: revert.point.map_or(0, NonZeroU64::get),
            keep: duration_out(revert.keep),
            consume: revert.consume,
            source_volume: revert.source.as_ref().map(ToString::to_string).unwrap_or_default(),
        }),
        OperationKind::Promotion(standby) => Kind::Promotion(standby.to_string()),
        OperationKind::Refresh(standby) => Kind::Refresh(standby.to_string()),
        OperationKind::Checkpoint { keep } => Kind::Checkpoint(duration_out(*keep).unwrap_or_default()),
    }
}
