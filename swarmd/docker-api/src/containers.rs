//! Finds the container of a request, and passes the request on. The swarm's tasks can be looked at and stopped, but not changed.

mod config;
mod create;
mod devices;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod host_config;
mod inspect;
mod lifecycle;
mod list;
mod logs;
mod machine;
mod mounts;
mod namespaces;
mod networking;
mod resources;
mod security;
mod task;

use docker_json::read::{self, Object};
use engine::container::{Container, Status};
use engine::exec::Target;
use engine::network::local::ContainerState;
use engine::{Engine, Owner};
use http::StatusCode;

pub use inspect::config as settings;
pub use list::{all, disk_usage};
pub use networking::{connect, disconnect};

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::Answer;
use crate::{processes, tunnel};

/// The actions that reach into a container.
const PROCESS_ACTIONS: [&str; 9] =
    ["archive", "attach", "attach/ws", "changes", "exec", "export", "resize", "stats", "top"];

/// `path` is what follows `/containers`.
pub async fn route(
    daemon: &Daemon,
    engine: &Engine,
    method: &str,
    path: &[&str],
    request: Request,
) -> Answer {
    match (method, path) {
        ("GET", ["json"]) => list::list(engine, request).await,
        ("POST", ["create"]) => Box::pin(create::create(engine, request)).await,
        ("POST", ["prune"]) => lifecycle::prune(engine, request).await,
        ("DELETE", [name]) => lifecycle::remove(engine, find(engine, name).await?, request).await,
        (_, [name, "attach", "ws"]) => {
            act(engine, method, find(engine, name).await?, "attach/ws", request).await
        }
        (_, [name, action]) => {
            let response = match find(engine, name).await {
                Err(missing)
                    if missing.status == StatusCode::NOT_FOUND
                        && tunnel::is_container_action(method, action) =>
                {
                    Box::pin(tunnel::remote::container(daemon, method, name, action, request, missing))
                        .await?
                }
                found => act(engine, method, found?, action, request).await?,
            };
            if *action == "json" {
                tunnel::remote::with_task(daemon, name, response).await
            } else {
                Ok(response)
            }
        }
        // `docker inspect` tries the name of an image here first, which may have slashes.
        ("GET", [name @ .., "json"]) => Err(engine::container::Error::NotFound(name.join("/")).into()),
        _ => Err(Error::unsupported_endpoint(method, &[&["containers"], path].concat())),
    }
}

pub async fn act(
    engine: &Engine,
    method: &str,
    container: Container,
    action: &str,
    request: Request,
) -> Answer {
    match (method, action) {
        ("GET", "json") => inspect::inspect(engine, &container, request).await,
        ("GET", "logs") => logs::logs(engine, &container, &request),
        ("POST", "start") => lifecycle::start(engine, &container, request).await,
        ("POST", "stop") => lifecycle::stop(engine, &container, request).await,
        ("POST", "restart") => lifecycle::restart(engine, &container, request).await,
        ("POST", "kill") => lifecycle::kill(engine, &container, request).await,
        ("POST", "pause") => lifecycle::done(engine.containers.pause(of_user(&container)?).await),
        ("POST", "unpause") => lifecycle::done(engine.containers.unpause(of_user(&container)?).await),
        ("POST", "rename") => {
            let name = request.parameter("name").to_owned();
            lifecycle::done(engine.containers.rename(of_user(&container)?, &name).await)
        }
        ("POST", "update") => resources::update(engine, &container, request).await,
        ("POST", "wait") => lifecycle::wait(engine, &container, &request),
        // The client would wait for the next start, and a task has none.
        (_, "attach" | "attach/ws")
            if is_task(&container) && container.state.status == Status::Exited && request.flag("stream") =>
        {
            Err(engine::container::Error::NotRunning(container.name).into())
        }
        _ if PROCESS_ACTIONS.contains(&action) => {
            if action == "archive" && !is_task(&container) {
                engine.containers.open_volumes(&container.id).await?;
            }
            Box::pin(processes::route_container(engine, target(&container), method, action, request)).await
        }
        _ => Err(Error::unsupported_endpoint(method, &["containers", &container.name, action])),
    }
}

pub async fn find(engine: &Engine, name: &str) -> Result<Container, Error> {
    Ok(engine.containers.find_of_any_owner(name).await?)
}

/// Finds the container that a field of a new one names. With 404 a client would look for a missing image.
async fn referenced(
    engine: &Engine,
    json: &Object<'_>,
    field: &str,
    name: &str,
) -> Result<Container, read::Error> {
    find(engine, name).await.map_err(|error| json.error(field, error.message))
}

async fn networks_of(engine: &Engine, container: &Container) -> ContainerState {
    if is_task(container) {
        engine.tasks.networks(&container.id).await
    } else {
        engine.networks.describe(&container.id)
    }
}

pub fn is_task(container: &Container) -> bool {
    Owner::SwarmTask.has(&container.id)
}

/// Returns the id, unless the container is a task of the swarm.
fn of_user(container: &Container) -> Result<&str, Error> {
    if !is_task(container) {
        return Ok(&container.id);
    }
    let message = format!("container {} is a task of the swarm: change its service instead", container.name);
    Err(Error::new(StatusCode::FORBIDDEN, message))
}

pub fn target(container: &Container) -> Target {
    let config = &container.spec.config;
    Target {
        id: container.id.clone(),
        name: container.name.clone(),
        tty: config.tty,
        open_stdin: config.open_stdin,
        stdin_once: config.stdin_once,
        is_running: container.state.status.has_process(),
        is_paused: container.state.status == Status::Paused,
        events: container.events(),
    }
}

impl From<engine::container::Error> for Error {
    fn from(error: engine::container::Error) -> Self {
        use engine::container::Error::*;
        let status = match error {
            Runtime(error) => return error.into(),
            Network(error) => return error.into(),
            Volume(error) => return error.into(),
            NotFound(_) => StatusCode::NOT_FOUND,
            Ambiguous(_) | Name(_) | RestartAndRemove | SharedNetwork(_) => StatusCode::BAD_REQUEST,
            NameInUse { .. } | Dependency { .. } => StatusCode::CONFLICT,
            NotRunning(_) | Paused(_) | NotPaused(_) => StatusCode::CONFLICT,
            Running(_) | PausedAtRemoval(_) | Removing(_) => StatusCode::CONFLICT,
            Interrupted => StatusCode::SERVICE_UNAVAILABLE,
            Record(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, proto::with_causes(&error))
    }
}
