//! The steps from which each kind of operation is written. All of them are safe to repeat.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::TryFutureExt as _;
use proto::copy::command::Kind;
use proto::copy::copy_group::Mode;
use proto::copy::{Copied, SetAside};
use proto::model::{
    CopyId, CopyOptions, CopyPurpose, NodeId, NodeState, OperationKind, OperationState, Task, TaskState,
    VolumeOperation,
};
use raft_store::{Store, Tables, Term, Transaction, View};
use tokio::time::timeout;

use super::activity::Reporter;
use super::describe::{node_name, volume_names};
use super::failure::Failure;
use super::link::Link;
use super::retirement::Retirement;
use super::switch::Switch;
use super::{lifecycle, preflight};
use crate::features::copies::state::side_copies::{self, CopySet, OldData};
use crate::infra::operation::{Progress, SaveError};
use crate::infra::store_wait::until_found;
use crate::rules::availability;
use crate::rules::tasks::restart;
use crate::rules::volumes::holds;

/// After this time, an operation that waits for a job lets others have the volumes.
const JOB_TIMEOUT: Duration = Duration::from_mins(10);

pub struct Attempt<'a> {
    /// As it was when the attempt began.
    pub operation: &'a VolumeOperation,
    pub store: &'a Store,
    pub term: Term,
    /// Its commands show their progress to the operation's clients.
    pub link: Link,
    pub reporter: Arc<Reporter>,
    pub progress: &'a Progress<'a>,
}

