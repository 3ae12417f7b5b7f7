//! Reads the points in time of flags, parameters and filters.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?}: expected a duration such as 24h, a time such as 2026-01-31T12:00:00Z, or seconds since 1970")]
pub struct Error(String);

/// Parses seconds since 1970, a date or a time, or a duration before now. A time without a zone is in UTC.
pub fn parse(text: &str) -> Result<SystemTime, Error> {
    parse_at(text, SystemTime::now()).ok_or_else(|| Error(text.into()))
}

fn parse_at(text: &str, now: SystemTime) -> Option<SystemTime> {
    let date = || text.parse::<prost_types::Timestamp>().ok()?.try_into().ok();
    let without_zone = || humantime::parse_rfc3339_weak(text).ok();
    let ago = || now.checked_sub(proto::units::parse_duration(text)?);
    let time = unix_time(text).or_else(date).or_else(without_zone).or_else(ago)?;
    Some(time.max(UNIX_EPOCH))
}

/// Reads seconds with a fraction. A floating-point number would lose the nanoseconds.
fn unix_time(text: &str) -> Option<SystemTime> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let nanos = format!("{fraction:0<9.9}").parse().ok()?;
    UNIX_EPOCH.checked_add(Duration::new(seconds.parse().ok()?, nanos))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn nanos(text: &str) -> Option<u128> {
        let now = UNIX_EPOCH + Duration::from_secs(10_000);
        parse_at(text, now).map(|time| time.duration_since(UNIX_EPOCH).unwrap().as_nanos())
    }

    #[test]
    fn a_time_is_a_number_a_date_or_a_duration() {
        let seconds = [7, 4600, 86_400, 7].map(|seconds| Some(seconds * 1_000_000_000));
        assert_eq!(["7", "1h30m", "1970-01-02", "1970-01-01T01:00:07+01:00"].map(nanos), seconds);
        assert_eq!(
            ["7.5", "1700000000.0000000019"].map(nanos),
            [7_500_000_000, 1_700_000_000_000_000_001].map(Some)
        );
        assert_eq!(["", "soon", "-1", "7.x", "NaN", "1e99", "18446744073709551615"].map(nanos), [None; 7]);
    }

    proptest! {
        #[test]
        fn all_forms_mean_the_same(seconds: u32, nanos in 0..1_000_000_000_u32) {
            let time = UNIX_EPOCH + Duration::new(seconds.into(), nanos);
            let printed = humantime::format_rfc3339_nanos(time).to_string();
            let zoneless = printed.replace('T', " ").replace('Z', "");
            for text in [format!("{seconds}.{nanos:09}"), printed.replace('Z', "+00:00"), zoneless, printed] {
                prop_assert_eq!(parse(&text), Ok(time));
            }
        }
    }
}
