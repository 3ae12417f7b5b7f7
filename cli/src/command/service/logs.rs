//! `service logs`: prints the output of the tasks of a service, or of one task.

mod position;
mod printer;
mod subscription;

use anyhow::{Error, Result, anyhow};
use clap::Args;
use proto::log_pattern::Pattern;
use proto::model::{Service, ServiceId, Task, TaskId};
use proto::wire::{KeptLogSelector, LogSelector};

use self::printer::{LineFormat, Printer};
pub(crate) use self::subscription::{LogRange, Print};
use crate::client::{Client, resolve};

/// The length of the task id in each printed line.
const SHORT_ID_DIGITS: usize = 12;

#[derive(Debug, Args)]
pub struct Logs {
    #[command(flatten)]
    options: LogOptions,
    /// A service or a task
    #[arg(value_name = "SERVICE|TASK")]
    target: String,
}

#[derive(Debug, Args)]
pub struct LogOptions {
    #[command(flatten)]
    range: LogRange,
    /// Only show lines that match this regular expression, such as 'timeout|refused' or '(?i)error'
    #[arg(long, value_name = "PATTERN", allow_hyphen_values = true)]
    grep: Option<Pattern>,
    #[command(flatten)]
    format: LineFormat,
}

impl Logs {
    /// A service takes precedence over a task, and both over a service that was removed.
    pub async fn run(self, client: &Client) -> Result<()> {
        self.options.check()?;
        if let Some(service) = resolve::find_optional::<Service>(client, &self.target).await? {
            let kept = KeptLogSelector { service_names: vec![service.name().into()], ..Default::default() };
            return self.options.print_services(client, &[service], kept).await;
        }
        if let Some(task) = resolve::find_optional::<Task>(client, &self.target).await? {
            let selector = LogSelector { task_ids: vec![task.id.to_string()], ..Default::default() };
            return self.options.print(client, vec![task.service], selector).await;
        }

        let target = vec![self.target.clone()];
        let mut candidates = vec![KeptLogSelector { service_names: target.clone(), ..Default::default() }];
        if self.target.len() >= SHORT_ID_DIGITS {
            candidates.push(KeptLogSelector { ids: target, ..Default::default() });
        }
        self.options
            .print_removed(client, candidates, anyhow!("no such service or task: {}", self.target))
            .await
    }
}

impl LogOptions {
    pub fn check(&self) -> Result<()> {
        self.range.check()
    }

    /// Prints the output of `services`, with their part of the `kept` logs. A search reads all of those, and so also
    /// finds the output of removed services.
    pub async fn print_services(
        self,
        client: &Client,
        services: &[Service],
        kept: KeptLogSelector,
    ) -> Result<()> {
        let service_ids = Vec::from_iter(services.iter().map(|service| service.id.to_string()));
        let kept = if self.grep.is_some() || self.range.has_times() {
            Some(kept)
        } else {
            // The tail of each former task would bury the recent lines.
            (!self.range.has_tail()).then(|| KeptLogSelector { ids: service_ids.clone(), ..kept })
        };

        let selector = LogSelector { service_ids, kept, ..Default::default() };
        self.print(client, services.iter().map(|service| service.id.clone()).collect(), selector).await
    }

    /// Prints the logs of something that does not exist, by the first of the `candidates` that the nodes know. Fails
    /// with `missing` if they know none.
    pub async fn print_removed(
        mut self,
        client: &Client,
        candidates: Vec<KeptLogSelector>,
        missing: Error,
    ) -> Result<()> {
        self.range.follow = false;
        for kept in candidates {
            let selector = LogSelector { kept: Some(kept), ..Default::default() };
            if subscription::has_lines(client, selector.clone()).await {
                return self.print(client, Vec::new(), selector).await;
            }
        }
        Err(missing)
    }

    async fn print(self, client: &Client, services: Vec<ServiceId>, selector: LogSelector) -> Result<()> {
        self.range.print(client, selector, self.grep, &mut Printer::new(self.format, services)).await
    }
}

/// Prints all lines of a task without its name, and returns the result of `end`, which waits until the task has ended.
pub async fn follow_to_end<T>(
    client: &Client,
    task: &TaskId,
    end: impl Future<Output = Result<T>>,
) -> Result<T> {
    let selector = LogSelector { task_ids: vec![task.to_string()], ..Default::default() };
    subscription::follow_until(client, selector, &mut Printer::verbatim(), end).await
}
