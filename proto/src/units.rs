//! Prints and parses amounts in the units in which users write them.

use std::time::Duration;

/// Prints a duration so that it can be parsed again, for example `2160h` or `1m30s`.
pub fn duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let parts = [
        (seconds / 3600, "h"),
        (seconds / 60 % 60, "m"),
        (seconds % 60, "s"),
        (u64::from(duration.subsec_millis()), "ms"),
        (u64::from(duration.subsec_micros() % 1000), "us"),
        (u64::from(duration.subsec_nanos() % 1000), "ns"),
    ];
    let parts = parts.iter().filter(|(number, _)| *number > 0);
    let text: Vec<String> = parts.map(|(number, unit)| format!("{number}{unit}")).collect();
    if text.is_empty() { "0s".into() } else { text.concat() }
}

/// Parses a duration such as `1h30m`. The library gets one term at a time, because it panics if their sum overflows.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let (mut sum, mut rest) = (Duration::ZERO, text.trim());
    loop {
        let behind = rest[rest.find(char::is_alphabetic)?..].trim_start_matches(char::is_alphabetic);
        let term = &rest[..rest.len() - behind.len()];
        // Docker also takes `.5s`.
        let zero = if term.starts_with('.') { "0" } else { "" };
        sum = sum.saturating_add(humantime::parse_duration(&format!("{zero}{term}")).ok()?);
        rest = behind.trim_start();
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

/// Prints billionths of a CPU, for example `0.5 CPU`.
pub fn cpus(nano_cpus: u64) -> String {
    const NANOS: u64 = 1_000_000_000;
    let decimal = format!("{}.{:09}", nano_cpus / NANOS, nano_cpus % NANOS);
    format!("{} CPU", decimal.trim_end_matches('0').trim_end_matches('.'))
}

/// Prints a size without rounding it, for example `5 MiB` or `512 bytes`.
pub fn bytes(bytes: u64) -> String {
    let unit = [(1 << 20, "MiB"), (1 << 10, "KiB")].into_iter().find(|(size, _)| bytes.is_multiple_of(*size));
    let (size, name) = unit.unwrap_or((1, "bytes"));
    format!("{} {name}", bytes / size)
}

/// Prints a measured size with about three digits, for example `1.25 GiB`.
pub fn rounded_bytes(bytes: f32) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let exponent = ((bytes.max(1.0).log2() / 10.0) as usize).min(UNITS.len() - 1);
    format!("{} {}", rounded(bytes.round() / 1024_f32.powi(exponent as i32)), UNITS[exponent])
}

/// Prints a measured number with about three digits, and at most two decimals.
pub fn rounded(number: f32) -> String {
    let scale = match number {
        ..10.0 => 100.0,
        ..100.0 => 10.0,
        _ => 1.0,
    };
    ((number * scale).round() / scale).to_string()
}

/// Parses a size such as `512m`. The suffixes k, m, g, t and p are powers of 1024, in upper or lower case, also as `kb`,
/// `Ki` or `KiB`.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    let invalid =
        || format!("{text:?} is not a size: expected a number with b, k, m, g or t behind it, such as 512m");
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = text[number.len()..].to_ascii_lowercase();
    let is_unit = |prefix: &&str| matches!(unit.strip_prefix(*prefix), Some("b" | "i" | "ib" | ""));
    let exponent = match unit.as_str() {
        "" | "b" => 0,
        _ => 1 + ["k", "m", "g", "t", "p"].iter().position(is_unit).ok_or_else(invalid)?,
    };
    let bytes = number.trim_end().parse::<f64>().map_err(|_| invalid())? * (1_u64 << (10 * exponent)) as f64;
    // The protocol has an i64 for sizes.
    if (0.0..9.2e18).contains(&bytes) { Ok(bytes as u64) } else { Err(invalid()) }
}

impl std::fmt::Display for crate::volume::Size {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let qualifier = if self.is_lower_bound { "over " } else { "" };
        write!(f, "{qualifier}{}", rounded_bytes(self.bytes as f32))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_have_their_unit() {
        assert_eq!([1_000_000, 10_000_000_000].map(cpus), ["0.001 CPU", "10 CPU"]);
        assert_eq!([512, 2048, 5 << 20].map(bytes), ["512 bytes", "2 KiB", "5 MiB"]);
        assert_eq!([0, 500, 90_000_000].map(Duration::from_micros).map(duration), ["0s", "500us", "1m30s"]);
    }
}
