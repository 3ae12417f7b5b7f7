//! The readers of values that several tables share.

use std::time::Duration;

use proto::units;

pub fn positive_duration(text: &str) -> Result<Duration, String> {
    let duration = units::parse_duration(text).filter(|duration| !duration.is_zero());
    duration.ok_or_else(|| format!("expected a duration such as 30s, 5m or 48h, found {text:?}"))
}

pub(crate) fn some<T>(field: &mut Option<T>, value: Result<T, String>) -> Result<(), String> {
    *field = Some(value?);
    Ok(())
}
