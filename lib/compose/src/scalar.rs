//! Converts single values to the types of their keys, and prints them as Compose does.
//!
//! A variable always yields text, so each type accepts text too.

use std::time::Duration;

use proto::units;

use crate::node::Value;

/// Gives a scalar without quotes the type that YAML implies. As in YAML 1.1, a leading zero means octal.
pub(crate) fn implied(plain: &str) -> Value {
    match plain {
        "true" | "True" | "TRUE" => return Value::Bool(true),
        "false" | "False" | "FALSE" => return Value::Bool(false),
        _ => {}
    }
    let digits = plain.replace('_', "");
    let unsigned = digits.strip_prefix(['-', '+']).unwrap_or(&digits);
    if plain.starts_with('_') || !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return Value::Text(plain.into());
    }
    let (radix, magnitude) = match unsigned.split_at_checked(2) {
        Some(("0x" | "0X", rest)) => (16, rest),
        Some(("0o" | "0O", rest)) => (8, rest),
        Some(("0b" | "0B", rest)) => (2, rest),
        _ => (if unsigned.starts_with('0') { 8 } else { 10 }, unsigned),
    };
    let sign = &digits[..digits.len() - unsigned.len()];
    match (i64::from_str_radix(&format!("{sign}0{magnitude}"), radix), digits.parse::<f64>()) {
        (Ok(integer), _) if !magnitude.is_empty() => Value::Integer(integer),
        (_, Ok(decimal)) if decimal.is_finite() => Value::Decimal(decimal),
        _ => Value::Text(plain.into()),
    }
}

/// `None` for null, a list or a mapping.
pub(crate) fn text(value: &Value) -> Option<String> {
    match value {
        Value::Text(text) => Some(text.clone()),
        Value::Plain(plain) => text(&implied(plain)),
        Value::Bool(value) => Some(value.to_string()),
        Value::Integer(value) => Some(value.to_string()),
        Value::Decimal(value) => Some(print_decimal(*value)),
        Value::Null | Value::List(_) | Value::Map(_) => None,
    }
}

pub(crate) fn boolean(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Ok(true),
        "false" | "no" | "n" | "off" => Ok(false),
        _ => Err(format!("expected true or false, found {text:?}")),
    }
}

pub(crate) fn integer(text: &str) -> Result<i64, String> {
    text.parse().map_err(|_| format!("expected a whole number, found {text:?}"))
}

pub(crate) fn decimal(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number: &f64| number.is_finite());
    number.ok_or_else(|| format!("expected a number, found {text:?}"))
}

/// A size in bytes. -1 means unlimited.
pub(crate) fn bytes(text: &str) -> Result<String, String> {
    text.parse::<i64>().map(|bytes| bytes.to_string()).or_else(|_| Ok(units::parse_bytes(text)?.to_string()))
}

pub(crate) fn duration(text: &str) -> Result<String, String> {
    let duration = if text == "0" { Some(Duration::ZERO) } else { units::parse_duration(text) };
    // Compose counts nanoseconds in an i64.
    let duration = duration.filter(|duration| i64::try_from(duration.as_nanos()).is_ok());
    duration
        .map(print_duration)
        .ok_or_else(|| format!("expected a duration such as 10s or 1h30m, found {text:?}"))
}

/// A number is taken as it is, and a text as octal, so `0440` and `"440"` are the same.
pub(crate) fn file_mode(text: &str, is_number: bool) -> Result<String, String> {
    let mode = u32::from_str_radix(text.trim_start_matches("0o"), if is_number { 10 } else { 8 });
    mode.map(|mode| format!("0{mode:o}"))
        .map_err(|_| format!("expected a file mode such as 0440, found {text:?}"))
}

/// Formats a number as Go does: `0.5`, but `1e+06`.
fn print_decimal(number: f64) -> String {
    let scientific = format!("{number:e}");
    match scientific
        .split_once('e')
        .and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?)))
    {
        Some((digits, exponent)) if !(-4..6).contains(&exponent) => format!("{digits}e{exponent:+03}"),
        _ => number.to_string(),
    }
}

/// Formats a duration as Go does: `1h0m0s`, `1.5s` or `100ms`.
fn print_duration(duration: Duration) -> String {
    let fraction = |nanos: u128, digits: usize| {
        let unit = 10_u128.pow(digits as u32);
        format!("{}.{:0digits$}", nanos / unit, nanos % unit)
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned()
    };
    let (nanos, minutes) = (duration.as_nanos(), duration.as_secs() / 60);
    let seconds = fraction(nanos % 60_000_000_000, 9);
    match (minutes, nanos) {
        (60.., _) => format!("{}h{}m{seconds}s", minutes / 60, minutes % 60),
        (1.., _) => format!("{minutes}m{seconds}s"),
        (_, 1..1_000) => format!("{nanos}ns"),
        (_, 1_000..1_000_000) => format!("{}µs", fraction(nanos, 3)),
        (_, 1_000_000..1_000_000_000) => format!("{}ms", fraction(nanos, 6)),
        _ => format!("{seconds}s"),
    }
}
