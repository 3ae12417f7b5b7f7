//! Waits for what a command has started: an update, a run of a job, a rebalance or the rollout of a stack. If that does not
//! end well, the command fails with the reason.
//!
//! This only reads. If the user interrupts it, the managers go on with the change.

mod change;
mod display;
mod failure;
#[cfg(test)]
pub mod fixtures;
pub(crate) mod interrupt;
mod job;
mod legacy;
pub(crate) mod queue;
mod rebalance;
pub(crate) mod renewals;
pub(crate) mod rollout;
mod services;
mod slots;
pub(crate) mod sync;
mod update;
mod verdict;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use clap::Args;
use clap::builder::BoolishValueParser;
use proto::model::{Service, Source, Stack, short_commit};
use proto::source::SourceStatus;
use proto::{stack, wire};

use crate::client::{Client, resolve};
pub use change::Change;
use display::Display;
use failure::Failure;
use interrupt::Interrupted;
pub use interrupt::{unless_interrupted, yield_to_interrupt};

/// Time between two requests for the state of the service, short enough to show progress smoothly.
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// A job may run for hours. After `LONG_WAIT`, a second more is not noticed.
const SLOW_POLL_PERIOD: Duration = Duration::from_secs(1);
const LONG_WAIT: Duration = Duration::from_secs(120);

// The option `--detach`.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Detach {
    /// Do not wait for the tasks to run
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", hide_default_value = true, value_name = "BOOL", value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set)]
    detach: bool,
}

// Options of commands that wait for a service and show its progress.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct WaitOptions {
    #[command(flatten)]
    detach: Detach,
    /// Do not show progress
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", hide_default_value = true, value_name = "BOOL", value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set)]
    quiet: bool,
}

impl Detach {
    pub const fn is_set(self) -> bool {
        self.detach
    }

    /// Waits for the changes one after the other, unless `--detach` is set.
    pub async fn wait_for_changes(self, client: &Client, changes: &[Change]) -> Result<()> {
        for change in changes {
            WaitOptions { detach: self, quiet: false }.wait_for_change(client, change).await?;
        }
        Ok(())
    }
}

impl WaitOptions {
    /// Waits without any output, for a command that has its own words for the result.
    pub const QUIET: Self = Self { detach: Detach { detach: false }, quiet: true };

    pub const fn is_quiet(self) -> bool {
        self.quiet
    }

    pub const fn is_detached(self) -> bool {
        self.detach.detach
    }

    pub const fn shows_progress(self) -> bool {
        !self.quiet && !self.detach.detach
    }

    /// Waits for the present update of the service, unless `--detach` is set. A job has none.
    pub async fn wait_for(self, client: &Client, service: &str) -> Result<()> {
        if self.detach.detach {
            return Ok(());
        }
        let service: Service = Box::pin(resolve::find(client, service)).await?;
        if service.spec.mode.is_job() {
            return Ok(());
        }
        self.wait_for_change(client, &Change::new(None, service)).await
    }

    /// Waits for the update or the run that the change has started, unless `--detach` is set.
    pub async fn wait_for_change(self, client: &Client, change: &Change) -> Result<()> {
        let service = change.service();
        if !service.spec.mode.is_job() {
            return self.wait(client, service, update::Update::new(change)).await;
        }
        let Some(iteration) = change.started_run() else { return Ok(()) };
        self.wait(client, service, job::Run::new(iteration, service.meta.updated_at)).await
    }

    /// Waits for the rebalance that `service` shows, unless `--detach` is set. `tasks` are the ids of those that move.
    pub async fn wait_for_rebalance(
        self,
        client: &Client,
        service: &Service,
        tasks: &[String],
    ) -> Result<()> {
        self.wait(client, service, rebalance::Rebalance::new(tasks)).await
    }

    /// Waits for the rollout that a request has begun or found, unless `--detach` is set.
    pub async fn wait_for_rollout(self, client: &Client, stack: Option<stack::Stack>) -> Result<()> {
        let stack = Stack::try_from(stack.unwrap_or_default())?;
        if stack.rollout.is_in_progress() {
            return self.wait_for_numbered_rollout(client, stack.id.as_str(), stack.rollout.number).await;
        }
        self.report(&format!("stack {} is up to date", stack.id))
    }

