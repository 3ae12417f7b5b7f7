//! Starts, stops and removes containers, and waits for them.

use docker_json::answer::common::Pruned;
use docker_json::answer::container::{Exit, ExitError};
use engine::Engine;
use engine::container::{Container, Spec, Status, StopOptions};
use engine::runtime::Signal;
use futures_util::stream;
use http::StatusCode;
use swarm_client::Filters;

use super::{config, is_task, of_user};
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer, Response};

fn done(outcome: Result<(), engine::container::Error>) -> Answer {
    changed(outcome.map(|()| true))
}

fn changed(outcome: Result<bool, engine::container::Error>) -> Answer {
    Ok(response::empty(if outcome? { StatusCode::NO_CONTENT } else { StatusCode::NOT_MODIFIED }))
}

pub async fn start(engine: &Engine, container: &Container, request: Request) -> Answer {
    if !request.parameter("checkpoint").is_empty() {
        return Err(Error::unsupported("a start from a checkpoint"));
    }

    match engine.containers.start(of_user(container)?).await {
        Err(engine::container::Error::Network(cause)) => {
            let Error { status, message } = cause.into();
            Err(Error::new(status, format!("failed to set up container networking: {message}")))
        }
        started => changed(started),
    }
}

pub async fn stop(engine: &Engine, container: &Container, request: Request) -> Answer {
    let options = stop_options(&request)?;
    match is_task(container) {
        true => done(engine.tasks.stop(&container.id, options).await),
        false => changed(engine.containers.stop(&container.id, options).await),
    }
}

pub async fn restart(engine: &Engine, container: &Container, request: Request) -> Answer {
    let options = stop_options(&request)?;
    done(engine.containers.restart(of_user(container)?, options).await)
}

pub async fn kill(engine: &Engine, container: &Container, request: Request) -> Answer {
    let signal = request.signal()?.unwrap_or(Signal::KILL);
    done(match is_task(container) {
        true => engine.tasks.kill(&container.id, signal).await,
        false => engine.containers.kill(&container.id, signal).await,
    })
}

pub async fn pause(engine: &Engine, container: &Container) -> Answer {
    done(engine.containers.pause(of_user(container)?).await)
}

pub async fn unpause(engine: &Engine, container: &Container) -> Answer {
    done(engine.containers.unpause(of_user(container)?).await)
}

pub async fn rename(engine: &Engine, container: &Container, request: &Request) -> Answer {
    done(engine.containers.rename(of_user(container)?, request.parameter("name")).await)
}

pub async fn remove(engine: &Engine, container: &Container, request: Request) -> Answer {
    if request.flag("link") {
        let name = &container.name;
        let message =
            format!("cannot remove the default name of the container: name a link as {name}/<alias>");
        return Err(Error::new(StatusCode::CONFLICT, message));
    }
    let (force, with_volumes) = (request.flag("force"), request.flag("v"));
    // The swarm removes the container of a task that has ended.
    done(match is_task(container) && force {
        true => engine.tasks.stop(&container.id, StopOptions::KILL).await,
        false => engine.containers.remove(of_user(container)?, force, with_volumes).await,
    })
}

/// Removes a link on the default bridge. `name` is `container/alias`.
pub async fn remove_link(engine: &Engine, name: &str, request: Request) -> Answer {
    let missing = || Error::from(engine::container::Error::NotFound(name.to_owned()));
    let (owner, alias) = name.split_once('/').filter(|_| request.flag("link")).ok_or_else(missing)?;
    let container = engine.containers.find(owner)?;
    if !container.spec.links.iter().any(|link| link.alias == alias) {
        return Err(missing());
    }

    let alias = alias.to_owned();
    let unlink = move |spec: &mut Spec| {
        spec.links.retain(|link| link.alias != alias);
        // Without any link left, the container would show those with which it was created.
        if let Some(requested) = spec.description.pointer_mut("/HostConfig/Links") {
            requested.take();
        }
        Ok(())
    };
    done(engine.containers.update(&container.id, unlink).await)
}

pub async fn prune(engine: &Engine, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &["label", "label!", "until"])?;
    let until = filters.until()?;
    let is_meant = |container: &Container| {
        !container.state.status.is_active()
            && until.is_none_or(|until| container.created < until)
            && filters.has_prune_labels(&container.spec.config.labels)
    };
    let (mut removed, mut bytes) = (Vec::new(), 0);
    for container in engine.containers.list().into_iter().filter(is_meant) {
        let size = engine.written_bytes(&container.id).await.unwrap_or_default();
        match engine.containers.remove(&container.id, false, false).await {
            Ok(()) => {
                removed.push(container.id);
                bytes += size;
            }
            // Another client has started or removed it meanwhile.
            Err(
                engine::container::Error::Running(_)
                | engine::container::Error::PausedAtRemoval(_)
                | engine::container::Error::NotFound(_),
            ) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(response::json(&Pruned {
        containers: Some(removed),
        space_reclaimed: Some(bytes),
        ..Pruned::default()
    }))
}

/// The head of the answer is sent at once. Clients take it as the sign that they cannot miss the end any more.
pub fn wait(engine: &Engine, container: &Container, request: &Request) -> Answer {
    let condition = request.parameter("condition");
    let is_met: fn(&Container, u64) -> bool = match condition.to_ascii_lowercase().as_str() {
        // A container with a restart policy stays active when a run ends.
        "" | "not-running" => |now, exits| !now.state.status.is_active() || now.state.exits > exits,
        "next-exit" => |now, exits| now.state.exits > exits,
        "removed" => |now, _| now.state.status == Status::Dead,
        _ => {
            return Err(Error::invalid(format!(
                "invalid condition {condition:?}: expected not-running, next-exit or removed"
            )));
        }
    };
    if is_task(container) {
        let (tasks, task) = (engine.tasks.clone(), container.clone());
        return Ok(later(async move { exited(tasks.wait(&task).await) }));
    }
    let mut changes = engine.containers.watch(&container.id)?;
    let exits = changes.borrow().state.exits;
    Ok(later(async move {
        // The sender ends only after the status has become `Removed`, or with swarmd.
        let waited = changes.wait_for(|now| now.state.status == Status::Removed || is_met(now, exits)).await;
        match waited.map(|now| now.state.clone()) {
            Ok(state) if state.status == Status::Dead => failed(state.exit_code.into(), state.error),
            Ok(state) => exited(state.exit_code),
            Err(_) => failed(-1, "swarmd is stopping".into()),
        }
    }))
}

fn exited(code: u32) -> Exit {
    Exit { status_code: code.into(), error: None }
}

fn failed(status_code: i64, message: String) -> Exit {
    Exit { status_code, error: Some(ExitError { message }) }
}

fn later(result: impl Future<Output = Exit> + Send + 'static) -> Response {
    response::stream("application/json", stream::once(async { response::line(&result.await, "\n") }))
}

fn stop_options(request: &Request) -> Result<StopOptions, Error> {
    let seconds = request.parameter("t");
    let invalid = |_| Error::invalid(format!("invalid t {seconds:?}: expected seconds"));
    let seconds = (!seconds.is_empty()).then(|| seconds.parse().map_err(invalid)).transpose()?;
    Ok(StopOptions { signal: request.signal()?, grace: seconds.map(config::grace) })
}
