//! Waits for conditions, for a bounded time.

use std::time::Duration;

use tokio::sync::watch;

/// The time that a test waits for a condition.
const TIMEOUT: Duration = Duration::from_secs(20);

pub async fn within<T>(what: &str, waiting: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap_or_else(|_| panic!("no {what}"))
}

/// Waits until `find` returns something for the watched value.
pub async fn wait_for<T, U>(sender: &watch::Sender<T>, what: &str, find: impl Fn(&T) -> Option<U>) -> U {
    let mut receiver = sender.subscribe();
    let waiting = async {
        loop {
            if let Some(found) = find(&receiver.borrow_and_update()) {
                return found;
            }
            receiver.changed().await.unwrap();
        }
    };
    within(what, waiting).await
}

/// Waits until a condition holds that no channel announces.
pub async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap_or_else(|_| panic!("never held: {what}"));
}
