//! Streams the output of a container.

use engine::local::Local;
use engine::local::containers::Container;
use engine::logs::{LogQuery, LogSource};
use futures_util::StreamExt;

use crate::logs::{FAILURE, Format, STDERR, STDOUT, Selection};
use crate::request::Request;
use crate::response::{self, Answer};

/// The most lines in one chunk of the answer.
const BATCH: usize = 256;

pub fn logs(local: &Local, container: &Container, request: &Request) -> Answer {
    let Selection { stdout, stderr, tail, since } = Selection::read(request)?;
    let until = request.time("until")?;
    let follow = request.flag("follow") && container.state.status.has_process();
    let query = LogQuery { tail: tail.map(u64::from), since, until, follow, stdout, stderr };
    let format = Format::read(request, container.spec.config.tty);
    let parts = local.containers.logs(&container.id, query).ready_chunks(BATCH).map(move |lines| {
        let frames = lines.into_iter().flat_map(|line| match line {
            Ok(line) => format.line(
                if line.source == LogSource::Stderr { STDERR } else { STDOUT },
                line.time,
                "",
                &line.data,
            ),
            Err(error) => format.frame(FAILURE, format!("cannot read the output: {error}\n").into_bytes()),
        });
        frames.collect()
    });
    Ok(response::stream(format.media_type, parts))
}
