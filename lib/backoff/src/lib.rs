//! The pauses between attempts to repeat a failed operation: each is about twice as long as the last.
//!
//! Jitter adds up to 100 %, so that many callers do not try at the same moment.

use std::time::Duration;

use backon::{ExponentialBackoff, ExponentialBuilder};

/// Pauses that grow from `first` to `longest`, each with up to 100 % of jitter.
pub const fn between(first: Duration, longest: Duration) -> ExponentialBuilder {
    let builder = ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest);
    builder.with_jitter().without_max_times()
}

/// The next pause.
pub fn next(pauses: &mut ExponentialBackoff) -> Duration {
    pauses.next().expect("the number of attempts is not limited")
}

/// Sleeps for the next pause.
pub async fn sleep(pauses: &mut ExponentialBackoff) {
    tokio::time::sleep(next(pauses)).await;
}

#[cfg(test)]
mod tests {
    use backon::BackoffBuilder;

    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum() {
        let mut pauses = between(Duration::from_millis(100), Duration::from_secs(2)).build();
        for least in [100, 200, 400, 800, 1600, 2000, 2000] {
            let pause = next(&mut pauses).as_millis();
            assert!(
                (least..=2 * least).contains(&pause),
                "{pause} ms instead of {least} ms or a little more"
            );
        }
    }
}
