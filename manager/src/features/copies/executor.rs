//! Runs the operations on volumes on the leader. This is the only module that knows all their kinds.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use proto::model::{OperationId, OperationKind, OperationState, VolumeOperation};
use raft_store::{Kind, Store, Tables, Term, Transaction};

use super::operations::activity::Activities;
use super::operations::attempt::Attempt;
use super::operations::failure::Failure;
use super::operations::link::Link;
use super::operations::{checkpointing, extracting, lifecycle, moving, queue, reverting, startup};
use crate::features::copies::backups::repositories::Locks;
use crate::features::copies::backups::{restoring, saving};
use crate::features::copies::standbys::{promotion, stopped_refresh};
use crate::features::copies::verification::steps::Verifier;
use crate::infra::nodes::logbroker::Logs;
use crate::infra::operation::{self, Due, Executor, Progress};
use crate::infra::reconcile::LeaderContext;

/// The parts that operations need besides the store.
#[derive(Clone)]
pub struct Tools {
    pub link: Link,
    pub activities: Activities,
    pub repository_locks: Locks,
    pub logs: Logs,
}

impl Tools {
    pub fn new(link: Link, logs: Logs) -> Self {
        Self { link, activities: Activities::default(), repository_locks: Locks::default(), logs }
    }
}

pub async fn run(context: LeaderContext, tools: Tools) {
    let executor = Operations { store: context.store.clone(), term: context.term, tools };
    operation::run(context, executor).await;
}

struct Operations {
    store: Store,
    term: Term,
    tools: Tools,
}

impl Operations {
    fn steps<'a>(&'a self, attempt: &'a Attempt<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        match &attempt.operation.kind {
            OperationKind::Move(order) => moving::run(attempt, order).boxed(),
            OperationKind::Revert(revert) => match &revert.source {
                Some(source) => extracting::run(attempt, revert, source).boxed(),
                None => reverting::run(attempt, revert).boxed(),
            },
            OperationKind::Backup(backup) => {
                saving::run(attempt, &self.tools.repository_locks, backup).boxed()
            }
            OperationKind::Restore(restore) => {
                restoring::run(attempt, &self.tools.repository_locks, restore).boxed()
            }
            OperationKind::Verify(verify) => {
                Verifier { attempt, verify, locks: &self.tools.repository_locks, logs: &self.tools.logs }
                    .run()
                    .boxed()
            }
            OperationKind::Checkpoint { keep } => checkpointing::run(attempt, *keep).boxed(),
            OperationKind::Promotion(standby) => promotion::run(attempt, standby).boxed(),
            OperationKind::Refresh(standby) => stopped_refresh::run(attempt, standby).boxed(),
        }
    }
}

impl Executor for Operations {
    const NAME: &'static str = "volume operations";
    /// The `queue` limits the work of each node.
    const MAX_CONCURRENT: usize = 256;
    const WATCHES: &'static [Kind] = &[Kind::VolumeOperation];

    type Id = OperationId;
    type State = Arc<VolumeOperation>;
    type Output = ();
    type Error = Failure;

    fn list(&self, view: &Tables) -> Vec<(OperationId, Due)> {
        queue::due(view, self.store.clock().now())
    }

    fn load(&self, view: &Tables, id: &OperationId) -> Option<Self::State> {
        lifecycle::unfinished(view, id)
    }

    async fn attempt(&self, operation: &Self::State, progress: &Progress<'_>) -> Result<(), Failure> {
        let reporter = Arc::new(self.tools.activities.reporter(&operation.id));
        let link = self.tools.link.reporting_to(Arc::clone(&reporter));
        let attempt = Attempt { operation, store: &self.store, term: self.term, link, reporter, progress };

        if operation.state == OperationState::Queued {
            attempt.save(|tx| lifecycle::activate(tx, &operation.id)).await?;
        }
        if operation.state != OperationState::Switched {
            self.steps(&attempt).await?;
        }

        let Some(switched) = attempt.switched() else { return Ok(()) };
        attempt.announce("starting the tasks");
        startup::wait(&self.store, &switched).await
    }

    fn complete(&self, operation: &Self::State, (): &(), tx: &mut Transaction) {
        lifecycle::end(tx, &operation.id, OperationState::Done, "");
    }

    fn fail(&self, operation: &Self::State, failure: &Failure, tx: &mut Transaction) {
        let Some(operation) = lifecycle::unfinished(tx, &operation.id) else { return };
        tracing::warn!(operation = %operation.id, %failure, "an attempt of a {} has failed", operation.kind.name());
        lifecycle::fail(tx, &operation, failure);
    }
}
