//! Attaches to the first process of a container, and sets the size of its terminal.

use docker_json::detach_keys::Scanner;
use engine::local::processes::{AttachOptions, Processes, Target};
use engine::runtime::containerd::TerminalSize;
use http::StatusCode;

use super::hijack::Session;
use crate::error::Error;
use crate::logs::Format;
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn attach(processes: &Processes, target: Target, mut request: Request) -> Answer {
    let detach_keys = Scanner::parse(request.parameter("detachKeys"))?;
    request.discard_body().await?;
    let [logs, stream, stdin, stdout, stderr] =
        ["logs", "stream", "stdin", "stdout", "stderr"].map(|name| request.flag(name));
    let streams = processes.attach(&target, AttachOptions { logs, stream, stdin, stdout, stderr }).await?;
    let processes = processes.clone();
    let session = Session {
        streams,
        format: Format::read(&request, target.tty),
        detach_keys: target.tty.then_some(detach_keys),
        on_detach: Box::new(move || processes.report_detach(&target, None)),
    };
    Ok(session.into_response(&request))
}

pub async fn resize(processes: &Processes, target: &Target, request: Request) -> Answer {
    processes.resize(target, terminal_size(&request)?).await?;
    Ok(response::empty(StatusCode::OK))
}

pub(super) fn terminal_size(request: &Request) -> Result<TerminalSize, Error> {
    let read = |name, meaning| {
        let given = request.parameter(name);
        given.parse().map_err(|_| {
            Error::invalid(format!("invalid resize {meaning} {given:?}: expected {name} from 0 to 65535"))
        })
    };
    Ok(TerminalSize { height: read("h", "height")?, width: read("w", "width")? })
}
