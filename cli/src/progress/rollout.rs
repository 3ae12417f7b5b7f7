//! Waits for the rollout of a stack, and reports how it has ended.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow, bail};
use proto::model::{self, Effect, Rollout, RolloutState, Stack, Step, StepState, Task};
use proto::stack::{ListStacksRequest, ListStacksResponse};
use tonic::Code;

use super::display::Display;
use super::failure::Failure;
use super::{LONG_WAIT, SLOW_POLL_PERIOD};
use crate::client::{Client, explain, resolve};
use crate::output::warning::{Lines, warn};

/// A stack has many tasks, so its progress changes more often than that of one service.
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// The client outlasts a restart of its daemon.
pub(super) const MAX_OUTAGE: Duration = Duration::from_secs(60);
/// The number of services whose failure is reported with the task's output.
const MAX_OUTPUTS: usize = 3;

type Progress = BTreeMap<String, String>;

/// Returns `None` if the managers keep no object for the stack.
pub async fn find(client: &Client, name: &str) -> Result<Option<Stack>> {
    Ok(read(client, name, Duration::ZERO).await?.map(|(stack, _)| stack))
}

async fn read(client: &Client, name: &str, patience: Duration) -> Result<Option<(Stack, Progress)>> {
    let answer = list(client, name, patience).await?;
    Ok(resolve::model(answer.stacks)?.pop().map(|stack| (stack, answer.progress)))
}

/// Repeats the request for the time `patience` if the daemon is away.
pub(super) async fn list(client: &Client, name: &str, patience: Duration) -> Result<ListStacksResponse> {
    let since = Instant::now();
    loop {
        match Box::pin(client.control().list_stacks(ListStacksRequest { name: name.into() })).await {
            Ok(answer) => return Ok(answer.into_inner()),
            Err(status) if is_outage(&status) && since.elapsed() < patience => {
                tokio::time::sleep(SLOW_POLL_PERIOD).await;
            }
            Err(status) => return Err(explain(status)),
        }
    }
}

pub(super) fn is_outage(status: &tonic::Status) -> bool {
    status.code() == Code::Unavailable || std::error::Error::source(status).is_some()
}

pub(super) async fn until_removed(client: &Client, name: &str) -> Result<()> {
    let is_removing = |(stack, _): (Stack, Progress)| stack.rollout.state == RolloutState::Removing;
    while read(client, name, MAX_OUTAGE).await?.is_some_and(is_removing) {
        tokio::time::sleep(POLL_PERIOD).await;
    }
    Ok(())
}

/// Returns the last line for the user. `number` is that of the rollout.
pub(super) async fn until_ended(
    client: &Client,
    name: &str,
    number: u64,
    display: &mut Display,
) -> Result<String> {
    let start = Instant::now();
    let mut cause = None;
    let stack = loop {
        let (stack, progress) = read(client, name, MAX_OUTAGE).await?.ok_or_else(|| removed(name))?;
        let stack = as_left_by(stack, number)?;
        let rollout = &stack.rollout;
        // The rollback may remove the task.
        if let Some(failure) = rollout.cause.as_ref().filter(|_| rollout.number > number && cause.is_none()) {
            cause = Some(with_output(client, failure).await);
        }
        // The manager on this machine may not have the rollout yet.
        if rollout.number >= number {
            show(display, rollout, &progress)?;
            if !rollout.is_in_progress() {
                break stack;
            }
        }
        tokio::time::sleep(if start.elapsed() < LONG_WAIT { POLL_PERIOD } else { SLOW_POLL_PERIOD }).await;
    };
    display.end();
    stack.rollout.warnings.iter().for_each(warn);
    if let Some(failure) = stack.rollout.data_failure() {
        bail!("{failure}");
    }
    if cause.is_none() && stack.rollout.state == RolloutState::Deployed {
        return Ok(format!("stack {name} is at revision {}", stack.revision()));
    }
    Err(report(client, &stack, cause).await.into())
}

/// Returns the stack with the rollout `number` or its automatic rollback, even if the next deploy has begun since.
/// Fails if another command has interrupted it.
fn as_left_by(stack: Stack, number: u64) -> Result<Stack> {
    let is_own = |it: &Rollout| it.number == number || (it.number == number + 1 && it.cause.is_some());
    if stack.rollout.number < number || is_own(&stack.rollout) {
        return Ok(stack);
    }

    let interruption = interruption(&stack);
    let past = stack.after_previous_rollout();
    past.filter(|past| is_own(&past.rollout) && !past.rollout.is_in_progress()).ok_or(interruption)
}

