//! Checks the health check of a service. Only the node can tell whether the image has the program.

use std::time::Duration;

use proto::model::HealthCheck;

use super::limits;
use crate::error::Error;

/// Docker's limit: a shorter time is probably a mistake of units.
const MIN_TIME: Duration = Duration::from_millis(1);

pub fn check(field: &str, health: &HealthCheck) -> Result<(), Error> {
    let HealthCheck { test, interval, timeout, retries: _, start_period, start_interval } = health;
    check_words(&format!("{field}.test"), &test.words())?;
    let times = [
        ("interval", interval),
        ("timeout", timeout),
        ("start_period", start_period),
        ("start_interval", start_interval),
    ];
    for (name, time) in times {
        if let Some(time) = time.filter(|time| !time.is_zero() && *time < MIN_TIME) {
            let remedy = "at least 1ms is needed, or 0 to use the image's setting";
            return Err(Error::invalid(format!("{field}.{name}"), format!("{time:?}"), remedy));
        }
    }
    Ok(())
}

fn check_words(field: &str, words: &[String]) -> Result<(), Error> {
    limits::count(field, words.len())?;
    for (i, word) in words.iter().enumerate() {
        let field = format!("{field}[{i}]");
        limits::length(&field, word)?;
        if word.contains('\0') {
            return Err(Error::invalid(field, word.escape_debug(), "a zero byte is not allowed"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::model::HealthTest;

    use super::*;

    #[test]
    fn zero_bytes_and_tiny_times_are_refused() {
        let refusal = |health| check("healthcheck", &health).unwrap_err().to_string();
        let test = HealthTest::Command(vec!["a\0b".into()]);
        assert!(refusal(HealthCheck { test, ..Default::default() }).starts_with("healthcheck.test[1]"));
        let timeout =
            |micros| HealthCheck { timeout: Some(Duration::from_micros(micros)), ..Default::default() };
        assert!(refusal(timeout(500)).starts_with(r#"healthcheck.timeout has the value "500µs""#));
        check("healthcheck", &timeout(0)).unwrap();
        check("healthcheck", &timeout(1000)).unwrap();
    }
}
