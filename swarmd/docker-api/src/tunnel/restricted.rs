//! Answers the requests that come through tunnels.
//!
//! Invariant: a request that is not listed here is refused, and none reaches a container of this machine's users.

use engine::container::Container;
use engine::{Engine, Owner};
use http::StatusCode;

use super::{is_container_action, is_exec_action};
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::{containers, images, processes, volumes};

#[derive(Debug, PartialEq, Eq)]
enum Subject<'a> {
    Ping,
    Container { name: &'a str, action: &'a str },
    Exec { id: &'a str },
    Volumes,
    Images,
}

pub async fn route(engine: &Engine, method: &str, path: &[&str], request: Request) -> Answer {
    let refused = || forbidden(&format!("{method} /{}", path.join("/")));
    match subject(method, path).ok_or_else(refused)? {
        Subject::Ping => Ok(response::text("OK")),
        Subject::Container { name, action: "exec" } => {
            let target = containers::target(&find_task(engine, name).await?);
            let exec = processes::NewExec::read(request).await?;
            if exec.config.privileged {
                return Err(forbidden("a privileged exec"));
            }
            exec.create(&engine.exec, target)
        }
        Subject::Container { name, action } => {
            containers::act(engine, method, find_task(engine, name).await?, action, request).await
        }
        Subject::Exec { id } => {
            let exec = engine.exec.exec(id)?;
            if exec.config.privileged || !Owner::SwarmTask.has(&exec.container.id) {
                return Err(forbidden(&format!("exec {id}, which is privileged or not in a task,")));
            }
            processes::route(engine, method, path, request).await
        }
        Subject::Volumes => volumes::route(engine, method, path, request).await,
        Subject::Images => images::route(engine, method, path, request).await,
    }
}

fn subject<'a>(method: &str, path: &[&'a str]) -> Option<Subject<'a>> {
    match (method, path) {
        ("GET", ["_ping"]) => Some(Subject::Ping),
        (_, &["containers", name, action]) if is_container_action(method, action) => {
            Some(Subject::Container { name, action })
        }
        (_, &["exec", id, action]) if is_exec_action(method, action) => Some(Subject::Exec { id }),
        ("GET", ["volumes"]) | ("GET" | "DELETE", ["volumes", _]) | ("POST", ["volumes", "prune"]) => {
            Some(Subject::Volumes)
        }
        ("POST", ["images", "prune"]) => Some(Subject::Images),
        _ => None,
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_requests_are_served() {
        let served = "GET _ping, GET containers/t/json, GET containers/t/top, GET containers/t/stats, GET containers/t/archive, \
            HEAD containers/t/archive, PUT containers/t/archive, POST containers/t/attach, POST containers/t/resize, \
            POST containers/t/kill, POST containers/t/wait, POST containers/t/exec, POST exec/e/start, POST exec/e/resize, \
            GET exec/e/json, GET volumes, GET volumes/v, DELETE volumes/v, POST volumes/prune, POST images/prune";
        let refused = "GET info, GET containers/json, POST containers/create, POST containers/prune, DELETE containers/t, \
            POST containers/t/stop, POST containers/t/update, GET containers/t/export, GET containers/t/attach/ws, \
            POST containers/t/archive, POST volumes/create, DELETE volumes, POST images/create, DELETE images/prune, \
            GET images/json, POST swarm/leave, GET services, POST build, GET events";
        for (requests, expected) in [(served, true), (refused, false)] {
            for request in requests.split(", ") {
                let (method, path) = request.split_once(' ').unwrap();
                assert_eq!(
                    subject(method, &Vec::from_iter(path.split('/'))).is_some(),
                    expected,
                    "{request}"
                );
            }
        }
    }
}
