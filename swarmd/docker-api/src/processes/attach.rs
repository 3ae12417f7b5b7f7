//! Attaches to the first process of a container, and sets the size of its terminal.

use docker_json::detach_keys::Scanner;
use engine::Engine;
use engine::container::{Container, Status};
use engine::exec::AttachOptions;
use engine::runtime::TerminalSize;
use http::StatusCode;

use super::hijack::Session;
use super::{target, websocket};
use crate::containers::{exit_recorded, is_task};
use crate::error::Error;
use crate::logs::Format;
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn attach(engine: &Engine, container: &Container, mut request: Request) -> Answer {
    check_attachable(container, &request)?;
    request.discard_body().await?;

    let format = Format::read(&request, container.spec.config.tty);
    let session =
        session(engine, container, request.parameter("detachKeys"), options(&request), format).await?;
    Ok(session.into_response(&request))
}

pub async fn over_websocket(engine: &Engine, container: &Container, request: Request) -> Answer {
    check_attachable(container, &request)?;
    let (accept, mut options) = (websocket::accept(&request.headers)?, options(&request));
    // Before version 1.42 a WebSocket had all streams, and its clients name none.
    if !(options.stdin || options.stdout || options.stderr) {
        (options.stdin, options.stdout, options.stderr) = (true, true, true);
    }
    let session = session(engine, container, request.parameter("detachKeys"), options, Format::RAW).await?;
    Ok(session.into_websocket(accept))
}

fn check_attachable(container: &Container, request: &Request) -> Result<(), Error> {
    // The client would wait for the next start, and a task never starts again.
    if is_task(container) && container.state.status == Status::Exited && request.flag("stream") {
        return Err(engine::container::Error::NotRunning(container.name.clone()).into());
    }
    Ok(())
}

fn options(request: &Request) -> AttachOptions {
    let [logs, stream, stdin, stdout, stderr] =
        ["logs", "stream", "stdin", "stdout", "stderr"].map(|name| request.flag(name));
    AttachOptions { logs, stream, stdin, stdout, stderr }
}

async fn session(
    engine: &Engine,
    container: &Container,
    detach_keys: &str,
    options: AttachOptions,
    format: Format,
) -> Result<Session, Error> {
    let detach_keys = Scanner::parse(detach_keys)?;
    let target = target(container);
    let processes = engine.exec.clone();
    let streams = processes.attach(&target, options, exit_recorded(engine, container)).await?;

    Ok(Session {
        streams,
        format,
        detach_keys: target.tty.then_some(detach_keys),
        on_detach: Box::new(move || processes.report_detach(&target, None)),
    })
}

pub async fn resize(engine: &Engine, container: &Container, request: Request) -> Answer {
    engine.exec.resize(&target(container), terminal_size(&request)?).await?;
    Ok(response::empty(StatusCode::OK))
}

pub(super) fn terminal_size(request: &Request) -> Result<TerminalSize, Error> {
    let read = |name, meaning| {
        let given = request.parameter(name);
        given.parse().map_err(|_| {
            let cause = if given.parse::<i128>().is_ok() { "value out of range" } else { "invalid syntax" };
            Error::invalid(format!(
                "invalid resize {meaning} {given:?}: {cause}: expected {name} from 0 to 65535"
            ))
        })
    };
    Ok(TerminalSize { height: read("h", "height")?, width: read("w", "width")? })
}
