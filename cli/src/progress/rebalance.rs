//! Waits until the managers have spread the tasks of a service evenly again.

use std::collections::BTreeSet;

use anyhow::Result;
use proto::model::{Service, Task, TaskState};

use super::{Awaited, Display, Failure, Outcome, slots};
use crate::client::Client;

pub struct Rebalance<'a> {
    /// The ids of the tasks that were to move when the rebalance began.
    tasks: BTreeSet<&'a str>,
}

impl<'a> Rebalance<'a> {
    pub fn new(tasks: &'a [String]) -> Self {
        Self { tasks: tasks.iter().map(String::as_str).collect() }
    }
}

impl Awaited for Rebalance<'_> {
    async fn check(
        &mut self,
        client: &Client,
        service: &Service,
        display: &mut Display,
    ) -> Result<Option<Outcome>> {
        let tasks = slots::tasks_of(client, service).await?;
        let stays =
            |task: &&Task| task.desired <= TaskState::Running && self.tasks.contains(task.id.as_str());
        let total = self.tasks.len();
        display.summarize("rebalance", total - tasks.iter().filter(stays).count(), total)?;
        let name = service.name();
        let error = match &service.rebalance_status {
            Some(status) if status.completed_at.is_none() => return Ok(None),
            Some(status) if status.error.is_empty() => {
                return Ok(Some(Ok(format!("service {name} is balanced"))));
            }
            Some(status) => status.error.as_str(),
            None => "an update has ended it",
        };
        let slots = slots::group_by_slot(service, tasks);
        let failure = Failure::new(format!("service {name} was not rebalanced: {error}"));
        let task = service.rebalance_status.as_ref().and_then(|status| status.failed_task.as_ref());
        Ok(Some(Err(failure.with_output(client, slots::find(&slots, task)).await)))
    }
}
