//! Decides how long to wait after a failure to get a certificate, and what cuts that wait short.

use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_seconds;
use proto::model::CertificateFailure;

use crate::infra::operation::Due;
use crate::rules::routes::settings::SettingsStamp;

/// Let's Encrypt allows five failed validations of a name in an hour.
const REFUSAL_PAUSES_MINUTES: [u64; 6] = [1, 5, 15, 45, 180, 360];
const MAX_OUTAGE_PAUSE: Duration = Duration::from_secs(10 * 60);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(7 * 24 * 3600);

/// The consequence of a failed attempt for its order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// The order is lost, and may count against the CA's limits.
    Refusal,
    /// The same order can continue later.
    Outage,
    /// The same order can continue when the CA says so.
    RateLimit { retry_after: Duration },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    Now,
    At(SystemTime),
    /// Either the next attempt has begun, or waiting does not help, as with a secret for another name.
    Unscheduled,
}

/// Counts a failed attempt, and returns the pause before the next one.
pub(super) fn count(failure: &mut CertificateFailure, kind: FailureKind) -> Duration {
    match kind {
        FailureKind::Refusal => count_refusal(failure),
        FailureKind::Outage => count_outage(failure),
        FailureKind::RateLimit { retry_after } => retry_after.clamp(count_outage(failure), MAX_RETRY_AFTER),
    }
}

fn count_refusal(failure: &mut CertificateFailure) -> Duration {
    let step = (failure.refusals as usize).min(REFUSAL_PAUSES_MINUTES.len() - 1);
    failure.refusals += 1;
    Duration::from_secs(60 * REFUSAL_PAUSES_MINUTES[step])
}

fn count_outage(failure: &mut CertificateFailure) -> Duration {
    failure.outages += 1;
    Duration::from_secs(2_u64.saturating_pow(failure.outages)).min(MAX_OUTAGE_PAUSE)
}

/// Returns when to try again after `failure`.
pub(super) fn when(failure: &CertificateFailure, settings: SettingsStamp, now: SystemTime) -> Retry {
    // The new settings may be the fix, and their author is waiting to see it.
    if !settings.matches(failure.settings_stamp) {
        return Retry::Now;
    }

    match failure.retry_at {
        None => Retry::Unscheduled,
        Some(time) if time <= now => Retry::Now,
        // Only a clock that was ahead can have set such a time.
        Some(time) if time > now + 2 * MAX_RETRY_AFTER => Retry::Now,
        Some(time) => Retry::At(time),
    }
}

/// Returns when the next attempt of an order or a revocation may start.
pub(super) fn due(failure: Option<&CertificateFailure>, settings: SettingsStamp, now: SystemTime) -> Due {
    match failure.map(|failure| when(failure, settings, now)) {
        Some(Retry::At(time)) => Due::In(time.duration_since(now).unwrap_or_default()),
        // An operation's failure lacks a time only because its backoff is over.
        None | Some(Retry::Now | Retry::Unscheduled) => Due::Now,
    }
}

pub(super) fn describe(CertificateFailure { reason, retry_at, .. }: &CertificateFailure) -> String {
    match retry_at {
        Some(time) => format!("{reason}; next attempt at {}", format_rfc3339_seconds(*time)),
        None => reason.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses_in_seconds(kind: FailureKind, attempts: usize) -> Vec<u64> {
        let mut failure = CertificateFailure::default();
        (0..attempts).map(|_| count(&mut failure, kind).as_secs()).collect()
    }

    #[test]
    fn fewer_than_five_validations_fail_in_an_hour() {
        let pauses = pauses_in_seconds(FailureKind::Refusal, 20);
        assert!(pauses.windows(4).all(|pauses| pauses.iter().sum::<u64>() > 3600));
    }

    #[test]
    fn pauses_in_an_outage_double_up_to_ten_minutes() {
        assert_eq!(
            pauses_in_seconds(FailureKind::Outage, 11),
            [2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600]
        );
    }

    #[test]
    fn a_rate_limit_sets_the_pause_within_bounds() {
        for (asked, expected) in [(90_000, 90_000), (0, 2), (u64::MAX, MAX_RETRY_AFTER.as_secs())] {
            let kind = FailureKind::RateLimit { retry_after: Duration::from_secs(asked) };
            assert_eq!(pauses_in_seconds(kind, 1), [expected]);
        }
    }
}
