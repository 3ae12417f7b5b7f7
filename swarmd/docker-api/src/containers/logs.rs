//! Streams the output of a container.

use std::time::SystemTime;

use engine::Engine;
use engine::container::Container;
use engine::logs::{LogQuery, LogSource, LogStream, Origin, hold_end};
use futures_util::StreamExt;
use http::StatusCode;
use proto::log_driver::LogConfig;
use proto::long_lines::is_continued;

use crate::error::Error;
use crate::logs::{FAILURE, Format, STDERR, STDOUT, Selection};
use crate::request::Request;
use crate::response::{self, Answer};

/// The most lines in one chunk of the answer.
const BATCH: usize = 1024;

pub fn logs(engine: &Engine, container: &Container, request: &Request) -> Answer {
    let Selection { stdout, stderr, tail, since } = Selection::read(request)?;
    let until = request.time("until")?;
    let config = &container.spec.config;
    let log = LogConfig::parse(&config.log_driver, &config.log_options).ok();
    if let Some(LogConfig { files: None, remote, .. }) = &log {
        let cause = if remote.is_some() { "--log-opt cache-disabled=true" } else { "--log-driver none" };
        // Docker's clients recognise the status and the first words.
        let message = format!(
            "configured logging driver does not support reading: container {} was created with {cause}",
            container.name
        );
        return Err(Error::new(StatusCode::NOT_IMPLEMENTED, message));
    }
    let details =
        log.filter(|_| request.flag("details")).map(|log| details(container, &log)).unwrap_or_default();
    let follow = request.flag("follow") && container.state.status.has_process();
    let query = LogQuery { pattern: None, tail: tail.map(u64::from), since, until, follow, stdout, stderr };
    let format = Format::read(request, config.tty);
    // The time and the details stand only before the first part of a long line.
    let (mut stdout_is_within_line, mut stderr_is_within_line) = (false, false);
    let parts = read(engine, container, query).ready_chunks(BATCH).map(move |lines| {
        let mut frames = Vec::new();
        for line in lines {
            frames.append(&mut match line {
                Ok(line) => {
                    let (stream, is_within_line) = match line.source {
                        LogSource::Stdout => (STDOUT, &mut stdout_is_within_line),
                        LogSource::Stderr => (STDERR, &mut stderr_is_within_line),
                    };
                    match std::mem::replace(is_within_line, is_continued(&line.data)) {
                        true => format.frame(stream, line.data),
                        false => format.line(stream, line.time, &details, &line.data),
                    }
                }
                Err(error) => {
                    format.frame(FAILURE, format!("cannot read the output: {error}\n").into_bytes())
                }
            });
        }
        frames.into()
    });
    Ok(response::stream(format.media_type, parts))
}

/// A follower's stream ends once the exit is recorded, or at `until`.
fn read(engine: &Engine, container: &Container, query: LogQuery) -> LogStream {
    let LogQuery { follow, until, .. } = query;
    let lines = engine.logs.read(&container.id, query);
    if !follow {
        return lines;
    }

    let exit_recorded = super::exit_recorded(engine, container);
    hold_end(lines, async move {
        let Some(until) = until else { return exit_recorded.await };
        let left = until.duration_since(SystemTime::now()).unwrap_or_default();
        let _ = tokio::time::timeout(left, exit_recorded).await;
    })
}

/// The attributes before each line. As in Docker, a space follows them even if there are none.
fn details(container: &Container, log: &LogConfig) -> String {
    let (spec, config) = (&container.spec, &container.spec.config);
    let mut attributes = engine::logs::attributes(&config.log_options, &config.labels, &config.env);
    if let Some(tag) = &log.tag {
        let origin = Origin {
            id: container.id.clone(),
            name: container.name.clone(),
            image: spec.image.clone(),
            image_id: spec.image_id.clone(),
            command: [&config.command[..], &config.args].concat().join(" "),
            ..Origin::default()
        };
        attributes.insert("tag".to_owned(), origin.expand(tag, &config.labels));
    }
    let escape = |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
    let pairs = attributes.iter().map(|(name, value)| format!("{}={}", escape(name), escape(value)));
    Vec::from_iter(pairs).join(",") + " "
}
