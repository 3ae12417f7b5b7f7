//! Reaches into containers: attach, exec, their processes and their files. See `docs/guides/containers.md`.

pub mod attach;
pub mod exec;
pub mod files;
pub mod forward;
pub mod hijack;
pub mod relay;
pub mod stats;
pub mod websocket;

use std::io::ErrorKind;

use docker_json::answer::process::Top;
use engine::Engine;
use engine::container::{Container, Status};
use engine::exec::Target;
use http::StatusCode;

use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn top(engine: &Engine, container: &Container, request: &Request) -> Answer {
    let table = engine.exec.top(&target(container), request.parameter("ps_args")).await?;
    Ok(response::json(&Top { titles: table.titles, processes: table.rows }))
}

pub fn target(container: &Container) -> Target {
    let config = &container.spec.config;
    Target {
        id: container.id.clone(),
        name: container.name.clone(),
        tty: config.tty,
        open_stdin: config.open_stdin,
        stdin_once: config.stdin_once,
        pid: container.state.pid,
        is_running: container.state.status.has_process(),
        is_paused: container.state.status == Status::Paused,
        events: container.events(),
    }
}

impl From<engine::exec::Error> for Error {
    fn from(error: engine::exec::Error) -> Self {
        use engine::exec::Error::*;
        let status = match error {
            Runtime(error) => return error.into(),
            NoSuchExec { .. } | NoSuchFile { .. } => StatusCode::NOT_FOUND,
            Paused { .. } | ExecStarted { .. } | ExecNotRunning { .. } => StatusCode::CONFLICT,
            NoListener { .. } | Port { .. } => StatusCode::BAD_GATEWAY,
            Ps { .. } => StatusCode::BAD_REQUEST,
            File { ref source, .. } => match source.kind() {
                ErrorKind::ReadOnlyFilesystem => StatusCode::FORBIDDEN,
                ErrorKind::NotADirectory
                | ErrorKind::InvalidData
                | ErrorKind::InvalidInput
                | ErrorKind::InvalidFilename => StatusCode::BAD_REQUEST,
                _ => StatusCode::INTERNAL_SERVER_ERROR,
            },
        };
        Self::new(status, proto::with_causes(&error))
    }
}
