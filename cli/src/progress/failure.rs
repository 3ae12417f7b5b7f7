//! Reports why the waiting has not ended well, with the last lines of the task that has failed.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Error, anyhow};
use proto::model::Task;
use proto::wire::{LogSelector, LogSubscriptionOptions, SubscribeLogsRequest};
use tonic::Status;

use crate::client::Client;
use crate::exit;
use crate::output::warning::note;

const MAX_LINES: u8 = 10;
const MAX_LINE_CHARS: usize = 500;
/// The node of the task may be away, and the reason must not wait for it.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct Failure {
    pub reason: String,
    pub exit_code: u8,
    /// The name of the failed task and its last lines.
    output: Option<(String, VecDeque<String>)>,
}

impl Failure {
    pub const fn new(reason: String) -> Self {
        Self { reason, exit_code: 1, output: None }
    }

    /// Adds the last lines of the task, as far as they come in time.
    pub async fn with_output(mut self, client: &Client, task: Option<&Task>) -> Self {
        let Some(task) = task.filter(|task| task.node.is_some()) else { return self };
        let mut lines = VecDeque::new();
        // The reason is worth more than an error about the output.
        let _ = tokio::time::timeout(OUTPUT_TIMEOUT, Box::pin(read_lines(client, task, &mut lines))).await;
        self.output = (!lines.is_empty()).then(|| (task.annotations.name.clone(), lines));
        self
    }

    /// Prints the lines, and returns the error that follows them.
    pub fn report(self) -> Error {
        let code = self.exit_code;
        exit::or_code(anyhow!(self.print_output()), code)
    }

    /// Prints the lines, and returns the reason.
    pub fn print_output(self) -> String {
        if let Some((task, lines)) = self.output {
            note(format_args!("Last lines of task {task}:"));
            for line in lines {
                note(format_args!("    {line}"));
            }
        }
        // The reason may quote the output of a health check.
        Vec::from_iter(self.reason.lines().map(str::trim)).join(" ")
    }
}

async fn read_lines(client: &Client, task: &Task, lines: &mut VecDeque<String>) -> Result<(), Status> {
    let request = SubscribeLogsRequest {
        selector: Some(LogSelector { task_ids: vec![task.id.to_string()], ..Default::default() }),
        // In the protocol, -1 is no line, -2 the last one and so on.
        options: Some(LogSubscriptionOptions { tail: -i64::from(MAX_LINES) - 1, ..Default::default() }),
    };
    let mut batches = client.logs(request).await?;
    while let Some(batch) = batches.message().await? {
        for message in batch.messages {
            if lines.len() == usize::from(MAX_LINES) {
                lines.pop_front();
            }
            lines.push_back(
                String::from_utf8_lossy(&message.data).trim_end().chars().take(MAX_LINE_CHARS).collect(),
            );
        }
    }
    Ok(())
}
