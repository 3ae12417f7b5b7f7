//! Sums up the swarm for people: each object as `problems` judges it, and the resources that it uses.
//!
//! The size of an answer depends on the query's limit, not on the size of the swarm. `access` has made sure that a token which is
//! limited to a stack names that stack in its query.

mod convergence;
mod data;
mod history;
mod networks;
mod nodes;
mod overview;
pub(crate) mod query;
mod rollback;
mod routes;
mod services;
mod stacks;
mod tasks;
#[cfg(test)]
mod tests;

use proto::model;
use proto::stats::RouteList;
use proto::stats::*;
use raft_store::{Member, Store};
use tonic::{Request, Response, Status};

use crate::error::Error;
use crate::features::monitoring::problems::{Problems, Snapshot};
use crate::infra::managers::Managers;

pub struct Summaries {
    store: Store,
    problems: Problems,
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
    pub const fn new(store: Store, problems: Problems) -> Self {
        Self { store, problems }
    }

    async fn answer<Q: Send + 'static, A: Send + 'static>(
        &self,
        request: Request<Q>,
        members: Vec<Member>,
        summarize: fn(&Snapshot, &Q) -> Result<A, Error>,
    ) -> Result<Response<A>, Status> {
        let answer = self.problems.inspect(members, move |snapshot| summarize(snapshot, request.get_ref()));
        Ok(Response::new(answer.await??))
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

    async fn list_secrets(&self, request: Request<Query>) -> Result<Response<DataList>, Status> {
        self.answer(request, Vec::new(), data::secrets).await
    }

    async fn list_configs(&self, request: Request<Query>) -> Result<Response<DataList>, Status> {
        self.answer(request, Vec::new(), data::configs).await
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

    async fn get_convergence(
        &self,
        request: Request<ConvergenceRequest>,
    ) -> Result<Response<Convergence>, Status> {
        self.answer(request, Vec::new(), convergence::get).await
    }

    async fn preview_rollback(
        &self,
        request: Request<RollbackQuery>,
    ) -> Result<Response<RollbackPreview>, Status> {
        self.answer(request, Vec::new(), rollback::preview).await
    }

    async fn get_history(&self, request: Request<HistoryRequest>) -> Result<Response<History>, Status> {
        self.answer(request, Vec::new(), history::get).await
    }
}
