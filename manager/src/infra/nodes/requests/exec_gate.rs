//! Limits the tunnel of an operator's token to one step of an exec, or to a port, in one of its unprivileged tasks.
//!
//! Invariant: after the one checked request, bytes reach the node only once it has handed the connection over
//! to the process. So nodes of every release need no check of their own.

use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use proto::model::{AccessRole, Grant, NodeId, ServiceSpec, Task};
use proto::requests::Chunk;
use raft_store::{Store, Tables};
use tokio::sync::oneshot;
use tonic::Status;

use super::exec_request::{self, ExecRequest};
use crate::infra::audit::tunnel::summarize;
use crate::infra::audit::{Attempt, Audit};
use crate::infra::chunks::Chunks;
use crate::rules::rights::{needs_role, outside_of_stack, power_over_node};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const SWITCHING_PROTOCOLS: &[u8] = b"HTTP/1.1 101 ";

pub struct ExecGate {
    pub grant: Grant,
    pub audit: Audit,
    pub attempt: Attempt,
}

impl ExecGate {
    /// Returns the chunks for the node, and those for the client. A refusal is an HTTP answer.
    pub fn guard(
        mut self,
        store: Store,
        node: NodeId,
        mut from_client: Chunks,
        mut from_node: Chunks,
    ) -> (Chunks, Chunks) {
        let (decided, verdict) = oneshot::channel();
        let (answered, is_upgraded) = oneshot::channel();

        let to_node = async_stream::stream! {
            match self.admit(&store, &node, &mut from_client).await {
                Ok(request) => {
                    let _ = decided.send(Ok(()));
                    yield Ok(Chunk { data: request.into(), ..Chunk::default() });
                }
                Err(reason) => {
                    let _ = decided.send(Err(self.refuse(reason)));
                }
            }

            let is_input = is_upgraded.await.unwrap_or(false);
            while let Some(chunk) = from_client.next().await {
                yield chunk.map(|chunk| if is_input { chunk } else { Chunk { end: chunk.end, ..Chunk::default() } });
            }
        };

        let to_client = async_stream::stream! {
            if let Ok(Err(refusal)) = verdict.await {
                yield Ok(Chunk { data: forbidden(&refusal).into(), ..Chunk::default() });
                yield Ok(Chunk { end: true, ..Chunk::default() });
                return;
            }

            let Some(first) = from_node.next().await else { return };
            let _ = answered.send(first.as_ref().is_ok_and(|chunk| chunk.data.starts_with(SWITCHING_PROTOCOLS)));
            yield first;
            while let Some(chunk) = from_node.next().await {
                yield chunk;
            }
        };
        (to_node.boxed(), to_client.boxed())
    }

    /// Records a refusal, and returns it.
    pub fn refuse(&self, reason: String) -> Status {
        self.audit.record_error(&self.attempt, Status::permission_denied(reason))
    }

    /// Returns the request for the node.
    async fn admit(
        &mut self,
        store: &Store,
        node: &NodeId,
        from_client: &mut Chunks,
    ) -> Result<Vec<u8>, String> {
        self.attempt.target = store.view().node(node).map(|node| node.name().into()).unwrap_or_default();

        let reading = tokio::time::timeout(REQUEST_TIMEOUT, read(from_client));
        let request = reading.await.map_err(|_| "the request has not arrived in time")??;

        if let Some(id) = &request.task {
            let view = store.view();
            let task = view.task(&id.as_str().into()).filter(|task| task.node.as_ref() == Some(node));
            let task = task.ok_or_else(|| format!("this node has no task with the id {id}"))?;

            self.attempt.action = summarize(&request.rewritten).map_or("task exec", |summary| summary.action);
            self.attempt.target.clone_from(&task.annotations.name);
            check_task(&view, task, &self.grant)?;
        }
        Ok(request.rewritten)
    }
}

async fn read(from_client: &mut Chunks) -> Result<ExecRequest, String> {
    let mut input = Vec::new();
    while let Some(chunk) = from_client.try_next().await.map_err(|status| status.message().to_owned())? {
        input.extend_from_slice(&chunk.data);
        match exec_request::parse(&input).map_err(|error| error.to_string())? {
            Some(request) if request.length == input.len() => return Ok(request),
            Some(_) => return Err("data follow the request before its answer".into()),
            None => {}
        }
    }
    Err("the request is cut off".into())
}

/// The task's own settings count, since it may be older than the spec of its service.
fn check_task(tables: &Tables, task: &Task, grant: &Grant) -> Result<(), String> {
    let service = tables.service(&task.service).ok_or("the task's service was removed")?;
    if !grant.covers(service.spec.annotations.stack()) {
        return Err(outside_of_stack(&format!("task {}", task.id), grant));
    }

    let spec = ServiceSpec { task: task.spec.clone(), ..ServiceSpec::clone(&service.spec) };
    match power_over_node(tables, &spec) {
        Some(power) => Err(needs_role(&format!("an exec in a task with {power}"), AccessRole::Admin, grant)),
        None => Ok(()),
    }
}

fn forbidden(refusal: &Status) -> Vec<u8> {
    let body = serde_json::json!({ "message": refusal.message() }).to_string();
    let size = body.len();
    format!(
        "HTTP/1.1 403 Forbidden\r\nContent-Type: application/json\r\nContent-Length: {size}\r\n\r\n{body}"
    )
    .into()
}
