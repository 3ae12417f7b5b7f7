//! The endpoints for containers. The swarm's tasks can be inspected and stopped, but not changed.

mod config;
pub mod create;
mod devices;
mod exposed_ports;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod host_config;
pub mod inspect;
mod keyword;
pub mod lifecycle;
pub mod links;
pub mod list;
pub mod logs;
mod machine;
mod mounts;
mod namespaces;
pub mod networking;
mod resources;
mod security;
mod task;
pub mod update;

use docker_json::read::{self, Object};
use engine::container::Container;
use engine::network::local::ContainerState;
use engine::{Engine, Owner};
use http::StatusCode;

pub use inspect::config as settings;
pub use list::{all, disk_usage};

use crate::error::Error;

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

/// Returns once an inspect shows the end of the container's current run, or of its next one. Poll it only after the output
/// of that run has ended.
pub fn exit_recorded(engine: &Engine, container: &Container) -> impl Future<Output = ()> + Send + use<> {
    let tasks = engine.tasks.clone();
    let containers = engine.containers.clone();
    let container = container.clone();

    async move {
        if is_task(&container) {
            tasks.wait(&container).await;
        } else {
            containers.exit_recorded(&container.id, container.state.exits).await;
        }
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

impl From<engine::container::Error> for Error {
    fn from(error: engine::container::Error) -> Self {
        use engine::container::Error::*;
        let status = match error {
            Runtime(error) => return error.into(),
            Network(error) => return error.into(),
            Volume(error) => return error.into(),
            NotFound(_) => StatusCode::NOT_FOUND,
            Ambiguous(_) | Name(_) | SameName(_) | RestartAndRemove | SharedNetwork(_) | IpcIsPrivate(_) => {
                StatusCode::BAD_REQUEST
            }
            NameInUse { .. } | Dependency { .. } | RestartOfAutoRemoved => StatusCode::CONFLICT,
            NotRunning(_) | Paused(_) | NotPaused(_) => StatusCode::CONFLICT,
            Running(_) | PausedAtRemoval(_) | Removing(_) => StatusCode::CONFLICT,
            Interrupted => StatusCode::SERVICE_UNAVAILABLE,
            NamespaceIsGone { .. } | Record(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, proto::with_causes(&error))
    }
}
