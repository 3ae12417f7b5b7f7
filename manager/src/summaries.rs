//! Sums up the swarm for people: the condition of each object, what to do about it, and the resources that it uses.
//!
//! The size of an answer depends on the query's limit, not on the size of the swarm. `access` has made sure that a token which is
//! limited to a stack names that stack in its query.

mod history;
mod networks;
mod nodes;
mod overview;
pub(crate) mod query;
mod routes;
mod services;
mod stacks;
mod tasks;
#[cfg(test)]
mod tests;
mod volumes;

use std::sync::Arc;
use std::time::SystemTime;

use proto::model;
use proto::stats::RouteList;
use proto::stats::*;
use raft_store::{Member, Store, View};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use crate::error::Error;
use crate::managers::Managers;
use crate::stats::{Stats, Subject};

pub struct Summaries {
    store: Store,
    stats: Arc<Stats>,
    /// However many clients ask, they take at most one CPU from the manager.
    permit: Arc<Semaphore>,
}

/// Everything that one answer is made from.
struct Snapshot {
    tables: View,
    /// Only for the answers that describe managers.
    members: Vec<Member>,
    stats: Arc<Stats>,
    now: SystemTime,
    /// This machine's time, by which certificates are judged. The swarm's time may be far ahead of it.
    wall_time: SystemTime,
}

impl Snapshot {
    fn usage(&self, subject: &Subject) -> Option<Usage> {
        self.stats.current(subject, &self.tables, self.now)
    }
}

pub(crate) fn condition(severity: Severity, state: &str) -> Condition {
    problem(severity, state, "", "")
}

/// Commands in `remedy` stand between backticks.
pub(crate) fn problem(severity: Severity, state: &str, reason: &str, remedy: &str) -> Condition {
    let reason = proto::printable::abridged_to(reason, 600).into();
    Condition { severity: severity.into(), state: state.into(), reason, remedy: remedy.into() }
}

/// The sum for so many tasks.
fn resources(each: model::Resources, tasks: u64) -> Resources {
    Resources {
        cpus: each.nano_cpus as f32 * tasks as f32 / 1e9,
        memory_bytes: each.memory_bytes as f32 * tasks as f32,
    }
}

fn sum(all: impl Iterator<Item = Resources>) -> Resources {
    all.fold(Resources::default(), |a, b| Resources {
        cpus: a.cpus + b.cpus,
        memory_bytes: a.memory_bytes + b.memory_bytes,
    })
}

impl Summaries {
    pub fn new(store: Store, stats: Arc<Stats>) -> Self {
        Self { store, stats, permit: Arc::new(Semaphore::new(1)) }
    }

    async fn answer<Q: Send + 'static, A: Send + 'static>(
        &self,
        request: Request<Q>,
        members: Vec<Member>,
        summarize: fn(&Snapshot, &Q) -> Result<A, Error>,
    ) -> Result<Response<A>, Status> {
        let permit = Arc::clone(&self.permit).acquire_owned().await;
        let snapshot = Snapshot {
            tables: self.store.view(),
            members,
            stats: Arc::clone(&self.stats),
            now: self.store.clock().now(),
            wall_time: self.store.wall_clock().now(),
        };
        let answer = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            summarize(&snapshot, request.get_ref())
        });
        Ok(Response::new(answer.await.map_err(|error| Status::internal(error.to_string()))??))
    }
}

#[compile_once::async_trait]
impl summaries_server::Summaries for Summaries {
    async fn get_overview(&self, request: Request<Query>) -> Result<Response<Overview>, Status> {
        self.answer(request, Managers::of(&self.store).status().await, overview::get).await
    }

    async fn list_nodes(&self, request: Request<Query>) -> Result<Response<NodeList>, Status> {
        self.answer(request, Managers::of(&self.store).status().await, nodes::list).await
    }

    async fn list_stacks(&self, request: Request<Query>) -> Result<Response<StackList>, Status> {
        self.answer(request, Vec::new(), stacks::list).await
    }

    async fn list_services(&self, request: Request<Query>) -> Result<Response<ServiceList>, Status> {
        self.answer(request, Vec::new(), services::list).await
    }

    async fn list_tasks(&self, request: Request<Query>) -> Result<Response<TaskList>, Status> {
        self.answer(request, Vec::new(), tasks::list).await
    }

    async fn list_networks(&self, request: Request<Query>) -> Result<Response<NetworkList>, Status> {
        self.answer(request, Vec::new(), networks::list).await
    }

    async fn list_routes(&self, request: Request<Query>) -> Result<Response<RouteList>, Status> {
        self.answer(request, Vec::new(), routes::list).await
    }

    async fn get_history(&self, request: Request<HistoryRequest>) -> Result<Response<History>, Status> {
        self.answer(request, Vec::new(), history::get).await
    }
}
