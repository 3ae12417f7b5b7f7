//! `service logs`: prints the output of the tasks of a service, or of one task.

mod position;
mod printer;
mod subscription;

use anyhow::{Result, bail};
use clap::Args;
use proto::model::{Service, ServiceId, Task, TaskId};
use proto::wire::LogSelector;

use self::printer::{LineFormat, Printer};
pub(crate) use self::subscription::{LogRange, Print};
use crate::client::{Client, resolve};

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
    #[command(flatten)]
    format: LineFormat,
}

impl Logs {
    /// A service takes precedence over a task.
    pub async fn run(self, client: &Client) -> Result<()> {
        self.options.check()?;
        if let Some(service) = resolve::find_optional::<Service>(client, &self.target).await? {
            return self.options.print(client, vec![service.id], None).await;
        }
        let Some(task) = resolve::find_optional::<Task>(client, &self.target).await? else {
            bail!("no such service or task: {}", self.target);
        };
        self.options.print(client, vec![task.service], Some(task.id)).await
    }
}

impl LogOptions {
    pub fn check(&self) -> Result<()> {
        self.range.check()
    }

    /// Prints the output of `services`, or only of their one `task`.
    pub async fn print(self, client: &Client, services: Vec<ServiceId>, task: Option<TaskId>) -> Result<()> {
        let selector = match task {
            Some(task) => LogSelector { task_ids: vec![task.to_string()], ..Default::default() },
            None => LogSelector {
                service_ids: services.iter().map(ServiceId::to_string).collect(),
                ..Default::default()
            },
        };
        self.range.print(client, selector, &mut Printer::new(self.format, services)).await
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
