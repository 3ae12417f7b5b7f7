//! Checks each target's backups against its storage: a listing every hour, and an examination every day or on request.
//!
//! 1. Inspect the repository `swarm`, and adopt the backups that only its catalog knows.
//! 2. Inspect each volume's repository, and record which backups are lost or have returned.
//! 3. Forget the backups that were removed from the storage.
//!
//! Invariant: a listing that finds nothing new writes nothing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::model::{BackupTarget, BackupTargetId};
use raft_store::{Kind, Store, Tables, Term, Transaction};
use tokio::time::Instant;

use super::inspection::{self, Depth, Inspector};
use super::losses::{self, Finding};
use super::repositories::{Locks, RepositoryId};
use super::{catalog, targets};
use crate::features::copies::operations::failure::Failure;
use crate::infra::operation::{self, Due, Executor, Progress};
use crate::infra::reconcile::LeaderContext;

const LISTING_PERIOD: Duration = Duration::from_hours(1);
/// The first pass after this time is an examination, so no day goes without one.
const EXAMINATION_PERIOD: Duration = Duration::from_hours(23);
/// A storage that is not mounted may come back soon, and looking for it costs next to nothing.
const EMPTY_PERIOD: Duration = Duration::from_mins(1);
/// It doubles with each failure.
const FIRST_RETRY_PAUSE: Duration = Duration::from_mins(1);

pub async fn run(context: LeaderContext, locks: Locks) {
    let checker =
        Checker { store: context.store.clone(), term: context.term, locks, passes: Mutex::default() };
    operation::run(context, checker).await;
}

struct Checker {
    store: Store,
    term: Term,
    locks: Locks,
    /// This leader's last pass over each target.
    passes: Mutex<HashMap<BackupTargetId, Pass>>,
}

#[derive(Clone, Copy)]
struct Pass {
    began: Instant,
    /// The passes that have failed in a row.
    failures: u32,
}

impl Executor for Checker {
    const NAME: &'static str = "backup checker";
    const MAX_CONCURRENT: usize = BackupTarget::LIMIT;
    const WATCHES: &'static [Kind] = &[Kind::BackupTarget, Kind::Cluster];

    type Id = BackupTargetId;
    type State = Arc<BackupTarget>;
    type Output = Depth;
    type Error = Failure;

    fn list(&self, view: &Tables) -> Vec<(BackupTargetId, Due)> {
        let due = |wait: Duration| if wait.is_zero() { Due::Now } else { Due::In(wait) };
        view.backup_targets().iter().map(|target| (target.id.clone(), due(self.wait(target)))).collect()
    }

    fn load(&self, view: &Tables, id: &BackupTargetId) -> Option<Arc<BackupTarget>> {
        view.backup_targets().get(id).filter(|_| inspection::checks_run(view)).cloned()
    }

    async fn attempt(&self, target: &Arc<BackupTarget>, _: &Progress<'_>) -> Result<Depth, Failure> {
        let is_due = self.since_examination(target).is_none_or(|since| since >= EXAMINATION_PERIOD);
        let depth = if is_due || is_requested(target) { Depth::Examination } else { Depth::Listing };

        let began = Instant::now();
        let result = Box::pin(self.check(target, depth)).await;
        let failures = if result.is_ok() { 0 } else { self.failures(target) + 1 };
        self.passes.lock().insert(target.id.clone(), Pass { began, failures });
        result.map(|()| depth)
    }

    fn complete(&self, before: &Arc<BackupTarget>, depth: &Depth, tx: &mut Transaction) {
        let now = tx.now();
        targets::edit(tx, &before.id, |target| {
            target.check.answered = before.check.requested;
            target.check.failure = None;
            if *depth == Depth::Examination {
                target.check.examined_at = Some(now);
            }
        });
    }

    /// A single failure is no news, unless somebody has asked.
    fn fail(&self, before: &Arc<BackupTarget>, failure: &Failure, tx: &mut Transaction) {
        if is_requested(before) || (self.failures(before) > 1 && before.check.failure.is_none()) {
            targets::edit(tx, &before.id, |target| {
                target.check.answered = before.check.requested;
                target.check.failure = Some(failure.to_string());
                // The request is met only once an examination succeeds.
                target.check.examined_at = target.check.examined_at.filter(|_| !is_requested(before));
            });
        }
    }
}

impl Checker {
    async fn check(&self, target: &BackupTarget, depth: Depth) -> Result<(), Failure> {
        let inspector = Inspector::new(&self.store, self.term, &self.locks, &target.name)?;
        // A backup that is pruned during the look must not come back.
        let before = self.store.view();
        let of_swarm = inspector.inspect(&RepositoryId::Swarm, depth).await?;
        // The loss is a problem already, and this pass has only looked for the storage's return.
        if target.check.is_empty && of_swarm == Finding::Missing && depth == Depth::Listing {
            return Ok(());
        }

        if let Finding::Sound(stored) = &of_swarm {
            inspector.adopt(catalog::unknown(&before, stored)).await?;
        }

        // One repository that cannot be read must not hide the loss of another.
        let mut result = Ok(());
        let repositories = losses::volume_repositories(&self.store.view(), &target.name);
        for repository in repositories {
            match inspector.inspect(&repository, depth).await {
                Ok(_) => {}
                Err(failure @ Failure::Transient(_)) => return Err(failure),
                Err(failure) => result = Err(Failure::Permanent(format!("{}: {failure}", repository.name()))),
            }
        }

        if let Finding::Listed(_) | Finding::Sound(_) = of_swarm {
            inspector.forget_removed().await?;
        }
        result
    }

    fn wait(&self, target: &BackupTarget) -> Duration {
        let period = match self.failures(target) {
            _ if is_requested(target) => Duration::ZERO,
            0 if target.check.is_empty => EMPTY_PERIOD,
            0 => LISTING_PERIOD,
            failures => {
                FIRST_RETRY_PAUSE.saturating_mul(2_u32.saturating_pow(failures - 1)).min(LISTING_PERIOD)
            }
        };

        let since_pass = self.passes.lock().get(&target.id).map(|pass| pass.began.elapsed());
        let since = since_pass.or_else(|| self.since_examination(target));
        since.map_or(Duration::ZERO, |since| period.saturating_sub(since))
    }

    fn failures(&self, target: &BackupTarget) -> u32 {
        self.passes.lock().get(&target.id).map_or(0, |pass| pass.failures)
    }

    fn since_examination(&self, target: &BackupTarget) -> Option<Duration> {
        self.store.clock().now().duration_since(target.check.examined_at?).ok()
    }
}

const fn is_requested(target: &BackupTarget) -> bool {
    target.check.requested > target.check.answered
}
