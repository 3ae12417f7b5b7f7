//! Converts the settings and the decisions of the autoscaler.

use super::Error;
use super::enums::enum_in;
use super::scalar::{duration, duration_out, each, required, time_in, time_out};
use crate::model::{Autoscale, ReplicaRange, ScaleTarget, Scaling};
use crate::wire::{self, autoscale};

impl TryFrom<wire::Autoscale> for Autoscale {
    type Error = Error;

    fn try_from(autoscale: wire::Autoscale) -> Result<Self, Error> {
        let target = |autoscale::Target { metric, value }| {
            Ok(ScaleTarget { metric: enum_in::<autoscale::Metric, _>("metric", metric)?, value })
        };
        Ok(Self {
            replicas: ReplicaRange { min: autoscale.min_replicas, max: autoscale.max_replicas },
            targets: each("targets", autoscale.targets, target)?,
            down_delay: duration("down_delay", autoscale.down_delay)?.unwrap_or(Self::DEFAULT_DOWN_DELAY),
        })
    }
}

impl From<&Autoscale> for wire::Autoscale {
    fn from(autoscale: &Autoscale) -> Self {
        let target = |target: &ScaleTarget| autoscale::Target {
            metric: autoscale::Metric::from(target.metric).into(),
            value: target.value,
        };
        Self {
            min_replicas: autoscale.replicas.min,
            max_replicas: autoscale.replicas.max,
            targets: autoscale.targets.iter().map(target).collect(),
            down_delay: duration_out(autoscale.down_delay),
        }
    }
}

impl TryFrom<wire::Scaling> for Scaling {
    type Error = Error;

    fn try_from(wire::Scaling { at, from, to, reason }: wire::Scaling) -> Result<Self, Error> {
        Ok(Self { at: required("at", time_in("at", at)?)?, from, to, reason })
    }
}

impl From<&Scaling> for wire::Scaling {
    fn from(scaling: &Scaling) -> Self {
        Self { at: time_out(scaling.at), from: scaling.from, to: scaling.to, reason: scaling.reason.clone() }
    }
}
