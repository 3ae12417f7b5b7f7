//! Converts upgrades.

use super::Error;
use super::enums::enum_in;
use super::scalar::{id, meta_in, meta_out, required};
use crate::model::Upgrade;
use crate::upgrade as wire;

impl TryFrom<wire::Upgrade> for Upgrade {
    type Error = Error;

    fn try_from(upgrade: wire::Upgrade) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", upgrade.id)?,
            meta: meta_in(upgrade.meta)?,
            version: upgrade.version,
            index: upgrade.index,
            signature: upgrade.signature,
            timing: required("timing", upgrade.timing)?,
            sources: upgrade.sources,
            steps: upgrade.steps,
            state: enum_in::<wire::State, _>("state", upgrade.state)?,
            error: upgrade.error,
        })
    }
}

impl From<&Upgrade> for wire::Upgrade {
    fn from(upgrade: &Upgrade) -> Self {
        Self {
            id: upgrade.id.to_string(),
            meta: meta_out(&upgrade.meta),
            version: upgrade.version.clone(),
            index: upgrade.index.clone(),
            signature: upgrade.signature.clone(),
            timing: Some(upgrade.timing),
            sources: upgrade.sources.clone(),
            steps: upgrade.steps.clone(),
            state: upgrade.state.into(),
            error: upgrade.error.clone(),
        }
    }
}