    /// Waits for a rollout that has begun, unless `--detach` is set.
    pub async fn wait_for_numbered_rollout(self, client: &Client, name: &str, number: u64) -> Result<()> {
        if self.detach.detach {
            return Ok(());
        }

        let goes_on = format!(
            "The managers continue with stack {name}; \"swarmctl stack history {name}\" shows the result."
        );
        let mut display = Display::new(self.quiet);
        let ending = Box::pin(rollout::until_ended(client, name, number, &mut display));
        self.report(&unless_interrupted(ending, goes_on).await?)
    }

    /// Waits for the deploy that a command has asked of a source, unless `--detach` is set.
    pub async fn wait_for_sync(self, client: &Client, requested: SourceStatus) -> Result<()> {
        if self.detach.detach {
            return Ok(());
        }
        if requested.state == "deploying" && !requested.reason.is_empty() {
            self.report(&requested.reason)?;
        }
        let requested = Source::try_from(requested.source.unwrap_or_default())?;
        let name = requested.stack();

        let goes_on = format!(
            "The managers continue with stack {name}; \"swarmctl stack follow ls\" shows the result."
        );
        self.report(&format!("fetching {}", requested.spec.reference))?;
        let (source, sync) =
            unless_interrupted(Box::pin(sync::until_job_ends(client, &requested)), goes_on).await?;

        self.report(&format!("commit {}", short_commit(&sync.commit)))?;
        sync.output.lines().try_for_each(|line| self.report(line))?;
        sync::check(&source, &sync)?;

        let Some(number) = sync.rollout else { return self.report(&format!("stack {name} is up to date")) };
        let result = self.wait_for_numbered_rollout(client, name, number).await;
        if !result.as_ref().is_err_and(|error| error.is::<Interrupted>()) {
            sync::until_recorded(client, &source, sync.request).await?;
        }
        result
    }

    fn report(self, line: &str) -> Result<()> {
        Ok(if self.quiet { Ok(()) } else { try_println!("{line}") }?)
    }

    /// Waits for a stop, a start or a restart, unless `--detach` is set. `result` is the word for a service that is done.
    pub async fn wait_for_services(
        self,
        client: &Client,
        request: &stack::StackProgressRequest,
        result: &str,
    ) -> Result<()> {
        if self.detach.detach {
            return Ok(());
        }

        let goes_on =
            format!("The managers continue; \"swarmctl stack ps {}\" shows how far they are.", request.name);
        let mut display = Display::new(self.quiet);
        unless_interrupted(Box::pin(services::until_done(client, request, result, &mut display)), goes_on)
            .await
    }

    pub async fn wait_for_removal(client: &Client, stack: &str) -> Result<()> {
        let goes_on = format!("The managers continue to remove stack {stack}.");
        unless_interrupted(Box::pin(rollout::until_removed(client, stack)), goes_on).await
    }

    async fn wait(self, client: &Client, service: &Service, awaited: impl Awaited) -> Result<()> {
        if self.detach.detach {
            return Ok(());
        }
        let name = service.name();
        let goes_on = format!(
            "The managers continue with service {name}; \"swarmctl service ps {name}\" shows how far they are."
        );
        let mut display = Display::new(self.quiet);
        let outcome =
            unless_interrupted(Box::pin(poll(client, service, awaited, &mut display)), goes_on).await;
        display.end();
        let message = outcome?.map_err(Failure::report)?;
        if !self.quiet {
            crate::output::stdout::write_lines(&message)?;
        }
        Ok(())
    }
}

/// Reads the service in the answer to a change.
pub fn service_of(answer: Option<wire::Service>) -> Result<Service> {
    Ok(answer.context("the service was removed by somebody else meanwhile")?.try_into()?)
}

/// The last line for the user, or the reason for an error code.
type Outcome = Result<String, Failure>;

/// Something that the managers do with a service.
trait Awaited {
    /// Shows the progress, and returns the outcome once there is one.
    async fn check(
        &mut self,
        client: &Client,
        service: &Service,
        display: &mut Display,
    ) -> Result<Option<Outcome>>;
}

async fn poll(
    client: &Client,
    changed: &Service,
    mut awaited: impl Awaited,
    display: &mut Display,
) -> Result<Outcome> {
    let start = Instant::now();
    loop {
        let service: Service = resolve::find(client, changed.id.as_str()).await?;
        // The manager on this machine may not have the change yet.
        if service.meta.version >= changed.meta.version
            && let Some(outcome) = awaited.check(client, &service, display).await?
        {
            return Ok(outcome);
        }
        tokio::time::sleep(if start.elapsed() < LONG_WAIT { POLL_PERIOD } else { SLOW_POLL_PERIOD }).await;
    }
}
