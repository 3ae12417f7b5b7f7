//! Streams the output of a service or a task.

use std::time::{SystemTime, UNIX_EPOCH};

use async_stream::stream;
use bytes::Bytes;
use proto::long_lines::LongLines;
use proto::model::{Service, Task};
use proto::wire::{LogMessage, LogSelector, LogStream, LogSubscriptionOptions, SubscribeLogsRequest};

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::version::Version;

/// The first byte of a frame. With `FAILURE`, clients end with the frame's text as their error.
pub const STDOUT: u8 = 1;
pub const STDERR: u8 = 2;
pub const FAILURE: u8 = 3;
/// Older clients do not know the media type for frames.
const MULTIPLEXED_SINCE: Version = Version(1, 42);

#[derive(Clone, Copy)]
pub struct Format {
    pub media_type: &'static str,
    /// The output of a terminal has no frames, since it is one stream.
    has_frames: bool,
    timestamps: bool,
}

/// The lines that a request asks for.
pub struct Selection {
    pub stdout: bool,
    pub stderr: bool,
    pub tail: Option<u32>,
    pub since: Option<SystemTime>,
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
    let mut batches = daemon.logs(subscription).await?;
    let (format, with_ids) = (Format::read(&request, has_terminal), request.flag("details"));
    // Docker's client writes the name of the task before each frame, so a long line must be one frame.
    let mut long_lines = LongLines::default();
    let frame = move |line: LogMessage| task_line(format, &line, with_ids);
    let parts = stream! {
        let failure = loop {
            match batches.message().await {
                Ok(Some(batch)) => {
                    let lines = batch.messages.into_iter().filter_map(|message| long_lines.join(message));
                    yield Bytes::from_iter(lines.flat_map(frame));
                }
                end => break end.err(),
            }
        };
        yield Bytes::from_iter(long_lines.rest().flat_map(frame));
        if let Some(status) = failure {
            yield format.frame(FAILURE, format!("{}\n", status.message()).into_bytes()).into();
        }
    };
    Ok(response::stream(format.media_type, parts))
}

fn options(request: &Request) -> Result<LogSubscriptionOptions, Error> {
    let Selection { stdout, stderr, tail, since } = Selection::read(request)?;
    let streams = [stdout.then_some(LogStream::Stdout), stderr.then_some(LogStream::Stderr)];
    Ok(LogSubscriptionOptions {
        pattern: String::new(),
        streams: streams.into_iter().flatten().map(Into::into).collect(),
        follow: request.flag("follow"),
        // In the protocol, 0 is the whole output, -1 no line, -2 one line and so on.
        tail: tail.map_or(0, |lines| -i64::from(lines) - 1),
        since: since.map(Into::into),
        can_resubscribe: false,
        until: request.time("until")?.map(Into::into),
    })
}

fn task_line(format: Format, message: &LogMessage, with_ids: bool) -> Vec<u8> {
    let time = message.timestamp.and_then(|time| time.try_into().ok()).unwrap_or(UNIX_EPOCH);
    let details = message.context.as_ref().filter(|_| with_ids).map(|context| {
        let ids = [("node", &context.node_id), ("service", &context.service_id), ("task", &context.task_id)];
        let ids = ids.map(|(kind, id)| format!("com.docker.swarm.{kind}.id={id}"));
        let escaped = |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
        let attributes =
            message.attrs.iter().map(|attr| format!("{}={}", escaped(&attr.key), escaped(&attr.value)));
        Vec::from_iter(ids.into_iter().chain(attributes)).join(",") + " "
    });
    let stream = if message.stream() == LogStream::Stderr { STDERR } else { STDOUT };
    format.line(stream, time, &details.unwrap_or_default(), &message.data)
}

impl Selection {
    pub fn read(request: &Request) -> Result<Self, Error> {
        let (stdout, stderr, tail) =
            (request.flag("stdout"), request.flag("stderr"), request.parameter("tail"));
        if !stdout && !stderr {
            return Err(Error::invalid("no stream is chosen: set stdout=true, stderr=true or both"));
        }
        let invalid = |_| Error::invalid(format!("invalid tail {tail:?}: expected a number of lines or all"));
        let is_all = tail.is_empty() || tail.eq_ignore_ascii_case("all");
        let lines: i32 = if is_all { -1 } else { tail.parse().map_err(invalid)? };
        let since = request.time("since")?;
        Ok(Self { stdout, stderr, tail: lines.try_into().ok(), since })
    }
}

impl Format {
    /// All output in one stream, as from a terminal.
    pub const RAW: Self =
        Self { media_type: "application/vnd.docker.raw-stream", has_frames: false, timestamps: false };

    pub fn read(request: &Request, has_terminal: bool) -> Self {
        let media_type = match !has_terminal && request.api_version >= MULTIPLEXED_SINCE {
            true => "application/vnd.docker.multiplexed-stream",
            false => "application/vnd.docker.raw-stream",
        };
        Self { media_type, has_frames: !has_terminal, timestamps: request.flag("timestamps") }
    }

    pub fn line(self, stream: u8, time: SystemTime, details: &str, data: &[u8]) -> Vec<u8> {
        let time = if self.timestamps { docker_json::timestamp(time) + " " } else { String::new() };
        self.frame(stream, [time.as_bytes(), details.as_bytes(), data].concat())
    }

    pub fn frame(self, stream: u8, data: Vec<u8>) -> Vec<u8> {
        if !self.has_frames {
            return data;
        }
        let length = u32::try_from(data.len()).expect("a message is shorter than the limit of an answer");
        [&[stream, 0, 0, 0], &length.to_be_bytes()[..], &data].concat()
    }
}
