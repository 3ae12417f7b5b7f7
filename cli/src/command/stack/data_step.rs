//! Shows the progress of a rollout's checkpoint, or of its return to one.

use anyhow::Result;
use proto::stack::RolloutResponse;

use crate::client::Client;
use crate::command::volume::progress;
use crate::progress::WaitOptions;
use crate::progress::interrupt::Interrupted;

/// A failure is left to the rollout, which also says what has become of the services.
pub async fn follow(client: &Client, options: WaitOptions, answer: &RolloutResponse) -> Result<()> {
    let step = answer.stack.as_ref().and_then(|stack| stack.rollout.as_ref()?.data_step.as_ref());
    let Some(step) = step.filter(|_| options.shows_progress()) else { return Ok(()) };

    match progress::follow(client, &step.operation_ids).await {
        Err(error) if error.is::<Interrupted>() => Err(error),
        _ => Ok(()),
    }
}
