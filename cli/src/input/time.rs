//! Reads the points in time that `swarmctl` evaluates itself or sends to the managers.

use std::time::{Duration, SystemTime};

use crate::units;

/// Parses all that `units::unix_time` does, and a time in UTC such as `2026-01-31 12:00:00`.
pub fn parse(text: &str) -> Result<SystemTime, String> {
    if let Ok(time) = humantime::parse_rfc3339_weak(text) {
        return Ok(time);
    }
    let number = units::unix_time(text)?;
    let (seconds, fraction) = number.split_once('.').unwrap_or((&number, ""));
    let since = seconds.parse().ok().zip(format!("{fraction:0<9.9}").parse().ok());
    let time =
        since.and_then(|(seconds, nanos)| SystemTime::UNIX_EPOCH.checked_add(Duration::new(seconds, nanos)));
    time.ok_or_else(|| format!("{text:?} is too far in the future: expected seconds since 1970"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_time_may_be_a_duration_before_now() {
        assert!(parse("10m").unwrap() < SystemTime::now());
        assert!(parse("yesterday").is_err() && parse("99999999999999999999").is_err());
    }

    proptest! {
        #[test]
        fn all_forms_mean_the_same(seconds: u32, nanos in 0..1_000_000_000_u32) {
            let time = SystemTime::UNIX_EPOCH + Duration::new(seconds.into(), nanos);
            let printed = units::timestamp(time);
            let forms = [format!("{seconds}.{nanos:09}"), printed.replace('Z', "+00:00"), printed.replace('T', " ")];
            for text in forms {
                prop_assert_eq!(parse(&text), Ok(time));
            }
        }
    }
}
