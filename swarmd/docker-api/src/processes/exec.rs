//! Creates, starts and inspects further processes of a container.

use docker_json::answer::common::Created;
use docker_json::answer::process as json;
use docker_json::detach_keys::Scanner;
use docker_json::read::Object;
use engine::container::Container;
use engine::exec::{ExecState, Processes};
use engine::runtime::{ExecConfig, Signal, TerminalSize};
use engine::{Engine, Owner};
use http::StatusCode;
use proto::account::report_exec_request::Action;

use super::attach::terminal_size;
use super::hijack::Session;
use super::target;
use crate::error::Error;
use crate::logs::Format;
use crate::request::Request;
use crate::response::{self, Answer};

/// The request for an exec.
pub struct NewExec {
    pub config: ExecConfig,
    detach_keys: String,
}

impl NewExec {
    pub async fn read(mut request: Request) -> Result<Self, Error> {
        let body = request.json().await?;
        let json = Object::new(&body)?;
        let config = ExecConfig {
            // Docker also takes a single word.
            command: json
                .get("Cmd")
                .or_else(|error| json.get("Cmd").map(|word| vec![word]).map_err(|_| error))?,
            env: json.get("Env")?,
            dir: json.get("WorkingDir")?,
            user: json.get("User")?,
            privileged: json.get("Privileged")?,
            tty: json.get("Tty")?,
            size: console_size(&json)?,
            stdin: json.get("AttachStdin")?,
            stdout: json.get("AttachStdout")?,
            stderr: json.get("AttachStderr")?,
            token: None,
        };
        if config.command.is_empty() {
            return Err(Error::invalid("No exec command specified"));
        }
        let detach_keys: String = json.get("DetachKeys")?;
        Scanner::parse(&detach_keys)?;
        Ok(Self { config, detach_keys })
    }

    pub async fn create(self, engine: &Engine, container: &Container) -> Answer {
        let id = engine.exec.create_exec(target(container), self.config, self.detach_keys).await?;
        Ok(response::created(&Created { id }))
    }
}

/// An exec that comes through a tunnel is recorded by the manager instead.
pub async fn create_locally(engine: &Engine, container: &Container, request: Request) -> Answer {
    let exec = NewExec::read(request).await?;
    let command = shell_word::join_without_passwords(exec.config.command.iter().map(String::as_str));
    let created = exec.create(engine, container).await?;
    if Owner::SwarmTask.has(&container.id) {
        engine.for_tasks.services.report_action(&container.id, Action::Exec, &command).await;
    }
    Ok(created)
}

pub async fn start(processes: &Processes, id: &str, mut request: Request) -> Answer {
    let body = request.json().await?;
    let (json, exec) = (Object::new(&body)?, processes.exec(id)?);
    if json.get("Detach")? {
        processes.start_detached_exec(exec, console_size(&json)?).await?;
        return Ok(response::empty(StatusCode::OK));
    }
    // As in Docker, this request decides about the frames, whether the exec has a terminal or not.
    let format = Format::read(&request, json.get("Tty")?);
    let detach_keys = exec.config.tty.then(|| Scanner::parse(&exec.detach_keys)).transpose()?;
    let streams = processes.start_exec(exec.clone(), console_size(&json)?).await?;
    let processes = processes.clone();
    let on_detach = Box::new(move || processes.report_detach(&exec.container, Some(&exec.id)));
    Ok(Session { streams, format, detach_keys, on_detach }.into_response(&request))
}

pub async fn resize(processes: &Processes, id: &str, request: Request) -> Answer {
    let exec = processes.exec(id)?;
    processes.resize_exec(&exec, terminal_size(&request)?).await?;
    Ok(response::empty(StatusCode::OK))
}

/// Docker has no such endpoint.
pub async fn kill(processes: &Processes, id: &str, request: &Request) -> Answer {
    let (exec, signal) = (processes.exec(id)?, request.signal()?.unwrap_or(Signal::KILL));
    processes.kill_exec(&exec, signal).await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

pub fn inspect(processes: &Processes, id: &str) -> Answer {
    let exec = processes.exec(id)?;
    let (is_running, pid, code) = match exec.state() {
        ExecState::Created => (false, 0, None),
        ExecState::Starting => (true, 0, None),
        ExecState::Running { pid } => (true, pid, None),
        ExecState::Exited { pid, code } => (false, pid, Some(code)),
    };
    let config = &exec.config;
    Ok(response::json(&json::Exec {
        id: exec.id.clone(),
        container_id: exec.container.id.clone(),
        running: is_running,
        exit_code: code,
        pid,
        process_config: json::ProcessConfig {
            entrypoint: config.command.first().cloned().unwrap_or_default(),
            arguments: config.command.iter().skip(1).cloned().collect(),
            privileged: config.privileged,
            tty: config.tty,
            user: config.user.clone(),
        },
        open_stdin: config.stdin,
        open_stdout: config.stdout,
        open_stderr: config.stderr,
        can_remove: false,
        detach_keys: exec.detach_keys.clone(),
    }))
}

fn console_size(json: &Object<'_>) -> Result<Option<TerminalSize>, Error> {
    let size = json.optional("ConsoleSize")?.filter(|size| *size != [0, 0]);
    Ok(size.map(|[height, width]: [u16; 2]| TerminalSize { height, width }))
}
