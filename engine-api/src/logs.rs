//! Streams the output of a service or a task.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_stream::stream;
use bytes::Bytes;
use proto::model::{Service, Task};
use proto::wire::{LogMessage, LogSelector, LogStream, LogSubscriptionOptions, SubscribeLogsRequest};

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::version::Version;

/// The first byte of a frame. With `FAILURE`, clients end with the frame's text as their error.
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const FAILURE: u8 = 3;
/// Older clients do not know the media type for frames.
const MULTIPLEXED_SINCE: Version = Version(1, 42);

#[derive(Clone, Copy)]
struct Format {
    /// The output of a terminal has no frames, since it is one stream.
    has_frames: bool,
    timestamps: bool,
    details: bool,
}

pub async fn of_service(daemon: &Daemon, name: &str, request: Request) -> Answer {
    let Service { id, spec, .. } = daemon.find(name).await?;
    let selector = LogSelector { service_ids: vec![id.into()], ..LogSelector::default() };
    follow(daemon, selector, spec.task.container.tty, request).await
}

pub async fn of_task(daemon: &Daemon, name: &str, request: Request) -> Answer {
    let Task { id, spec, .. } = daemon.find(name).await?;
    let selector = LogSelector { task_ids: vec![id.into()], ..LogSelector::default() };
    follow(daemon, selector, spec.container.tty, request).await
}

async fn follow(daemon: &Daemon, selector: LogSelector, has_terminal: bool, request: Request) -> Answer {
    let subscription = SubscribeLogsRequest { selector: Some(selector), options: Some(options(&request)?) };
    let mut batches = daemon.logs().subscribe_logs(subscription).await?.into_inner();
    let format = Format {
        has_frames: !has_terminal,
        timestamps: request.flag("timestamps"),
        details: request.flag("details"),
    };
    let parts = stream! {
        while let Some(batch) = batches.message().await.transpose() {
            match batch {
                Ok(batch) => yield Bytes::from_iter(batch.messages.iter().flat_map(|message| format.line(message))),
                Err(status) => {
                    yield format.frame(FAILURE, format!("{}\n", status.message()).into_bytes()).into();
                    break;
                }
            }
        }
    };
    let is_multiplexed = format.has_frames && request.api_version >= MULTIPLEXED_SINCE;
    let kind = if is_multiplexed {
        "application/vnd.docker.multiplexed-stream"
    } else {
        "application/vnd.docker.raw-stream"
    };
    Ok(response::stream(kind, parts))
}

fn options(request: &Request) -> Result<LogSubscriptionOptions, Error> {
    let streams = [("stdout", LogStream::Stdout), ("stderr", LogStream::Stderr)];
    let streams = Vec::from_iter(
        streams.into_iter().filter(|(name, _)| request.flag(name)).map(|(_, stream)| stream.into()),
    );
    if streams.is_empty() {
        return Err(Error::invalid("no stream is chosen: set stdout=true, stderr=true or both"));
    }
    let (tail, since) = (request.parameter("tail"), request.parameter("since"));
    let invalid_tail =
        |_| Error::invalid(format!("invalid tail {tail:?}: expected a number of lines or all"));
    let lines: i32 = if tail.is_empty() || tail.eq_ignore_ascii_case("all") {
        -1
    } else {
        tail.parse().map_err(invalid_tail)?
    };
    let invalid_since = || Error::invalid(format!("invalid since {since:?}: expected seconds since 1970"));
    Ok(LogSubscriptionOptions {
        streams,
        follow: request.flag("follow"),
        // In the protocol, 0 is the whole output, -1 no line, -2 one line and so on.
        tail: if lines < 0 { 0 } else { -i64::from(lines) - 1 },
        since: (!since.is_empty())
            .then(|| unix_time(since).map(Into::into).ok_or_else(invalid_since))
            .transpose()?,
        can_resubscribe: false,
    })
}

/// Reads seconds with a fraction. A floating-point number would lose the nanoseconds.
fn unix_time(text: &str) -> Option<SystemTime> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let nanos = format!("{fraction:0<9.9}").parse().ok()?;
    UNIX_EPOCH.checked_add(Duration::new(seconds.parse().ok()?, nanos))
}

impl Format {
    fn line(self, message: &LogMessage) -> Vec<u8> {
        let mut line = Vec::new();
        if self.timestamps {
            let time = message.timestamp.and_then(|time| time.try_into().ok()).unwrap_or(UNIX_EPOCH);
            line.extend(format!("{} ", docker_json::timestamp(time)).bytes());
        }
        if let Some(context) = message.context.as_ref().filter(|_| self.details) {
            let ids =
                [("node", &context.node_id), ("service", &context.service_id), ("task", &context.task_id)];
            let details = ids.map(|(kind, id)| format!("com.docker.swarm.{kind}.id={id}"));
            line.extend(format!("{} ", details.join(",")).bytes());
        }
        line.extend(&message.data);
        self.frame(if message.stream() == LogStream::Stderr { STDERR } else { STDOUT }, line)
    }

    fn frame(self, stream: u8, data: Vec<u8>) -> Vec<u8> {
        if !self.has_frames {
            return data;
        }
        let length = u32::try_from(data.len()).expect("a message is shorter than the limit of an answer");
        [&[stream, 0, 0, 0], &length.to_be_bytes()[..], &data].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_their_nanoseconds() {
        let since = |text| unix_time(text).map(|time| time.duration_since(UNIX_EPOCH).unwrap().as_nanos());
        assert_eq!(
            ["7", "7.5", "1700000000.0000000019"].map(since),
            [7_000_000_000, 7_500_000_000, 1_700_000_000_000_000_001].map(Some)
        );
        assert_eq!(["-1", "soon", "7.x", "18446744073709551615"].map(since), [None; 4]);
    }
}
