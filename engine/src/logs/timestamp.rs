//! Formats time stamps as Docker's logs and containerd's labels have them: RFC 3339 in UTC, with nanoseconds.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns a text such as `2026-11-24T05:49:31.348798948Z`. Times before 1970, such as the zero time of programs in Go,
/// become 1970.
pub fn format(time: SystemTime) -> String {
    humantime::format_rfc3339_nanos(time.max(UNIX_EPOCH)).to_string()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn nanoseconds_are_always_written() {
        let time = UNIX_EPOCH + Duration::from_secs(951_782_400);
        assert_eq!(format(time), "2000-02-29T00:00:00.000000000Z");
        assert_eq!(humantime::parse_rfc3339(&format(time)), Ok(time));
        assert_eq!(format(UNIX_EPOCH - Duration::from_nanos(1)), "1970-01-01T00:00:00.000000000Z");
    }
}
