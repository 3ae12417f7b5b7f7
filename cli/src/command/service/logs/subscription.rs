//! Reads a log subscription to its end, for the commands that print logs.
//!
//! The managers end a stream that follows the output when a node or manager goes. Then the command subscribes again and
//! continues where it was, also after a restart of the daemon on this machine.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, SystemTime};

use anyhow::{Result, bail};
use backon::{BackoffBuilder as _, ExponentialBuilder};
use clap::Args;
use proto::log_pattern::Pattern;
use proto::long_lines::LongLines;
use proto::wire::{
    LogMessage, LogSelector, LogSubscriptionOptions, SubscribeLogsMessage, SubscribeLogsRequest,
};
use swarm_client::time;
use tokio::time::Instant;
use tonic::{Code, Status, Streaming};

use super::position::{self, Position};
use crate::client::{Client, explain};
use crate::output::warning::warn;
use crate::units;

/// The pause before a follower that was interrupted subscribes again. It doubles while subscriptions do not last.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(250))
    .with_max_delay(MAX_PAUSE)
    .without_max_times();
const MAX_PAUSE: Duration = Duration::from_secs(4);
const LASTING: Duration = Duration::from_secs(10);
/// A follower gives up if no manager has accepted a subscription for this time.
const MAX_INTERRUPTION: Duration = Duration::from_secs(60);

/// Turns messages into output.
pub(crate) trait Print {
    /// Reads the names of the sources, such as tasks.
    async fn read_names(&mut self, client: &Client) -> Result<()>;

    /// Finds the names of sources that have appeared after the command had started.
    async fn name_new_sources(&mut self, client: &Client, messages: &[LogMessage]);

    fn push(&mut self, message: &LogMessage) -> io::Result<()>;

    fn flush(&mut self) -> io::Result<()>;
}

// The options that choose a part of a log.
#[derive(Debug, Args)]
pub struct LogRange {
    /// Keep printing new output
    #[arg(short, long)]
    pub follow: bool,
    /// Number of lines to show from the end of each task's output, or "all"
    #[arg(short = 'n', long, default_value = "all", value_name = "LINES", value_parser = tail)]
    tail: i64,
    /// Only show output since this time: a time in RFC 3339, seconds since 1970, or a duration such as 10m
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<SystemTime>,
    /// Only show output before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    until: Option<SystemTime>,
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

/// The state of the printed output. It stays when the command subscribes again.
struct Output {
    selector: LogSelector,
    options: LogSubscriptionOptions,
    long_lines: LongLines,
    position: Position,
    pattern: Option<Pattern>,
    /// The nodes of which the user was warned.
    silent_nodes: BTreeSet<String>,
}

impl Output {
    /// Prints the lines whose ends have not come.
    fn flush(&mut self, printer: &mut impl Print) -> Result<()> {
        self.long_lines.rest().try_for_each(|line| self.print(&line, printer))?;
        Ok(printer.flush()?)
    }

    fn print(&self, line: &LogMessage, printer: &mut impl Print) -> io::Result<()> {
        let is_wanted = self.pattern.as_ref().is_none_or(|pattern| pattern.matches(&line.data));
        if is_wanted { printer.push(line) } else { Ok(()) }
    }

    fn warn_of(&mut self, mut silent_nodes: Vec<String>) {
        silent_nodes.retain(|node| self.silent_nodes.insert(node.clone()));
        if !silent_nodes.is_empty() {
            warn(format_args!(
                "no answer from {}: any logs of former tasks there are missing",
                silent_nodes.join(", ")
            ));
        }
    }
}

/// Docker reads 0 as the year 1970. Here it has always been a duration, so it means now.
fn since(text: &str) -> Result<SystemTime, time::Error> {
    time::parse(if text == "0" { "0s" } else { text })
}

impl LogRange {
    pub fn check(&self) -> Result<()> {
        if let Some((since, until)) = self.since.zip(self.until).filter(|(since, until)| since > until) {
            let [since, until] = [since, until].map(units::timestamp);
            bail!("--since {since} is later than --until {until}: swap them");
        }
        Ok(())
    }

    pub const fn has_times(&self) -> bool {
        self.since.is_some() || self.until.is_some()
    }

    pub const fn has_tail(&self) -> bool {
        self.tail != ALL
    }

    /// Prints this range of the selected logs.
    pub(crate) async fn print(
        &self,
        client: &Client,
        selector: LogSelector,
        pattern: Option<Pattern>,
        printer: &mut impl Print,
    ) -> Result<()> {
        if self.tail == 0 && !self.follow {
            return Ok(());
        }

        let mut output = self.output(selector, pattern);
        let ended = Box::pin(self.print_all(client, &mut output, printer)).await;
        output.flush(printer)?;
        ended
    }

