//! Converts a stack's settings for its data, and its checkpoints.

use std::collections::BTreeMap;

use super::enums::enum_in;
use super::scalar::{duration, duration_out, optional_id, required, time_in, time_out};
use super::{Error, Within};
use crate::model::{BackupScheduleSpec, Checkpoint, DataStep, StandbyPolicy, StorageSpec};
use crate::stack as wire;

impl TryFrom<wire::StorageSpec> for StorageSpec {
    type Error = Error;

    fn try_from(spec: wire::StorageSpec) -> Result<Self, Error> {
        Ok(Self {
            volumes: by_volume_in(spec.volumes)?,
            stack_standby: spec
                .stack_standby
                .map(StandbyPolicy::try_from)
                .transpose()
                .within("stack_standby")?,
            stack_backup: spec.stack_backup.map(BackupScheduleSpec::try_from).transpose()?,
            volume_backups: by_volume_in(spec.volume_backups)?,
            takes_checkpoints: spec.takes_checkpoints,
            checkpoint_keep: duration("checkpoint_keep", spec.checkpoint_keep)?,
        })
    }
}

impl StorageSpec {
    /// Returns `None` if the project has no such settings.
    pub fn to_wire(&self) -> Option<wire::StorageSpec> {
        (*self != Self::default()).then(|| wire::StorageSpec {
            volumes: self.volumes.iter().map(|(name, it)| (name.clone(), it.into())).collect(),
            stack_standby: self.stack_standby.as_ref().map(Into::into),
            stack_backup: self.stack_backup.as_ref().map(Into::into),
            volume_backups: self.volume_backups.iter().map(|(name, it)| (name.clone(), it.into())).collect(),
            takes_checkpoints: self.takes_checkpoints,
            checkpoint_keep: self.checkpoint_keep.and_then(duration_out),
        })
    }
}

fn by_volume_in<T, U>(values: BTreeMap<String, T>) -> Result<BTreeMap<String, U>, Error>
where
    U: TryFrom<T, Error = Error>,
{
    let mut converted = BTreeMap::new();
    for (name, value) in values {
        let value = U::try_from(value).within(&format!("volumes[{name}]"))?;
        converted.insert(name, value);
    }
    Ok(converted)
}

impl TryFrom<wire::Checkpoint> for Checkpoint {
    type Error = Error;

    fn try_from(checkpoint: wire::Checkpoint) -> Result<Self, Error> {
        Ok(Self {
            copies: checkpoint.copy_ids.into_iter().map(Into::into).collect(),
            taken_at: required("taken_at", time_in("taken_at", checkpoint.taken_at)?)?,
            expires_at: required("expires_at", time_in("expires_at", checkpoint.expires_at)?)?,
        })
    }
}

impl From<&Checkpoint> for wire::Checkpoint {
    fn from(checkpoint: &Checkpoint) -> Self {
        Self {
            copy_ids: checkpoint.copies.iter().map(ToString::to_string).collect(),
            taken_at: time_out(checkpoint.taken_at),
            expires_at: time_out(checkpoint.expires_at),
        }
    }
}

impl TryFrom<wire::DataStep> for DataStep {
    type Error = Error;

    fn try_from(step: wire::DataStep) -> Result<Self, Error> {
        Ok(Self {
            kind: enum_in::<wire::data_step::Kind, _>("kind", step.kind)?,
            revision: step.revision,
            operations: step.operation_ids.into_iter().map(Into::into).collect(),
            failure: optional_id(step.failure),
        })
    }
}

impl From<&DataStep> for wire::DataStep {
    fn from(step: &DataStep) -> Self {
        Self {
            kind: wire::data_step::Kind::from(step.kind).into(),
            revision: step.revision,
            operation_ids: step.operations.iter().map(ToString::to_string).collect(),
            failure: step.failure.clone().unwrap_or_default(),
        }
    }
}
