//! Converts the targets of notifications.

use super::Error;
use super::enums::enum_in;
use super::scalar::{duration_or_zero, duration_out, id, meta_in, meta_out};
use crate::model::{NotifyTarget, Sensitive};
use crate::notify as wire;

impl TryFrom<wire::Target> for NotifyTarget {
    type Error = Error;

    fn try_from(target: wire::Target) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", target.id)?,
            meta: meta_in(target.meta)?,
            name: target.name,
            kind: enum_in::<wire::TargetKind, _>("kind", target.kind)?,
            url: Sensitive::new(target.url),
            period: duration_or_zero("period", target.period)?,
            delivery: target.delivery.unwrap_or_default(),
        })
    }
}

impl From<&NotifyTarget> for wire::Target {
    fn from(target: &NotifyTarget) -> Self {
        Self {
            id: target.id.to_string(),
            meta: meta_out(&target.meta),
            name: target.name.clone(),
            kind: target.kind.into(),
            url: target.url.expose().clone(),
            period: duration_out(target.period),
            delivery: Some(target.delivery.clone()),
        }
    }
}

impl From<&NotifyTarget> for wire::TargetSummary {
    fn from(target: &NotifyTarget) -> Self {
        Self {
            name: target.name.clone(),
            kind: target.kind.into(),
            period: duration_out(target.period),
            error: target.delivery.error.clone(),
            queued: target.delivery.outbox.len() as u32,
        }
    }
}
