//! Converts standbys, and the settings of volumes.

use super::scalar::{
    duration, duration_or_zero, duration_out, id, meta_in, meta_out, optional_id, time_in, time_out,
};
use super::{Error, Within};
use crate::model::{CopySettings, Failover, History, HistoryPolicy, Standby, StandbyPolicy, VolumeSettings};
use crate::{copy, standby as wire, units};

const MAX_NODES: usize = 64;
const MAX_NODE_NAME_BYTES: usize = 255;

impl TryFrom<wire::Standby> for Standby {
    type Error = Error;

    fn try_from(standby: wire::Standby) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", standby.id)?,
            meta: meta_in(standby.meta)?,
            node: id("node_id", standby.node_id)?,
            anchor: id("anchor", standby.anchor)?,
            volumes: standby.volumes.into_iter().map(|(name, epoch)| (name.into(), epoch)).collect(),
            as_of: time_in("as_of", standby.as_of)?,
            is_superseded: standby.is_superseded,
            sent_bytes: standby.sent_bytes,
            failure: optional_id(standby.failure),
            missing_volume: optional_id(standby.missing_volume),
            due_at: time_in("due_at", standby.due_at)?,
            history: standby.history.map(history_in).transpose().within("history")?,
        })
    }
}

impl From<&Standby> for wire::Standby {
    fn from(standby: &Standby) -> Self {
        Self {
            id: standby.id.to_string(),
            meta: meta_out(&standby.meta),
            node_id: standby.node.to_string(),
            anchor: standby.anchor.to_string(),
            volumes: standby.volumes.iter().map(|(name, epoch)| (name.to_string(), *epoch)).collect(),
            filled_volumes: Vec::new(),
            as_of: standby.as_of.and_then(time_out),
            is_superseded: standby.is_superseded,
            sent_bytes: standby.sent_bytes,
            failure: standby.failure.clone().unwrap_or_default(),
            missing_volume: standby.missing_volume.as_ref().map(ToString::to_string).unwrap_or_default(),
            due_at: standby.due_at.and_then(time_out),
            history: standby.history.as_deref().map(history_out),
        }
    }
}

fn history_in(history: wire::History) -> Result<Box<History>, Error> {
    let policy = history.policy.unwrap_or_default().try_into()?;
    Ok(Box::new(History { policy, state: history.state.ok_or(history.failure) }))
}

fn history_out(History { policy, state }: &History) -> wire::History {
    wire::History {
        policy: Some((*policy).into()),
        state: state.clone().ok(),
        failure: state.clone().err().unwrap_or_default(),
    }
}

impl TryFrom<copy::HistoryPolicy> for HistoryPolicy {
    type Error = Error;

    fn try_from(policy: copy::HistoryPolicy) -> Result<Self, Error> {
        let keep = duration("keep", policy.keep)?.unwrap_or(Self::DEFAULT_KEEP);
        if keep > Self::MAX_KEEP {
            return Err(Error::invalid("keep", units::duration(keep), "at most 366 days"));
        }
        Ok(Self { keep, limit_bytes: Some(policy.limit_bytes).filter(|bytes| *bytes > 0) })
    }
}

impl From<HistoryPolicy> for copy::HistoryPolicy {
    fn from(policy: HistoryPolicy) -> Self {
        Self { keep: duration_out(policy.keep), limit_bytes: policy.limit_bytes.unwrap_or(0) }
    }
}

impl TryFrom<copy::StandbyPolicy> for StandbyPolicy {
    type Error = Error;

    fn try_from(policy: copy::StandbyPolicy) -> Result<Self, Error> {
        let copy::StandbyPolicy { count, interval, nodes, failover, history } = policy;
        let interval = duration_or_zero("interval", interval)?;

        if count > Self::MAX_COUNT {
            return Err(Error::invalid("count", count, "0 to 4 standbys"));
        }
        if interval < Self::MIN_INTERVAL {
            return Err(Error::invalid("interval", units::duration(interval), "at least 1s"));
        }
        if nodes.len() > MAX_NODES || nodes.iter().any(|name| name.len() > MAX_NODE_NAME_BYTES) {
            return Err(Error::invalid("nodes", nodes.len(), "at most 64 names of up to 255 bytes"));
        }

        let failover = failover.map(failover_in).transpose().within("failover")?;
        let history = HistoryPolicy::try_from(history.unwrap_or_default()).within("history")?;
        Ok(Self { count, interval, nodes, failover, history })
    }
}

impl From<&StandbyPolicy> for copy::StandbyPolicy {
    fn from(policy: &StandbyPolicy) -> Self {
        Self {
            count: policy.count,
            interval: duration_out(policy.interval),
            nodes: policy.nodes.clone(),
            failover: policy.failover.map(|failover| copy::Failover {
                max_age: duration_out(failover.max_age),
                lease: duration_out(failover.lease),
            }),
            history: (policy.history != HistoryPolicy::default()).then(|| policy.history.into()),
        }
    }
}

fn failover_in(failover: copy::Failover) -> Result<Failover, Error> {
    let lease = duration_or_zero("lease", failover.lease)?;
    if !(Failover::MIN_LEASE..=Failover::MAX_LEASE).contains(&lease) {
        return Err(Error::invalid("lease", units::duration(lease), "4s to 10m"));
    }
    Ok(Failover { max_age: duration_or_zero("max_age", failover.max_age)?, lease })
}

impl TryFrom<wire::VolumeSettings> for VolumeSettings {
    type Error = Error;

    fn try_from(settings: wire::VolumeSettings) -> Result<Self, Error> {
        Ok(Self {
            copies: settings.copies.map(copies_in).transpose().within("copies")?,
            standby: settings.standby.map(StandbyPolicy::try_from).transpose().within("standby")?,
            is_excluded: settings.is_excluded,
        })
    }
}

impl From<&VolumeSettings> for wire::VolumeSettings {
    fn from(settings: &VolumeSettings) -> Self {
        Self {
            copies: settings.copies.as_ref().map(copies_out),
            standby: settings.standby.as_ref().map(Into::into),
            is_excluded: settings.is_excluded,
        }
    }
}

fn copies_in(copies: wire::CopySettings) -> Result<CopySettings, Error> {
    Ok(CopySettings {
        options: copies.options.unwrap_or_default().try_into()?,
        keep: duration("keep", copies.keep)?,
        bytes_per_second: copies.bytes_per_second,
    })
}

fn copies_out(copies: &CopySettings) -> wire::CopySettings {
    wire::CopySettings {
        options: Some((&copies.options).into()),
        keep: copies.keep.and_then(duration_out),
        bytes_per_second: copies.bytes_per_second,
    }
}
