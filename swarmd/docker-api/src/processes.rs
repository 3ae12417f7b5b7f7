//! Reaches into containers: attach, exec, their processes and their files. See `docs/exec.md`.

mod attach;
mod exec;
mod files;
pub mod hijack;
pub mod relay;
mod stats;
pub mod websocket;

use std::io::ErrorKind;

use engine::Engine;
use engine::exec::Target;
use http::StatusCode;
use serde_json::json;

pub use exec::NewExec;

use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn route(engine: &Engine, method: &str, path: &[&str], request: Request) -> Answer {
    let processes = &engine.exec;
    match (method, path) {
        ("POST", ["exec", id, "start"]) => exec::start(processes, id, request).await,
        ("POST", ["exec", id, "resize"]) => exec::resize(processes, id, request).await,
        ("POST", ["exec", id, "kill"]) => exec::kill(processes, id, &request).await,
        ("GET", ["exec", id, "json"]) => exec::inspect(processes, id),
        _ => Err(Error::unsupported_endpoint(method, path)),
    }
}

/// Answers `/containers/{id}/{action}`.
pub async fn route_container(
    engine: &Engine,
    target: Target,
    method: &str,
    action: &str,
    request: Request,
) -> Answer {
    let processes = &engine.exec;
    match (method, action) {
        ("POST", "attach") => attach::attach(processes, target, request).await,
        ("GET", "attach/ws") => attach::over_websocket(processes, target, request).await,
        ("POST", "resize") => attach::resize(processes, &target, request).await,
        ("POST", "exec") => NewExec::read(request).await?.create(processes, target),
        ("GET", "top") => {
            let table = processes.top(&target, request.parameter("ps_args")).await?;
            Ok(response::json(&json!({"Titles": table.titles, "Processes": table.rows})))
        }
        ("GET", "stats") => stats::stats(processes, target, request).await,
        ("HEAD", "archive") => files::stat(processes, &target, request).await,
        ("GET", "archive") => files::download(processes, &target, request).await,
        ("PUT", "archive") => files::upload(processes, &target, request).await,
        ("GET", "changes") => files::changes(processes, &target).await,
        ("GET", "export") => files::export(processes, &target).await,
        _ => Err(Error::unsupported_endpoint(method, &["containers", &target.name, action])),
    }
}

impl From<engine::exec::Error> for Error {
    fn from(error: engine::exec::Error) -> Self {
        use engine::exec::Error::*;
        let status = match error {
            Runtime(error) => return error.into(),
            NoSuchExec { .. } | NoSuchFile { .. } => StatusCode::NOT_FOUND,
            Paused { .. } | ExecStarted { .. } | ExecNotRunning { .. } => StatusCode::CONFLICT,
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
