//! Finds the times of a schedule in the swarm's time.

use std::time::{Duration, SystemTime};

use proto::model::Schedule;

/// Two readings of the lead differ by less than this, which must not bring a time back that was dealt with.
const LEAD_PRECISION: Duration = Duration::from_millis(200);

/// A schedule names times of the wall clock. `time` and the result are in the swarm's time, which is ahead by `lead`.
pub(crate) fn next_after(
    schedule: &Schedule,
    time: SystemTime,
    lead: Duration,
) -> Result<SystemTime, proto::convert::Error> {
    let margin = lead.min(LEAD_PRECISION);
    Ok(schedule.next_after(time - lead + margin)? + lead)
}
