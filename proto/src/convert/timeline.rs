//! Converts the timeline.

use std::time::SystemTime;

use super::Error;
use super::scalar::{
    duration_or_zero, duration_out, each, id, meta_in, meta_out, required, time_in, time_out,
};
use crate::model::{ClockCorrection, TimeGap, Timeline};
use crate::store as wire;
use crate::store::timeline::{Correction, Gap};

impl TryFrom<wire::Timeline> for Timeline {
    type Error = Error;

    fn try_from(timeline: wire::Timeline) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", timeline.id)?,
            meta: meta_in(timeline.meta)?,
            seen_until: time("seen_until", timeline.seen_until)?,
            gaps: each("gaps", timeline.gaps, gap_in)?,
            corrections: each("corrections", timeline.corrections, correction_in)?,
        })
    }
}

impl From<&Timeline> for wire::Timeline {
    fn from(timeline: &Timeline) -> Self {
        let gap = |gap: &TimeGap| Gap { from: time_out(gap.from), to: time_out(gap.to) };
        let correction = |correction: &ClockCorrection| Correction {
            since: time_out(correction.since),
            seen_at: time_out(correction.seen_at),
            lead: duration_out(correction.lead),
        };

        Self {
            id: timeline.id.to_string(),
            meta: meta_out(&timeline.meta),
            seen_until: time_out(timeline.seen_until),
            gaps: timeline.gaps.iter().map(gap).collect(),
            corrections: timeline.corrections.iter().map(correction).collect(),
        }
    }
}

fn gap_in(gap: Gap) -> Result<TimeGap, Error> {
    Ok(TimeGap { from: time("from", gap.from)?, to: time("to", gap.to)? })
}

fn correction_in(correction: Correction) -> Result<ClockCorrection, Error> {
    Ok(ClockCorrection {
        since: time("since", correction.since)?,
        seen_at: time("seen_at", correction.seen_at)?,
        lead: duration_or_zero("lead", correction.lead)?,
    })
}

fn time(field: &str, time: Option<prost_types::Timestamp>) -> Result<SystemTime, Error> {
    required(field, time_in(field, time)?)
}