    fn output(&self, selector: LogSelector, pattern: Option<Pattern>) -> Output {
        let options = LogSubscriptionOptions {
            streams: vec![],
            follow: self.follow,
            // In the protocol, 0 is the whole output, -1 no line, -2 one line and so on.
            tail: if self.tail == ALL { 0 } else { -self.tail - 1 },
            since: self.since.map(Into::into),
            can_resubscribe: true,
            until: self.until.map(Into::into),
            pattern: pattern.as_ref().map_or("", Pattern::as_str).into(),
        };
        Output {
            selector,
            options,
            long_lines: LongLines::default(),
            position: Position::default(),
            pattern,
            silent_nodes: BTreeSet::new(),
        }
    }

    /// Prints until everything has come, or until a follower cannot continue.
    async fn print_all(&self, client: &Client, output: &mut Output, printer: &mut impl Print) -> Result<()> {
        let begun = SystemTime::now();
        let mut pauses = PAUSES.build();

        // The names are read while the nodes send the first lines.
        let first = async { subscribe(client, output).await.map_err(explain) };
        let (mut messages, ()) = tokio::try_join!(first, printer.read_names(client))?;
        loop {
            let subscribed = Instant::now();
            let status = match self.print_messages(client, &mut messages, output, printer).await? {
                None if !self.follow || self.until.is_some() => return Ok(()),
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
        printer: &mut impl Print,
    ) -> Result<Option<Status>> {
        loop {
            let batch = match messages.message().await {
                Ok(Some(SubscribeLogsMessage { messages, silent_nodes })) => {
                    output.warn_of(silent_nodes);
                    messages
                }
                Ok(None) => return Ok(None),
                Err(status) => return Ok(Some(status)),
            };
            printer.name_new_sources(client, &batch).await;
            let now = Instant::now();
            for message in batch {
                // Nodes of version 0.1 do not know `until`.
                if self.until.is_none_or(|until| position::time(&message) < until)
                    && (!self.follow || output.position.advance(&message, now))
                    && let Some(line) = output.long_lines.join(message)
                {
                    output.print(&line, printer)?;
                }
            }
            printer.flush()?;
        }
    }

    /// Requests what was not printed yet, instead of what the user wanted at the start.
    fn continue_after_interruption(&self, output: &mut Output, begun: SystemTime) {
        let reached = output.position.interrupt(Instant::now());
        let earliest = (self.tail == 0).then_some(begun);
        if let Some(reached) = reached.max(earliest) {
            output.options.tail = 0;
            output.options.since = Some(self.since.map_or(reached, |since| since.max(reached)).into());
        }
    }
}

/// Prints all lines that are written until `end` resolves, and returns its result.
pub(super) async fn follow_until<T>(
    client: &Client,
    selector: LogSelector,
    printer: &mut impl Print,
    end: impl Future<Output = Result<T>>,
) -> Result<T> {
    let options = LogRange { follow: true, tail: ALL, since: None, until: None };
    let mut output = options.output(selector, None);

    let ended = tokio::select! {
        ended = end => ended?,
        Err(error) = Box::pin(options.print_all(client, &mut output, printer)) => return Err(error),
    };

    // The last lines may still have been on their way.
    options.continue_after_interruption(&mut output, SystemTime::now());
    output.options.follow = false;
    let mut messages = subscribe(client, &output).await.map_err(explain)?;
    let failure = options.print_messages(client, &mut messages, &mut output, printer).await?;
    output.flush(printer)?;

    failure.map_or(Ok(ended), |status| Err(explain(status)))
}

/// Managers of 0.4 and earlier refuse a selector of kept logs, which is the right answer.
pub(super) async fn has_lines(client: &Client, selector: LogSelector) -> bool {
    let last_line = LogSubscriptionOptions { tail: -2, ..Default::default() };
    let request = SubscribeLogsRequest { selector: Some(selector), options: Some(last_line) };
    let Ok(mut batches) = client.logs(request).await else { return false };

    while let Ok(Some(batch)) = batches.message().await {
        if !batch.messages.is_empty() {
            return true;
        }
    }
    false
}

async fn subscribe(client: &Client, output: &Output) -> Result<Streaming<SubscribeLogsMessage>, Status> {
    let selector = Some(output.selector.clone());
    let options = Some(output.options.clone());
    client.logs(SubscribeLogsRequest { selector, options }).await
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
}
