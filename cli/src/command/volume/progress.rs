//! Follows operations on volumes until they have ended. The managers do the work, so this only shows it.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use indicatif::{ProgressBar, ProgressStyle};
use proto::copy::Progress;
use proto::model::{OperationState, VolumeOperation};
use proto::operation::{Activity, ListRequest, Listed, Started};
use proto::printable;
use proto::units::rounded_bytes;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use crate::client::{Client, explain, resolve};
use crate::output::warning::note;
use crate::progress::unless_interrupted;

const POLL_PERIOD: Duration = Duration::from_millis(200);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time in which a manager restarts, or another one takes over.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);
/// Without a terminal, a long step prints a line this often.
const LOG_PERIOD: Duration = Duration::from_secs(10);
/// The managers never give up a drain, so its client does.
const MAX_DRAIN_FAILURES: u32 = 5;

const GOES_ON: &str = "The managers continue; \"swarmctl volume operation ls --all\" shows the result.";

/// An operation as the managers list it.
pub struct Report {
    pub operation: VolumeOperation,
    pub title: String,
    activity: Activity,
}

impl TryFrom<Listed> for Report {
    type Error = anyhow::Error;

    fn try_from(listed: Listed) -> Result<Self> {
        Ok(Self {
            operation: listed.operation.unwrap_or_default().try_into()?,
            title: listed.title,
            activity: listed.activity.unwrap_or_default(),
        })
    }
}

impl Report {
    /// The operation's present step, or its outcome.
    pub fn phrase(&self) -> String {
        match (self.operation.state, self.activity.progress.as_ref().and_then(amounts)) {
            (OperationState::Done, _) => self.operation.outcome.clone(),
            (OperationState::Failed | OperationState::Cancelled, _) => self.operation.error.clone(),
            (_, Some(amounts)) => format!("{} ({amounts})", self.activity.step),
            (_, None) => self.activity.step.clone(),
        }
    }

    fn failure(&self) -> Option<String> {
        let Self { operation, title, .. } = self;
        let is_stuck = operation.drained_node().is_some() && operation.failures >= MAX_DRAIN_FAILURES;
        let verdict = match operation.state {
            OperationState::Failed => "has failed",
            OperationState::Cancelled => "was cancelled",
            OperationState::Queued if is_stuck => "is stuck, so its tasks stay on the node",
            _ => return None,
        };
        Some(format!("the {title} {verdict}: {}", operation.error))
    }
}

fn amounts(progress: &Progress) -> Option<String> {
    let size = |bytes: u64| rounded_bytes(bytes as f32);
    let amount = match (progress.done_bytes, progress.total_bytes) {
        (0, 0) => return None,
        (done, 0) => size(done),
        (done, total) => format!("{} of {}", size(done), size(total.max(done))),
    };
    Some(if progress.pass > 1 { format!("pass {}, {amount}", progress.pass) } else { amount })
}

/// Follows what a request has started, or only prints the ids.
pub async fn follow_unless(detach: bool, client: &Client, started: Started) -> Result<()> {
    started.notes.iter().for_each(note);
    if !detach {
        return follow(client, &started.operation_ids).await;
    }
    for id in &started.operation_ids {
        try_println!("{id}")?;
    }
    Ok(())
}

/// Shows the progress on standard error, and prints each outcome. Fails at the end if an operation has.
pub async fn follow(client: &Client, ids: &[String]) -> Result<()> {
    let mut line = StatusLine::new();
    let result = unless_interrupted(Box::pin(until_ended(client, ids, &mut line)), GOES_ON.into()).await;
    line.bar.finish_and_clear();
    result
}

async fn until_ended(client: &Client, ids: &[String], line: &mut StatusLine) -> Result<()> {
    let mut pending = BTreeSet::from_iter(ids.iter().cloned());
    let mut failures = Vec::new();
    while !pending.is_empty() {
        let reports = poll(client, &pending).await?;
        for report in &reports {
            match report.failure() {
                Some(failure) => failures.extend(failure.lines().map(String::from)),
                None if report.operation.state == OperationState::Done => line.print_outcome(report)?,
                None => continue,
            }
            pending.remove(report.operation.id.as_str());
        }

        let open = reports.iter().filter(|report| pending.contains(report.operation.id.as_str()));
        if let Some(report) = open.min_by_key(|report| !report.operation.state.is_active()) {
            line.show(report, pending.len() - 1);
            sleep(POLL_PERIOD).await;
        }
    }
    resolve::fail_with(&failures)
}

/// Returns at least one report. It outlasts a manager's restart, and another manager's lag.
async fn poll(client: &Client, ids: &BTreeSet<String>) -> Result<Vec<Report>> {
    let request = ListRequest { ids: ids.iter().cloned().collect(), ..ListRequest::default() };
    let began = Instant::now();
    loop {
        let answer =
            timeout(ANSWER_TIMEOUT, client.for_local_reads().operations().list(request.clone())).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::unavailable("the manager does not answer")));
        let has_timed_out = began.elapsed() > OUTAGE_TIMEOUT;

        match answer.map(|response| response.into_inner().operations) {
            Ok(listed) if !listed.is_empty() => return listed.into_iter().map(Report::try_from).collect(),
            Ok(_) if has_timed_out => bail!("the managers no longer know the operation"),
            Err(status)
                if has_timed_out
                    || matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated) =>
            {
                return Err(explain(status)).context("cannot follow the operation, which continues");
            }
            Ok(_) | Err(_) => sleep(POLL_PERIOD).await,
        }
    }
}

/// One line that changes on a terminal. Elsewhere, each step gets a line of its own.
struct StatusLine {
    bar: ProgressBar,
    last_step: String,
    logged_at: Instant,
}

impl StatusLine {
    fn new() -> Self {
        let style =
            ProgressStyle::with_template("{wide_msg}").unwrap_or_else(|_| ProgressStyle::default_spinner());
        let bar =
            if std::io::stderr().is_terminal() { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
        Self { bar: bar.with_style(style), last_step: String::new(), logged_at: Instant::now() }
    }

    fn show(&mut self, report: &Report, others: usize) {
        let more = if others == 0 { String::new() } else { format!("; {others} more to do") };
        let text = format!("{}: {}{more}", report.title, report.phrase());
        self.bar.set_message(printable::line(&text).into_owned());

        let step = format!("{} {}", report.operation.id, report.activity.step);
        let is_new = step != self.last_step;
        let is_overdue = report.activity.progress.is_some() && self.logged_at.elapsed() >= LOG_PERIOD;
        // A terminal would cut the cause of a retry off, and soon overwrite it.
        let is_retry = report.operation.state == OperationState::Queued && report.operation.failures > 0;

        if (is_new || is_overdue) && (self.bar.is_hidden() || is_retry) {
            self.bar.suspend(|| note(&text));
            self.logged_at = Instant::now();
        }
        self.last_step = step;
    }

    fn print_outcome(&self, report: &Report) -> Result<()> {
        let outcome = &report.operation.outcome;
        if !outcome.is_empty() {
            self.bar.suspend(|| try_println!("{}", printable::line(outcome)))?;
        }
        Ok(())
    }
}