fn interruption(stack: &Stack) -> Error {
    let name = stack.id.as_str();
    match stack.history.last() {
        Some(last) if stack.rollout.state != RolloutState::Removing => anyhow!(
            "another command has changed stack {name} meanwhile, to revision {} ({}): see \"swarmctl stack history {name}\"",
            last.number,
            last.description
        ),
        _ => removed(name),
    }
}

fn removed(name: &str) -> Error {
    anyhow!("somebody has removed stack {name}")
}

fn show(display: &mut Display, rollout: &Rollout, progress: &Progress) -> Result<()> {
    let ended = rollout.steps.values().filter(|step| step.state.has_ended()).count();
    let title = if rollout.is_rollback { "rollback" } else { "overall" };
    let lines =
        rollout.steps.iter().filter(|(_, step)| step.effect != Effect::Keep || step.failure.is_some());
    let lines = lines.map(|(name, step)| {
        let phrase = progress.get(name).filter(|phrase| !phrase.is_empty());
        (name.as_str(), phrase.map_or_else(|| fate(step, rollout.is_rollback), String::as_str))
    });
    display
        .show_services(&format!("{title} progress: {ended} out of {} services", rollout.steps.len()), lines)
}

const fn fate(step: &Step, is_rollback: bool) -> &'static str {
    match (step.state, step.effect) {
        (StepState::Failed, _) => "failed",
        (_, Effect::Keep) => "unchanged",
        (StepState::Skipped, Effect::Create) => "not started",
        (StepState::Skipped, _) => "not updated",
        _ if is_rollback => "rolled back",
        (_, Effect::Create) => "created",
        _ => "updated",
    }
}

async fn with_output(client: &Client, failure: &model::Failure) -> Failure {
    let task = match &failure.task {
        Some(id) => resolve::find_optional::<Task>(client, id.as_str()).await.ok().flatten(),
        None => None,
    };
    Failure::new(format!("service {} has failed: {}", failure.service, failure.reason))
        .with_output(client, task.as_ref())
        .await
}

/// Prints the output of the failed tasks. The result says why they have failed, and what has become of the other services.
async fn report(client: &Client, stack: &Stack, cause: Option<Failure>) -> Lines {
    let (name, rollout) = (&stack.id, &stack.rollout);
    let last_line = match (&cause, rollout.state, stack.history.last()) {
        (Some(_), RolloutState::Deployed, _) if rollout.steps.is_empty() => {
            format!("the services of stack {name} were removed again")
        }
        (Some(_), RolloutState::Deployed, Some(last)) => {
            format!("stack {name} was taken back by a {}", last.description)
        }
        _ if rollout.is_rollback => format!("the rollback of stack {name} has failed"),
        (_, _, Some(last)) if last.state == RolloutState::Deployed => {
            format!("stack {name} stays at revision {}, which has run before", last.number)
        }
        _ if stack.deployed_revisions().next().is_some_and(|it| stack.checkpoint(it).is_some()) => {
            format!("\"swarmctl stack rollback {name}\" takes the code back, and --with-data the data too")
        }
        _ if stack.deployed_revisions().next().is_some() => {
            format!("\"swarmctl stack rollback {name}\" takes the stack back")
        }
        _ => format!("the services stay as they are until the next deploy, or \"swarmctl stack rm {name}\""),
    };
    let mut failures = Vec::from_iter(cause);
    for (index, failure) in rollout.failures().enumerate() {
        let task = failure.task.clone().filter(|_| index < MAX_OUTPUTS);
        failures.push(with_output(client, &model::Failure { task, ..failure.clone() }).await);
    }
    let mut others = BTreeMap::<&str, Vec<&str>>::new();
    for (service, step) in rollout.steps.iter().filter(|(_, step)| step.failure.is_none()) {
        others.entry(fate(step, rollout.is_rollback)).or_default().push(service);
    }
    let others = others.into_iter().map(|(fate, services)| format!("{fate}: {}", services.join(", ")));
    Lines(failures.into_iter().map(Failure::print_output).chain(others).chain([last_line]).collect())
}