impl Attempt<'_> {
    pub fn view(&self) -> View {
        self.store.view()
    }

    /// Tells clients what the operation is doing, such as "copying to node3".
    pub fn announce(&self, step: impl Into<String>) {
        self.reporter.announce(step.into());
    }

    #[track_caller]
    pub fn save(
        &self,
        write: impl Fn(&mut Transaction) + Send + Sync,
    ) -> impl Future<Output = Result<(), Failure>> {
        self.commit(write).err_into()
    }

    /// Like [`Self::save`], for a caller that tells the store's errors apart.
    #[track_caller]
    pub fn commit(
        &self,
        write: impl Fn(&mut Transaction) + Send + Sync,
    ) -> impl Future<Output = Result<(), SaveError>> {
        let guarded = move |tx: &mut Transaction| {
            // A client may be cancelling the operation at this very moment.
            tx.expect_unchanged(&self.operation.id);
            write(tx);
        };
        Box::pin(self.progress.save(guarded))
    }

    pub async fn save_kind(&self, kind: OperationKind) -> Result<(), Failure> {
        self.save(|tx| lifecycle::edit(tx, &self.operation.id, |operation| operation.kind = kind.clone()))
            .await
    }

    /// Writes a result and ends the operation in one transaction.
    pub async fn finish(
        &self,
        outcome: &str,
        write: impl Fn(&mut Transaction) + Send + Sync,
    ) -> Result<(), Failure> {
        let id = &self.operation.id;
        let finish = |tx: &mut Transaction| {
            write(tx);
            lifecycle::edit(tx, id, |operation| operation.outcome = outcome.into());
            lifecycle::end(tx, id, OperationState::Done, "");
        };
        self.save(finish).await
    }

    /// The node of the current copies.
    pub fn source(&self) -> Result<NodeId, Failure> {
        let view = self.view();
        let volumes = &self.operation.volumes;

        let mut nodes = Vec::from_iter(volumes.iter().map(|name| view.volumes().get(name)?.node()));
        nodes.dedup();
        match nodes[..] {
            [Some(node)] => Ok(node.clone()),
            _ => Err(Failure::Permanent(format!("{} was removed or released", volume_names(volumes)))),
        }
    }

    /// Records the operation's side copies on a node. All operations share a node's shadow.
    pub async fn side_copies(&self, node: &NodeId, purpose: CopyPurpose) -> Result<CopySet, Failure> {
        let volumes = &self.operation.volumes;
        let copies = if purpose == CopyPurpose::Shadow {
            CopySet::find(&self.view(), volumes, node, purpose).unwrap_or_else(|| CopySet::new(node, volumes))
        } else {
            CopySet { id: self.operation.id.as_str().into(), node: node.clone(), volumes: volumes.clone() }
        };

        // Another operation may have moved the volumes between two attempts.
        if copies.records(&self.view()).any(|copy| copy.node() != node) {
            return Err(Failure::Permanent(format!(
                "{} has moved meanwhile: try again",
                volume_names(volumes)
            )));
        }
        self.save(|tx| copies.record(tx, purpose)).await?;
        Ok(copies)
    }

    /// Makes the copies show one instant, by freezing or stopping the tasks as the volumes ask.
    pub async fn copy(&self, copies: &CopySet) -> Result<Copied, Failure> {
        let source = self.source()?;
        self.announce("copying");
        let options = side_copies::options(&self.view(), &copies.volumes)?;
        let copied = match options {
            CopyOptions::Freeze(_) => self.link.copy(&source, copies, Mode::Frozen).await?,
            CopyOptions::Stop => {
                self.link.copy(&source, copies, Mode::Live).await?;
                self.stop_and_copy(&source, copies).await?
            }
        };

        let record = |tx: &mut Transaction| {
            let now = tx.now();
            copies.edit(tx, |copy| {
                copy.generation = copied.generation;
                copy.taken_at = Some(now);
            });
            holds::lift(tx, self.operation);
        };
        self.save(record).await?;
        Ok(copied)
    }

    /// Completes a generation under a hold, which the caller ends.
    pub async fn stop_and_copy(&self, source: &NodeId, copies: &CopySet) -> Result<Copied, Failure> {
        preflight::check_restartable(&self.view(), &copies.volumes)?;
        self.hold().await?;

        self.announce("copying the rest");
        self.link.copy(source, copies, Mode::Stopped).await
    }

    /// Stops the tasks of the volumes, and returns when their nodes have reported their end.
    pub async fn hold(&self) -> Result<(), Failure> {
        let job =
            self.user(&self.view(), holds::is_running_job).map(|it| it.service_annotations.name.clone());
        if let Some(job) = job {
            self.announce(format!("waiting for the job {job} to end"));
            self.until_ended(holds::is_running_job, JOB_TIMEOUT).await?;
        }

        self.hold_without_waiting().await?;
        let limit =
            holds::users(&self.view(), &self.operation.volumes).into_iter().map(restart::time_to_stop).max();
        self.until_ended(|_| true, limit.unwrap_or_default()).await
    }

    pub async fn hold_without_waiting(&self) -> Result<(), Failure> {
        self.announce("stopping the tasks");
        let impose = |tx: &mut Transaction| holds::impose(tx, self.operation);
        self.save(impose).await?;

        // The scheduler may have assigned a task just before the hold. It cannot do so any more.
        let is_live = |task: &Task| task.desired <= TaskState::Running;
        if self.user(&self.view(), is_live).is_some() {
            self.save(impose).await?;
        }
        Ok(())
    }

    fn user<'v>(&self, view: &'v Tables, is_wanted: fn(&Task) -> bool) -> Option<&'v Task> {
        holds::users(view, &self.operation.volumes).into_iter().find(|task| is_wanted(task))
    }

    async fn until_ended(&self, is_awaited: fn(&Task) -> bool, limit: Duration) -> Result<(), Failure> {
        let is_settled =
            |view: &View| self.user(view, is_awaited).is_none_or(|task| silence(view, task).is_some());
        _ = timeout(limit, until_found(self.store, |view| is_settled(view).then_some(()))).await;

        let view = self.view();
        let Some(task) = self.user(&view, is_awaited) else { return Ok(()) };
        let reason = silence(&view, task).unwrap_or_else(|| "it has not ended in time".into());
        Err(Failure::Transient(format!("task {} may still use the data: {reason}", task.annotations.name)))
    }

    /// Asks the node to set aside each chosen copy that may still be live there.
    pub(super) async fn retire(
        &self,
        node: &NodeId,
        is_chosen: impl Fn(&CopyId) -> bool,
    ) -> Result<(), Failure> {
        let Some(retirement) = Retirement::of(&self.view(), node, &self.operation.volumes, is_chosen) else {
            return Ok(());
        };
        let answer = retirement.send(&self.link).await?;
        self.save(|tx| retirement.record(tx, &answer)).await
    }

    /// Makes one generation of the copies current, and ends the hold.
    pub async fn switch(&self, copies: &CopySet, generation: u64, old: OldData) -> Result<(), Failure> {
        self.switch_with(copies, generation, old, |_| {}).await
    }

    /// Like [`switch`](Self::switch), with more writes in its last transaction.
    pub async fn switch_with(
        &self,
        copies: &CopySet,
        generation: u64,
        old: OldData,
        also: impl Fn(&mut Transaction) + Send + Sync,
    ) -> Result<(), Failure> {
        self.announce(format!("activating the copy on {}", node_name(&self.view(), &copies.node)));
        self.retire(&copies.node, |id| *id != copies.id).await?;

        let time = self.store.clock().now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let switch =
            Switch { operation: self.operation, copies, generation, old, epoch: time.as_micros() as u64 };
        let set_aside = Box::pin(self.activate(&switch)).await?;

        failpoint::reached("operation: switch");
        let commit = |tx: &mut Transaction| {
            if switch.commit(tx, &set_aside) {
                also(tx);
            }
        };
        self.save(commit).await?;

        if self.switched().is_none() {
            return Err(Failure::Permanent("a volume or its new node was removed meanwhile".into()));
        }
        Ok(())
    }

    async fn activate(&self, switch: &Switch<'_>) -> Result<SetAside, Failure> {
        let CopySet { node, volumes, .. } = switch.copies;
        let is_first = switch.copies.records(&self.view()).all(|copy| !copy.may_be_live());

        // Past the point of no return, a user's container would keep the service down for as long as it runs.
        if is_first && switch.is_in_place(&self.view()) {
            let inspected = self.link.inspect(node, volumes).await?;
            preflight::check_no_containers(&self.view(), node, &inspected)?;
        }

        self.save(|tx| switch.prepare(tx)).await?;
        let command = switch.command(&self.view());
        let answer = self.link.set_aside(node, Kind::Activate(command)).await;
        if is_first && matches!(answer, Err(Failure::Permanent(_))) {
            self.save(|tx| switch.abandon(tx)).await?;
        }
        answer
    }

    /// The stored operation, if it has made its switch.
    pub(crate) fn switched(&self) -> Option<Arc<VolumeOperation>> {
        lifecycle::unfinished(&self.view(), &self.operation.id)
            .filter(|it| it.state == OperationState::Switched)
    }
}

/// Says why the task's node will not report its end.
fn silence(view: &Tables, task: &Task) -> Option<String> {
    let node = view.node(task.node.as_ref()?)?;
    let is_silent = matches!(node.status.state, NodeState::Down | NodeState::Disconnected);
    is_silent.then(|| format!("its node {} {}", node.name(), availability::condition(node)))
}
