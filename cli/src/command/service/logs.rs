//! `service logs`: prints the output of the tasks of a service, or of one task.
//!
//! The managers end a stream that follows the output when a node or manager goes. Then the command subscribes again and
//! continues where it was, also after a restart of the daemon on this machine.

mod long_lines;
mod position;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::{Duration, SystemTime};

use anyhow::{Result, bail};
use backon::{BackoffBuilder as _, ExponentialBuilder};
use clap::Args;
use proto::model::{Node, Service, Slot, Task};
use proto::wire::list_tasks_request::Filters;
use proto::wire::{
    LogMessage, LogSelector, LogStream, LogSubscriptionOptions, SubscribeLogsMessage, SubscribeLogsRequest,
};
use tokio::time::Instant;
use tonic::{Code, Status, Streaming};

use crate::client::{Client, explain};
use crate::resolve::{self, Named as _};
use crate::units;
use long_lines::LongLines;
use position::Position;

/// The pause before a follower that was interrupted subscribes again. It doubles while subscriptions do not last.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(250))
    .with_max_delay(MAX_PAUSE)
    .without_max_times();
const MAX_PAUSE: Duration = Duration::from_secs(4);
const LASTING: Duration = Duration::from_secs(10);
/// A follower gives up if no manager has accepted a subscription for this time.
const MAX_INTERRUPTION: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub struct Logs {
    /// Keep printing new output
    #[arg(short, long)]
    follow: bool,
    /// Number of lines to show from the end of each task's output, or "all"
    #[arg(short = 'n', long, default_value = "all", value_name = "LINES", value_parser = tail)]
    tail: i64,
    /// Only show output since this time: a time in RFC 3339, or a duration such as 10m
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<SystemTime>,
    /// Print the time of each line
    #[arg(short, long)]
    timestamps: bool,
    /// Do not print the task's name before each line
    #[arg(long)]
    raw: bool,
    /// Print ids instead of names
    #[arg(long)]
    no_resolve: bool,
    /// A service or a task
    #[arg(value_name = "SERVICE|TASK")]
    target: String,
}

/// Value of `--tail` for the whole output.
const ALL: i64 = -1;

fn tail(text: &str) -> Result<i64, String> {
    if text == "all" {
        return Ok(ALL);
    }
    let lines: u32 = text.parse().map_err(|_| format!("{text:?}: expected a number of lines or \"all\""))?;
    Ok(lines.into())
}

fn since(text: &str) -> Result<SystemTime, String> {
    let time = humantime::parse_rfc3339_weak(text).ok();
    let before_now = || SystemTime::now().checked_sub(units::duration(text).ok()?);
    time.or_else(before_now)
        .ok_or_else(|| format!("{text:?}: expected a time in RFC 3339 or a duration such as 10m"))
}

/// The state of the printed output. It stays when the command subscribes again.
struct Output {
    selector: LogSelector,
    options: LogSubscriptionOptions,
    service_ids: Vec<String>,
    /// The prefix of the lines of each task, by task id. None if they are not wanted.
    prefixes: Option<BTreeMap<String, String>>,
    long_lines: LongLines,
    position: Position,
}

impl Logs {
    pub async fn run(self, client: &Client) -> Result<()> {
        let (selector, service_ids) = self.select(client).await?;
        let prefixes = if self.raw { None } else { Some(self.prefixes(client, service_ids.clone()).await?) };
        if self.tail == 0 && !self.follow {
            return Ok(());
        }
        let options = LogSubscriptionOptions {
            streams: vec![],
            follow: self.follow,
            // In the protocol, 0 is the whole output, -1 no line, -2 one line and so on.
            tail: if self.tail == ALL { 0 } else { -self.tail - 1 },
            since: self.since.map(Into::into),
            can_resubscribe: true,
            until: None,
        };
        let (long_lines, position) = (LongLines::default(), Position::default());
        let mut output = Output { selector, options, service_ids, prefixes, long_lines, position };
        let ended = self.print_all(client, &mut output).await;
        for line in output.long_lines.rest() {
            self.print(&line, output.prefixes.as_ref())?;
        }
        ended
    }

    /// Prints until everything has come, or until a follower cannot continue.
    async fn print_all(&self, client: &Client, output: &mut Output) -> Result<()> {
        let (begun, mut pauses) = (SystemTime::now(), PAUSES.build());
        let mut messages = subscribe(client, output).await.map_err(explain)?;
        loop {
            let subscribed = Instant::now();
            let status = match self.print_messages(client, &mut messages, output).await? {
                None if !self.follow => return Ok(()),
                None => Status::unavailable("the output has ended"),
                Some(status) => status,
            };
            if !self.follow || !is_temporary(&status) {
                return Err(explain(status));
            }
            if subscribed.elapsed() >= LASTING {
                pauses = PAUSES.build();
            }
            self.continue_after_interruption(output, begun);
            messages = subscribe_again(client, output, pauses.next().unwrap_or(MAX_PAUSE)).await?;
        }
    }

    /// Prints until the stream ends. Returns its error, if there is one.
    async fn print_messages(
        &self,
        client: &Client,
        messages: &mut Streaming<SubscribeLogsMessage>,
        output: &mut Output,
    ) -> Result<Option<Status>> {
        loop {
            let batch = match messages.message().await {
                Ok(Some(batch)) => batch.messages,
                Ok(None) => return Ok(None),
                Err(status) => return Ok(Some(status)),
            };
            self.name_new_tasks(client, &batch, output).await;
            for message in batch {
                if output.position.advance(&message, Instant::now())
                    && let Some(line) = output.long_lines.join(message)
                {
                    self.print(&line, output.prefixes.as_ref())?;
                }
            }
        }
    }

