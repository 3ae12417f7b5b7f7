//! Answers the requests that come through tunnels.
//!
//! Invariant: a request is refused unless its route allows tunnels, and none reaches a container of this machine's users.

use engine::container::Container;
use engine::image::repository_of;
use engine::{Engine, Owner};
use http::StatusCode;
use proto::tunnel::TOKEN_HEADER;

use crate::error::Error;
use crate::processes::exec::NewExec;
use crate::request::Request;
use crate::response::Answer;
use crate::routes::{self, Handler};
use crate::system::disk_usage;

pub async fn answer(engine: &Engine, method: &str, path: &[&str], request: Request) -> Answer {
    let refused = || forbidden(&format!("{method} /{}", path.join("/")));
    let (route, name) =
        routes::find(method, path).filter(|(route, _)| route.is_tunneled).ok_or_else(refused)?;
    match route.handler {
        Handler::Swarm(_) => Err(refused()),
        Handler::Machine(_) if route.path == "/images/create" && !pulls_digest(&request) => {
            Err(forbidden("an import, or the pull of a tag,"))
        }
        Handler::Machine(_) if route.path == "/system/df" => {
            disk_usage::report(engine, &request, |id| Owner::SwarmTask.has(id)).await
        }
        Handler::Machine(handler) => handler((engine, &name, request)).await,
        Handler::Container(_) if route.action() == "exec" => {
            let task = find_task(engine, &name).await?;
            let token = token_of(&request)?;
            let mut exec = NewExec::read(request).await?;
            exec.config.token = token;
            if exec.config.privileged {
                return Err(forbidden("a privileged exec"));
            }
            exec.create(engine, &task).await
        }
        Handler::Container(handler) => handler((engine, &find_task(engine, &name).await?, request)).await,
        Handler::Exec(handler) => {
            let exec = engine.exec.exec(&name)?;
            if exec.config.privileged || !Owner::SwarmTask.has(&exec.container.id) {
                return Err(forbidden(&format!("exec {name}, which is privileged or not in a task,")));
            }
            handler((&engine.exec, &name, request)).await
        }
    }
}

/// The id becomes a part of a file's name.
fn token_of(request: &Request) -> Result<Option<String>, Error> {
    let Some(header) = request.headers.get(TOKEN_HEADER) else { return Ok(None) };
    let id = header.to_str().ok().filter(|id| id.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    id.map(|id| Some(id.into()))
        .ok_or_else(|| Error::invalid(format!("{TOKEN_HEADER} is not the id of a token")))
}

/// The pull of a digest moves no name that a user of this machine relies on.
fn pulls_digest(request: &Request) -> bool {
    let repository = request.parameter("fromImage");
    request.parameter("fromSrc").is_empty()
        && request.parameter("tag").starts_with("sha256:")
        && repository == repository_of(repository)
}

async fn find_task(engine: &Engine, name: &str) -> Result<Container, Error> {
    match engine.tasks.find(name).await {
        Err(engine::container::Error::NotFound(_)) if engine.containers.find(name).is_ok() => {
            Err(forbidden(&format!("container {name}, which is not a task,")))
        }
        found => Ok(found?),
    }
}

fn forbidden(what: &str) -> Error {
    Error::new(
        StatusCode::FORBIDDEN,
        format!("{what} is not available through the managers: use the node's own socket"),
    )
}
