//! Waits until it is a deploy's turn, and says for what.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use proto::units;

use super::rollout::{self, MAX_OUTAGE};
use super::{POLL_PERIOD, unless_interrupted};
use crate::client::Client;
use crate::output::warning::note;

pub struct Waiting<'a> {
    client: &'a Client,
    stack: String,
    ticket: u64,
    since: Instant,
    timeout: Option<Duration>,
    /// The last reason for waiting that was printed.
    announced: String,
}

impl<'a> Waiting<'a> {
    pub fn new(client: &'a Client, stack: &str, ticket: u64, timeout: Option<Duration>) -> Self {
        Self { client, stack: stack.into(), ticket, since: Instant::now(), timeout, announced: String::new() }
    }

    /// Returns when the request should be sent again: the stack is free, or a newer deploy has taken its ticket's place.
    pub async fn until_turn(&mut self, obstacle: String) -> Result<()> {
        let farewell = format!("This deploy of stack {} has not begun, and will not.", self.stack);
        unless_interrupted(Box::pin(self.poll(obstacle)), farewell).await
    }

    async fn poll(&mut self, mut obstacle: String) -> Result<()> {
        while !obstacle.is_empty() {
            if obstacle != self.announced {
                note(format_args!("waiting for {obstacle} (--force does not wait)"));
                self.announced.clone_from(&obstacle);
            }
            if let Some(timeout) = self.timeout {
                let limit = units::duration(timeout);
                ensure!(
                    self.since.elapsed() < timeout,
                    "nothing was deployed: waited {limit} for {obstacle}"
                );
            }

            tokio::time::sleep(POLL_PERIOD).await;
            let answer = rollout::list(self.client, &self.stack, MAX_OUTAGE).await?;
            let has_place = answer.stacks.iter().any(|stack| stack.next_ticket == self.ticket);
            obstacle = if has_place { answer.busy_with } else { String::new() };
        }
        Ok(())
    }
}