    /// Finds the prefixes of tasks that were created after the command had started.
    async fn name_new_tasks(&self, client: &Client, messages: &[LogMessage], output: &mut Output) {
        let Some(prefixes) = &mut output.prefixes else { return };
        let tasks = messages.iter().filter_map(|message| Some(&message.context.as_ref()?.task_id));
        let new: Vec<&String> = tasks.filter(|task| !prefixes.contains_key(*task)).collect();
        // If the managers do not answer, the lines have the ids of their tasks.
        if !new.is_empty()
            && let Ok(current) = self.prefixes(client, output.service_ids.clone()).await
        {
            prefixes.extend(current);
            for task in new {
                prefixes.entry(task.clone()).or_insert_with(|| task.clone());
            }
        }
    }

    /// Requests what was not printed yet, instead of what the user wanted at the start.
    fn continue_after_interruption(&self, output: &mut Output, begun: SystemTime) {
        let reached = output.position.interrupt(Instant::now());
        let nothing_yet = (self.tail == 0).then_some(begun);
        if let Some(reached) = reached.or(nothing_yet) {
            output.options.tail = 0;
            output.options.since = Some(self.since.map_or(reached, |since| since.max(reached)).into());
        }
    }

    /// Finds the service or task whose logs are wanted, and the id of the service. A service takes
    /// precedence.
    async fn select(&self, client: &Client) -> Result<(LogSelector, Vec<String>)> {
        if let Some(service) = resolve::find_optional::<Service>(client, &self.target).await? {
            let service_ids = vec![service.id.to_string()];
            return Ok((LogSelector { service_ids: service_ids.clone(), ..Default::default() }, service_ids));
        }
        let Some(task) = resolve::find_optional::<Task>(client, &self.target).await? else {
            bail!("no such service or task: {}", self.target);
        };
        let selector = LogSelector { task_ids: vec![task.id.to_string()], ..Default::default() };
        Ok((selector, vec![task.service.to_string()]))
    }

    /// The prefix of the lines of each task, by task id.
    async fn prefixes(&self, client: &Client, service_ids: Vec<String>) -> Result<BTreeMap<String, String>> {
        let nodes = Node::list(client, vec![], vec![]).await?;
        let hostname = |task: &Task| {
            let node = task.node.as_ref()?;
            nodes.iter().find(|known| &known.id == node).map(|known| known.hostname().to_owned())
        };
        let tasks = resolve::tasks(client, Filters { service_ids, ..Default::default() }).await?;
        let named = tasks.iter().map(|task| {
            let short = &task.id.as_str()[..task.id.as_str().len().min(12)];
            let name = match task.slot {
                Slot(0) => task.service_annotations.name.clone(),
                Slot(slot) => format!("{}.{slot}", task.service_annotations.name),
            };
            let node = hostname(task).unwrap_or_default();
            let prefix = if self.no_resolve { task.id.to_string() } else { format!("{name}.{short}@{node}") };
            (task.id.to_string(), prefix)
        });
        Ok(named.collect())
    }

    fn print(&self, message: &LogMessage, prefixes: Option<&BTreeMap<String, String>>) -> Result<()> {
        let mut line = String::new();
        if self.timestamps {
            line += &units::timestamp(position::time(message));
            line.push(' ');
        }
        if let Some(prefixes) = prefixes {
            let task = message.context.as_ref().map_or("", |context| &context.task_id);
            line += prefixes.get(task).map_or(task, String::as_str);
            line += "    | ";
        }
        let mut bytes = line.into_bytes();
        bytes.extend_from_slice(message.data.strip_suffix(b"\n").unwrap_or(&message.data));
        bytes.push(b'\n');
        match message.stream() {
            LogStream::Stderr => std::io::stderr().lock().write_all(&bytes)?,
            _ => std::io::stdout().lock().write_all(&bytes)?,
        }
        Ok(())
    }
}

async fn subscribe(client: &Client, output: &Output) -> Result<Streaming<SubscribeLogsMessage>, Status> {
    let (selector, options) = (Some(output.selector.clone()), Some(output.options.clone()));
    Ok(client.logs().subscribe_logs(SubscribeLogsRequest { selector, options }).await?.into_inner())
}

/// Subscribes as soon as the daemon on this machine and its manager answer again.
async fn subscribe_again(
    client: &Client,
    output: &Output,
    pause: Duration,
) -> Result<Streaming<SubscribeLogsMessage>> {
    let interrupted = Instant::now();
    loop {
        tokio::time::sleep(pause).await;
        match subscribe(client, output).await {
            Ok(messages) => return Ok(messages),
            Err(status) if is_temporary(&status) && interrupted.elapsed() < MAX_INTERRUPTION => {}
            Err(status) => return Err(explain(status)),
        }
    }
}

/// Returns false if the request itself is refused.
fn is_temporary(status: &Status) -> bool {
    !matches!(
        status.code(),
        Code::InvalidArgument
            | Code::NotFound
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::Unimplemented
            | Code::Unauthenticated
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_is_a_number_or_everything() {
        assert_eq!((tail("all"), tail("7")), (Ok(ALL), Ok(7)));
        assert!(tail("-7").is_err());
    }

    #[test]
    fn since_is_a_time_or_a_duration() {
        assert_eq!(since("1970-01-01T00:00:10Z"), Ok(SystemTime::UNIX_EPOCH + Duration::from_secs(10)));
        assert!(since("10m").unwrap() < SystemTime::now());
        assert!(since("yesterday").is_err());
    }
}
