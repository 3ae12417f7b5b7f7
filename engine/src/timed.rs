//! Logs at level debug how long each stage of a task's start takes.

use tokio::time::Instant;

/// Runs `work`, a stage in the life of the task, container or image `of`, and logs its duration.
pub async fn timed<T>(of: &str, stage: &'static str, work: impl Future<Output = T>) -> T {
    let started = Instant::now();
    let result = work.await;
    let took_ms = started.elapsed().as_secs_f64() * 1e3;
    tracing::debug!(of, stage, took_ms = format_args!("{took_ms:.1}"), "stage is done");
    result
}
