//! Waits until services of a stack have stopped, started or restarted, and reports those that have failed.

use anyhow::Result;
use proto::model::Task;
use proto::stack::{self, StackProgressRequest, StackProgressResponse};

use super::POLL_PERIOD;
use super::display::Display;
use super::failure::Failure;
use crate::client::{Client, idempotent, resolve};
use crate::output::warning::{Lines, warn};

/// `result` is the word for a service that is done.
pub(super) async fn until_done(
    client: &Client,
    request: &StackProgressRequest,
    result: &str,
    display: &mut Display,
) -> Result<()> {
    let read = async |request| client.control().get_stack_progress(request).await;
    let progress = loop {
        let progress = idempotent::send(request.clone(), &read).await?;
        show(display, &request.services, &progress, result)?;

        // Services that depend on a failed one would wait for ever.
        if progress.pending.is_empty() || !progress.failures.is_empty() {
            break progress;
        }
        tokio::time::sleep(POLL_PERIOD).await;
    };
    display.end();
    progress.warnings.iter().for_each(warn);

    let mut reasons = Vec::new();
    for failure in &progress.failures {
        reasons.push(with_output(client, failure).await.print_output());
    }
    if reasons.is_empty() { Ok(()) } else { Err(Lines(reasons).into()) }
}

fn show(
    display: &mut Display,
    services: &[String],
    progress: &StackProgressResponse,
    result: &str,
) -> Result<()> {
    let phrases = services.iter().map(|name| {
        let has_failed = progress.failures.iter().any(|failure| failure.service == *name);
        let end = if has_failed { "failed" } else { result };
        (name.as_str(), progress.pending.get(name).map_or(end, String::as_str))
    });

    let done = services.len().saturating_sub(progress.pending.len());
    display.show_services(&format!("overall progress: {done} out of {} services", services.len()), phrases)
}

async fn with_output(client: &Client, failure: &stack::Failure) -> Failure {
    let task = match failure.task_id.as_str() {
        "" => None,
        id => resolve::find_optional::<Task>(client, id).await.ok().flatten(),
    };
    let reason = format!("service {} has failed: {}", failure.service, failure.reason);
    Failure::new(reason).with_output(client, task.as_ref()).await
}
