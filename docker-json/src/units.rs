//! Sizes and ages in Docker's notation.

use std::time::Duration;

/// Parses a size such as `512m`, in bytes. The suffixes k, m, g and t are powers of 1024, in upper or lower
/// case, also as `kb` or `KiB`.
pub fn bytes(text: &str) -> Result<u64, String> {
    let invalid =
        || format!("{text:?} is not a size: expected a number with b, k, m, g or t behind it, such as 512m");
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let exponent = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 1,
        "m" | "mb" | "mib" => 2,
        "g" | "gb" | "gib" => 3,
        "t" | "tb" | "tib" => 4,
        _ => return Err(invalid()),
    };
    let number: f64 = digits.trim_end().parse().map_err(|_| invalid())?;
    let bytes = number * 1024_f64.powi(exponent);
    // The protocol has an i64 for sizes.
    if !(0.0..9.2e18).contains(&bytes) {
        return Err(invalid());
    }
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range was checked")]
    Ok(bytes as u64)
}

/// Prints a duration as Docker does, for example `3 minutes`.
pub fn age(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match () {
        () if seconds < 1 => "Less than a second".into(),
        () if seconds == 1 => "1 second".into(),
        () if seconds < 60 => format!("{seconds} seconds"),
        () if minutes == 1 => "About a minute".into(),
        () if minutes < 60 => format!("{minutes} minutes"),
        () if hours == 1 => "About an hour".into(),
        () if hours < 48 => format!("{hours} hours"),
        () if days < 14 => format!("{days} days"),
        () if days < 60 => format!("{} weeks", days / 7),
        () => format!("{} months", days / 30),
    }
}
