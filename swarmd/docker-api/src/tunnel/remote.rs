//! Passes a request about a task's container on to the task's node, in a tunnel of its own.
//!
//! The id that a client gets for an exec is `<id on the node>-<node id>`, so nothing is kept between two requests.

use std::io;
use std::time::Duration;

use http::{HeaderValue, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use proto::model::{NodeId, Task, TaskId};
use proto::tunnel::Tunnel;
use serde_json::Value;
use swarm_client::http_once::{self, Reply};

use super::task_name::{TaskName, is_id};
use crate::daemon::Daemon;
use crate::error::Error;
use crate::processes::relay::Relay;
use crate::request::Request;
use crate::response::{self, Answer, Response};
use crate::routes::Route;

/// The manager answers from its own replica. It takes longer only while it starts.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const EXEC_ID_DIGITS: usize = 64;
/// The description of an exec or a container repeats the request that has created it.
const MAX_JSON_BYTES: usize = 8 << 20;

/// An exec on another node.
pub struct Exec<'a> {
    id: &'a str,
    node: &'a str,
}

/// Answers `/containers/{name}/{action}` for a container that this machine does not have. `missing` is the error that says so.
pub async fn container(
    daemon: &Daemon,
    route: &Route,
    name: &str,
    request: Request,
    missing: Error,
) -> Answer {
    let (method, action) = (route.method, route.action());
    let (task, node) = match locate(daemon, name, &missing).await {
        Ok(found) => found,
        Err(error) => return Err(route.first_error(request, error).await),
    };
    let tunnel = daemon.tunnel(&node).await.map_err(|error| match action {
        // `docker inspect` tries a container first, and goes on to the task itself only after this status.
        "json" => because(&missing, &error.message),
        _ => error,
    })?;
    let response = pass(tunnel, method, ["containers", task.as_str(), action], request).await?;
    if action == "exec" { with_node(response, "Id", &node).await } else { Ok(response) }
}

impl<'a> Exec<'a> {
    /// Returns `None` for an exec of this machine.
    pub fn of(id: &'a str) -> Option<Self> {
        let (id, node) = id.split_once('-')?;
        let is_exec_id = id.len() == EXEC_ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit());
        (is_exec_id && is_id(node)).then_some(Self { id, node })
    }

    pub async fn answer(self, daemon: &Daemon, route: &Route, request: Request) -> Answer {
        let (method, action) = (route.method, route.action());
        let node = NodeId::from(self.node);
        let response = pass(daemon.tunnel(&node).await?, method, ["exec", self.id, action], request).await?;
        if action == "json" { with_node(response, "ID", &node).await } else { Ok(response) }
    }
}

/// All its errors are those of a missing container, since this node need not be a manager.
async fn locate(daemon: &Daemon, name: &str, missing: &Error) -> Result<(TaskId, NodeId), Error> {
    let name = TaskName::parse(name).ok_or_else(|| missing.clone())?;
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, name.find(daemon)).await;
    match &found.ok().and_then(Result::ok).unwrap_or_default()[..] {
        [] => Err(missing.clone()),
        [task] => {
            let node = task.node.clone().ok_or_else(|| because(missing, "the task has no node yet"))?;
            Ok((task.id.clone(), node))
        }
        tasks => Err(because(missing, &format!("the ids of {} tasks begin like this", tasks.len()))),
    }
}

fn because(missing: &Error, reason: &str) -> Error {
    Error::new(missing.status, format!("{}: {reason}", missing.message))
}

async fn pass(tunnel: Tunnel, method: &str, [kind, id, action]: [&str; 3], mut request: Request) -> Answer {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(&request.query).finish();
    let uri = format!("/v{}/{kind}/{id}/{action}?{query}", request.api_version);
    let mut head = http::Request::builder().method(method).uri(uri).header(header::HOST, "node");
    if ["attach", "start"].contains(&action) || request.headers.contains_key(header::UPGRADE) {
        // Without these, the node would hand the connection over after a 200, which the library does not support.
        head = head.header(header::CONNECTION, "Upgrade").header(header::UPGRADE, "tcp");
    }
    if action == "attach" {
        request.discard_body().await?;
    }
    let body = request.body.take().map(|body| body.map_err(io::Error::other).boxed_unsync());
    let passed = head
        .body(body.unwrap_or_default())
        .map_err(|error| Error::invalid(format!("invalid request: {error}")))?;
    match http_once::send(Box::new(tunnel), passed).await.map_err(|error| broken(&error))? {
        Reply::Plain(response) => Ok(response),
        Reply::Upgraded { mut headers, connection, unread } => {
            let media_type = headers
                .remove(header::CONTENT_TYPE)
                .unwrap_or(HeaderValue::from_static("application/octet-stream"));
            Ok(Relay { peer: connection, unread }.into_response(media_type, &request))
        }
    }
}

/// Adds the node to the id of an exec, which is in `field` of the answer.
async fn with_node(response: Response, field: &str, node: &NodeId) -> Answer {
    let status = response.status();
    if !status.is_success() {
        return Ok(response);
    }
    let mut exec = json_of(response).await?;
    if let Some(Value::String(id)) = exec.get_mut(field) {
        *id = format!("{id}-{node}");
    }
    Ok(response::with_status(status, response::json(&exec)))
}

/// Adds the fields of the task to the description of its container, if `name` is the task's id and this node is a manager.
///
/// Both have the same id, so `docker inspect <task>` finds the container first, where in Docker it finds the task.
pub async fn with_task(daemon: &Daemon, name: &str, response: Response) -> Answer {
    if !is_id(name) || !response.status().is_success() {
        return Ok(response);
    }
    let Ok(Ok(Some(task))) = tokio::time::timeout(LOOKUP_TIMEOUT, daemon.get::<Task>(name)).await else {
        return Ok(response);
    };
    let mut container = json_of(response).await?;
    if let (Some(fields), Value::Object(of_task)) =
        (container.as_object_mut(), docker_json::answer::to_value(docker_json::task::inspect(&task)))
    {
        for (field, value) in of_task {
            fields.entry(field).or_insert(value);
        }
    }
    Ok(response::json(&container))
}

async fn json_of(response: Response) -> Result<Value, Error> {
    let body = Limited::new(response.into_body(), MAX_JSON_BYTES)
        .collect()
        .await
        .map_err(|error| broken(&*error))?;
    serde_json::from_slice(&body.to_bytes()).map_err(|error| broken(&error))
}

fn broken(error: &(dyn std::error::Error + 'static)) -> Error {
    let reason = proto::root_cause(error);
    Error::new(
        StatusCode::SERVICE_UNAVAILABLE,
        format!("cannot read the answer of the task's node: {reason}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_id_with_a_node_is_passed_on() {
        let (id, node) = ("a".repeat(64), "n".repeat(25));
        let both = format!("{id}-{node}");
        let exec = Exec::of(&both).unwrap();
        assert_eq!((exec.id, exec.node), (id.as_str(), node.as_str()));
        for other in [id.clone(), "no-such-exec".into(), format!("{id}-"), format!("{}?-{node}", &id[1..])] {
            assert!(Exec::of(&other).is_none(), "{other}");
        }
    }
}
