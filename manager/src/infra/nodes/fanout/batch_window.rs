//! Decides when one stream sends its next batch.

use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::infra::nodes::throttle::Throttle;

/// With the directory's wait for a turn, this is less than the 10 s for which a new task waits to reach its dependencies.
const MAX_BACKOFF: Duration = Duration::from_secs(6);

/// Lets the first change through at once, and holds those that follow closely back, so that they go out together.
pub struct BatchWindow {
    length: Duration,
    over: Instant,
    /// The further time for which changes that are not urgent are held back. It grows while the throttle is overloaded.
    backoff: Duration,
}

impl BatchWindow {
    pub fn new(length: Duration) -> Self {
        Self { length, over: Instant::now(), backoff: Duration::ZERO }
    }

    /// Holds the next batch back for at least `length` from now.
    pub fn extend(&mut self, length: Duration) {
        self.over = self.over.max(Instant::now() + length);
    }

    pub(super) async fn wait(&mut self, throttle: &Throttle, urgent: &Notify) {
        if !self.backoff.is_zero() {
            let _ = tokio::time::timeout_at(self.over + self.backoff, urgent.notified()).await;
        }
        let waited = throttle.wait_for_turn().await;
        self.backoff = if throttle.is_overload(waited) {
            MAX_BACKOFF.min(self.backoff + waited)
        } else {
            Duration::ZERO
        };
        tokio::time::sleep_until(self.over).await;
        self.over = Instant::now() + self.length;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Returns the seconds that a batch waits while so many other streams ask for a turn every 100 ms.
    async fn wait(window: &mut BatchWindow, urgent: &Notify, other_streams: usize) -> f64 {
        let throttle = Throttle::new(Duration::from_millis(100), Duration::from_secs(2));
        let load = async {
            loop {
                (0..other_streams).for_each(|_| _ = throttle.wait_for_turn().now_or_never());
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let start = Instant::now();
        tokio::select! {
            biased;
            () = load => {}
            () = window.wait(&throttle, urgent) => {}
        }
        start.elapsed().as_secs_f64().round()
    }

    #[tokio::test(start_paused = true)]
    async fn overload_delays_only_changes_that_can_wait_and_only_while_it_lasts() {
        let (mut window, urgent) = (BatchWindow::new(Duration::ZERO), Notify::new());
        let mut waits = Vec::new();
        for _ in 0..5 {
            waits.push(wait(&mut window, &urgent, 50).await);
        }
        urgent.notify_one();
        for other_streams in [50, 0, 0] {
            waits.push(wait(&mut window, &urgent, other_streams).await);
        }
        assert_eq!(waits, [2.0, 4.0, 6.0, 8.0, 8.0, 2.0, 6.0, 0.0]);
    }
}
