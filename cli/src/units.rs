//! Parses and prints sizes, CPUs, durations, times and `key=value` pairs as Docker writes them.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use swarm_client::time;

pub use proto::units::duration as exact;

pub use docker_json::timestamp;
pub use docker_json::units::age;
pub use proto::units::parse_bytes as bytes;

/// Parses a number of CPUs such as `0.5`, in billionths of a CPU.
pub fn nano_cpus(text: &str) -> Result<u64, String> {
    let invalid = || format!("{text:?} is not a number of CPUs: expected a decimal such as 0.5");
    let cpus: f64 = text.parse().map_err(|_| invalid())?;
    if !(0.0..1e6).contains(&cpus) {
        return Err(invalid());
    }
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range was checked")]
    Ok((cpus * 1e9).round() as u64)
}

/// Parses a share of a whole, such as `0.2`.
pub fn ratio(text: &str) -> Result<f32, String> {
    let ratio = text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio.ok_or_else(|| format!("{text:?}: expected a decimal from 0 to 1, such as 0.2"))
}

/// Parses a duration such as `10s`, `1h30m` or `500ms`.
pub fn duration(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let sum = proto::units::parse_duration(text).ok_or_else(|| {
        format!("{text:?} is not a duration: expected a number with a unit, such as 10s or 1h30m")
    })?;
    // The protocol has an i64 for the seconds.
    if i64::try_from(sum.as_secs()).is_err() {
        return Err(format!("{text:?} is too long: a duration can be at most 10,000 years"));
    }
    Ok(sum)
}

/// Parses a [point in time](time::parse). Returns the seconds since 1970 with their fraction, as the Engine API takes them.
pub fn unix_time(text: &str) -> Result<String, time::Error> {
    let since = time::parse(text)?.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    // The API takes 0 for no time at all.
    Ok(if text == "0" { text.into() } else { format!("{}.{:09}", since.as_secs(), since.subsec_nanos()) })
}

/// Parses `key=value`. A key alone has an empty value.
pub fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("{text:?} has no key: expected key=value"));
    }
    Ok((key.into(), value.into()))
}

pub fn map(pairs: &[(String, String)]) -> BTreeMap<String, String> {
    pairs.iter().cloned().collect()
}

pub fn ago(time: SystemTime, now: SystemTime) -> String {
    format!("{} ago", age(now.duration_since(time).unwrap_or_default()))
}

/// Prints a size such as `12.3MB`, in powers of 1000 as Docker does for images.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "kB", "MB", "GB", "TB"];
    #[allow(clippy::cast_precision_loss, reason = "three digits are shown")]
    let mut number = bytes as f64;
    let mut unit = 0;
    while number >= 1000.0 && unit + 1 < UNITS.len() {
        number /= 1000.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes}B") } else { format!("{number:.1}{}", UNITS[unit]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_suffixes() {
        assert_eq!(bytes("512m"), Ok(512 << 20));
        assert_eq!(bytes("1.5GiB"), Ok(3 << 29));
        assert_eq!(bytes("512 MB"), Ok(512 << 20));
        assert_eq!(bytes("100"), Ok(100));
        for wrong in ["", "m", "-1m", "1x", "1e30"] {
            assert!(bytes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn times_become_seconds_since_1970() {
        assert_eq!(unix_time("0").as_deref(), Ok("0"));
        assert_eq!(unix_time("1970-01-01T01:00:10.5+01:00").as_deref(), Ok("10.500000000"));
        assert!(unix_time("10m").is_ok() && unix_time("yesterday").is_err() && unix_time("").is_err());
    }

    #[test]
    fn cpus_are_decimals() {
        assert_eq!(nano_cpus("0.5"), Ok(500_000_000));
        assert!(nano_cpus("-1").is_err() && nano_cpus("NaN").is_err() && nano_cpus("two").is_err());
    }

    #[test]
    fn durations_have_the_syntax_of_go() {
        assert_eq!(duration("2160h0m0s"), Ok(Duration::from_secs(2160 * 3600)));
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration(".5s"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("1 day 2h"), Ok(Duration::from_secs(26 * 3600)));
        for wrong in ["", "s", "10", "1s0", "-1s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
        for text in ["2160h", "1m30s", "1h500ms", "1s2us3ns", "0s"] {
            assert_eq!(exact(duration(text).unwrap()), text);
        }
    }

    #[test]
    fn ages_and_sizes_are_short() {
        assert_eq!(age(Duration::from_secs(75)), "About a minute");
        assert_eq!(age(Duration::from_secs(3 * 86_400)), "3 days");
        assert_eq!(size(1_234_567), "1.2MB");
        assert_eq!(size(12), "12B");
    }

    #[test]
    fn durations_that_the_protocol_cannot_hold_are_refused() {
        for text in ["9223372036854775808s", "18446744073709551615s1000ms"] {
            assert!(duration(text).unwrap_err().contains("too long"), "{text}");
        }
    }
}
