//! Serves the sessions of the nodes that are connected to this manager: sends assignments, and receives heartbeats and
//! the status of tasks.
//!
//! This module decides what a node is sent and which of its reports are accepted. The scheduler decides which tasks a
//! node gets, and `liveness` decides, on the leader, that a silent node is down.
//!
//! Invariant: a node is sent its own tasks and their secrets and configs only, and can move the status of its own tasks
//! only, and only forwards.

mod assignments;
mod conditions;
mod heartbeats;
mod needed_data;
mod outbox;
mod registration;
mod session_stream;
mod task_status;
#[cfg(test)]
mod tests;
pub(crate) mod usage;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use proto::wire::{
    self, AssignmentsMessage, AssignmentsRequest, GetUsageRequest, GetUsageResponse, HeartbeatRequest,
    HeartbeatResponse, ReportConditionsRequest, ReportConditionsResponse, ReportRemovedVolumesRequest,
    ReportRemovedVolumesResponse, SessionMessage, SessionRequest, UpdateTaskStatusRequest,
    UpdateTaskStatusResponse,
};
use raft_store::{Actor, Store};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::error::{Error, status};
use crate::infra::caller;
use crate::infra::managers::Managers;
use crate::infra::nodes::fanout::{BatchWindow, Fanout};
use crate::infra::nodes::liveness::Liveness;
use crate::infra::nodes::rate_limit::RateLimit;
use assignments::ChangedTasks;
use session_stream::NodeChanged;

use crate::infra::nodes::sessions::Sessions;

/// Changes that follow each other within this time are sent together. The delay is too short to be noticed, and a
/// service of many tasks costs a node a few messages instead of one for each task.
const BATCH_WINDOW: Duration = Duration::from_millis(25);

pub struct Dispatcher {
    store: Store,
    sessions: Arc<Sessions>,
    liveness: Arc<Liveness>,
    node_changes: Arc<Fanout<NodeChanged>>,
    task_changes: Arc<Fanout<ChangedTasks>>,
    reports: task_status::Reports,
    condition_reports: RateLimit,
}

/// The work that has to run while the dispatcher serves.
pub struct DispatcherTasks {
    sessions: Arc<Sessions>,
    liveness: Arc<Liveness>,
    node_changes: Arc<Fanout<NodeChanged>>,
    task_changes: Arc<Fanout<ChangedTasks>>,
    writer: task_status::Writer,
}

impl Dispatcher {
    pub fn new(store: Store, sessions: Arc<Sessions>, liveness: Arc<Liveness>) -> (Self, DispatcherTasks) {
        let (reports, writer) = task_status::channel(store.clone());
        let node_changes = Fanout::new(store.clone());
        let task_changes = Fanout::new(store.clone());
        let tasks = DispatcherTasks {
            sessions: Arc::clone(&sessions),
            liveness: Arc::clone(&liveness),
            node_changes: Arc::clone(&node_changes),
            task_changes: Arc::clone(&task_changes),
            writer,
        };
        let condition_reports = RateLimit::default();
        (Self { store, sessions, liveness, node_changes, task_changes, reports, condition_reports }, tasks)
    }

    fn heartbeats(&self) -> heartbeats::Responder {
        heartbeats::Responder {
            store: self.store.clone(),
            sessions: Arc::clone(&self.sessions),
            liveness: Arc::clone(&self.liveness),
        }
    }
}

impl DispatcherTasks {
    pub async fn run(self, cancel: &CancellationToken) {
        tokio::join!(
            self.node_changes.run(cancel),
            self.task_changes.run(cancel),
            cancel.run_until_cancelled(self.writer.run()),
            cancel.run_until_cancelled(close_without_leader(&self.sessions, &self.liveness)),
        );
        self.sessions.close("the manager is stopping");
    }
}

/// Closes the sessions while this manager does not reach the leader. It cannot pass heartbeats on then, so its nodes
/// must move to another manager before they are declared down. For the same reason the node of a manager that was
/// removed from the group connects to another one.
async fn close_without_leader(sessions: &Sessions, liveness: &Liveness) {
    let mut reaches_leader = liveness.reaches_leader();
    loop {
        match *reaches_leader.borrow_and_update() {
            true => sessions.reopen(),
            false => sessions.close("this manager does not reach the leader"),
        }
        if reaches_leader.changed().await.is_err() {
            return;
        }
    }
}

