//! Keeps the live progress of operations in the leader's memory, and serves it to the other managers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::copy::Progress;
use proto::model::OperationId;
use proto::operation::activities_client::ActivitiesClient;
use proto::operation::{Activity, ActivityReport, Empty, activities_server};
use raft_store::Store;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use crate::infra::managers::{Connections, Managers};

const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// By the id of the operation.
#[derive(Clone, Default)]
pub struct Activities(Arc<Mutex<BTreeMap<String, Activity>>>);

/// Writes the activity of one operation, and removes it when dropped.
pub struct Reporter {
    activities: Activities,
    id: String,
}

impl Activities {
    pub(crate) fn reporter(&self, id: &OperationId) -> Reporter {
        Reporter { activities: self.clone(), id: id.to_string() }
    }

    /// Returns `None` if the leader does not answer.
    pub(super) async fn of_leader(&self, store: &Store, connections: &Connections) -> Option<ActivityReport> {
        if store.leadership().borrow().leading.is_some() {
            return Some(self.report());
        }

        let mut leader = ActivitiesClient::new(connections.channel(&Managers::of(store).leader_addr()?));
        let answer = timeout(LEADER_TIMEOUT, leader.read(Empty {})).await.ok()?;
        answer.map(Response::into_inner).ok()
    }

    fn report(&self) -> ActivityReport {
        ActivityReport { activities: self.0.lock().clone() }
    }
}

#[compile_once::async_trait]
impl activities_server::Activities for Activities {
    async fn read(&self, _request: Request<Empty>) -> Result<Response<ActivityReport>, Status> {
        Ok(Response::new(self.report()))
    }
}

impl Reporter {
    pub(super) fn announce(&self, step: String) {
        tracing::info!(operation = self.id, "{step}");
        failpoint::reached(format_args!("operation: {step}"));
        self.activities.0.lock().insert(self.id.clone(), Activity { step, progress: None });
    }

    pub(super) fn show(&self, progress: Progress) {
        self.activities.0.lock().entry(self.id.clone()).or_default().progress = Some(progress);
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.activities.0.lock().remove(&self.id);
    }
}