type Messages<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[compile_once::async_trait]
impl wire::dispatcher_server::Dispatcher for Dispatcher {
    type SessionStream = Messages<SessionMessage>;
    type StreamHeartbeatsStream = Messages<HeartbeatResponse>;
    type AssignmentsStream = Messages<AssignmentsMessage>;

    async fn session(
        &self,
        request: Request<SessionRequest>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let node = caller::node_id(&request)?;
        let addr = caller::remote_ip(&request);
        let description = registration::description(request.into_inner())?;
        registration::check_machine(&self.store, &node, &description, addr).await?;
        let session = self.sessions.open(node.clone(), tokio::time::Instant::now())?;
        // Before the node is ready: otherwise the leader might still judge it by an old heartbeat.
        self.liveness.record(&node);
        registration::register(&self.store, &session, &description, addr).await?;
        tracing::info!(%node, session = session.id(), "a node has opened a session");
        let changes = self.node_changes.subscribe(node, NodeChanged);
        let machine = description.machine().map(str::to_owned);
        let messages = session_stream::messages(session, machine, changes, Managers::of(&self.store));
        Ok(Response::new(Box::pin(messages)))
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        let node = caller::node_id(&request)?;
        self.heartbeats().answer(&node, request.get_ref()).await.map(Response::new)
    }

    async fn stream_heartbeats(
        &self,
        request: Request<Streaming<HeartbeatRequest>>,
    ) -> Result<Response<Self::StreamHeartbeatsStream>, Status> {
        let node = caller::node_id(&request)?;
        Ok(Response::new(Box::pin(self.heartbeats().answer_stream(node, request.into_inner()).await?)))
    }

    async fn update_task_status(
        &self,
        request: Request<UpdateTaskStatusRequest>,
    ) -> Result<Response<UpdateTaskStatusResponse>, Status> {
        let node = caller::node_id(&request)?;
        let UpdateTaskStatusRequest { session_id, updates } = request.into_inner();
        self.sessions.find(&node, &session_id)?;
        let updates = task_status::read(&self.store.view(), &node, updates)?;
        self.reports.write(node, updates).await?;
        Ok(Response::new(UpdateTaskStatusResponse {}))
    }

    async fn report_conditions(
        &self,
        request: Request<ReportConditionsRequest>,
    ) -> Result<Response<ReportConditionsResponse>, Status> {
        let node = caller::node_id(&request)?;
        let report = request.into_inner();
        self.condition_reports.wait(&node).await?;
        self.sessions.find(&node, &report.session_id)?;

        conditions::write(&self.store, &node, &report.conditions).await?;
        Ok(Response::new(ReportConditionsResponse {}))
    }

    async fn assignments(
        &self,
        request: Request<AssignmentsRequest>,
    ) -> Result<Response<Self::AssignmentsStream>, Status> {
        let node = caller::node_id(&request)?;
        let session_ended = self.sessions.find(&node, &request.get_ref().session_id)?;
        let changes = self.task_changes.subscribe(node.clone(), ChangedTasks::default());
        let window = BatchWindow::new(BATCH_WINDOW);
        Ok(Response::new(Box::pin(assignments::messages(node, changes, window, session_ended))))
    }

    async fn get_usage(
        &self,
        request: Request<GetUsageRequest>,
    ) -> Result<Response<GetUsageResponse>, Status> {
        let node = caller::node_id(&request)?;
        self.sessions.find(&node, &request.get_ref().session_id)?;
        // The node deletes what the answer leaves out, so no answer may follow from an outdated view.
        self.store.linearize().await.map_err(|error| status(error.into()))?;
        Ok(Response::new(usage::find(&self.store.view(), &node, request.into_inner())))
    }

    async fn report_removed_volumes(
        &self,
        request: Request<ReportRemovedVolumesRequest>,
    ) -> Result<Response<ReportRemovedVolumesResponse>, Status> {
        let node = caller::node_id(&request)?;
        let ReportRemovedVolumesRequest { session_id, volumes } = request.into_inner();
        self.sessions.find(&node, &session_id)?;
        let dropped = self.store.update(&Actor::System, |tx| {
            for volume in &volumes {
                crate::rules::volumes::edit::drop_copy(tx, &volume.as_str().into(), &node);
            }
            Ok::<_, Error>(())
        });
        dropped.await.map_err(status)?;
        Ok(Response::new(ReportRemovedVolumesResponse {}))
    }
}
