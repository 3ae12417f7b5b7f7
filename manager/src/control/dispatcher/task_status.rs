//! Writes the status that nodes report of their tasks into the store, in batches.
//!
//! While one batch is being committed, the next one collects. So a single report is written at once, and under load
//! many reports of many nodes share one entry of the log.
//!
//! Invariant: reports of one node are written in the order in which they came, and a call returns after its commit.

use std::time::Duration;

use proto::convert::{Error as Malformed, Within};
use proto::model::{MountFacts, NodeId, Task, TaskId, TaskState, TaskStatus};
use proto::wire::update_task_status_request::TaskStatusUpdate;
use raft_store::{Actor, Store, Tables, Transaction, UpdateError};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use crate::error::{Error, status};
use crate::infra::nodes::throttle::Throttle;
use crate::rules::validate::limits;
use crate::rules::volumes::reports;

/// The number of reports that may wait. Further callers wait for room.
const MAX_QUEUED: usize = 1024;
/// The largest number of reports that are written together.
const MAX_BATCH: usize = 256;
/// A larger entry would hold up heartbeats while it is built and applied.
const TASKS_PER_ENTRY: usize = 1000;
/// The time between two commits under load. Each one wakes the control loops, which then commit too.
const COMMIT_INTERVAL: Duration = Duration::from_millis(25);

/// The longest message or error, in bytes. This and the following limits bound the size of a status in the store.
const MAX_TEXT_BYTES: usize = 4096;
/// The longest id of a container, in bytes.
const MAX_ID_BYTES: usize = 128;
/// The number of results of a health check that are kept: the last ones.
const MAX_PROBES: usize = 5;
/// The longest output of a health check, in bytes.
const MAX_OUTPUT_BYTES: usize = 1024;

pub type Updates = Vec<(TaskId, TaskStatus)>;

struct Report {
    node: NodeId,
    updates: Updates,
    written: oneshot::Sender<Result<(), Status>>,
}

/// The queue of reports that wait to be written.
#[derive(Clone)]
pub struct Reports(mpsc::Sender<Report>);

pub struct Writer {
    store: Store,
    reports: mpsc::Receiver<Report>,
}

pub fn channel(store: Store) -> (Reports, Writer) {
    let (sender, reports) = mpsc::channel(MAX_QUEUED);
    (Reports(sender), Writer { store, reports })
}

/// Checks the reports of a node: each must be about a task of its own. A report about a task that was removed is
/// dropped.
pub fn read(tables: &Tables, node: &NodeId, updates: Vec<TaskStatusUpdate>) -> Result<Updates, Error> {
    let mut read = Vec::with_capacity(updates.len());
    for (i, update) in updates.into_iter().enumerate() {
        let status = read_status(update.status).map_err(|error| error.within(&format!("updates[{i}]")))?;
        let Some(task) = tables.task(&update.task_id.into()) else { continue };
        if task.node.as_ref() != Some(node) {
            return Err(Error::Denied(format!("task {} is not a task of node {node}", task.id)));
        }
        read.push((task.id.clone(), status));
    }
    Ok(read)
}

fn read_status(status: Option<proto::wire::TaskStatus>) -> Result<TaskStatus, Malformed> {
    let mut status =
        TaskStatus::try_from(status.ok_or_else(|| Malformed::missing("status"))?).within("status")?;
    if !(TaskState::Assigned..=TaskState::Rejected).contains(&status.state) {
        let expected = "a state between assigned and rejected, which are those that a node can observe";
        return Err(Malformed::invalid("status.state", status.state, expected));
    }
    limits::shorten(&mut status.message, MAX_TEXT_BYTES);
    limits::shorten(&mut status.err, MAX_TEXT_BYTES);
    if let Some(container) = &mut status.container {
        limits::shorten(&mut container.container_id, MAX_ID_BYTES);
        container.kept_data.retain(|data| data.path().len() <= MAX_TEXT_BYTES);
        container.kept_data.truncate(reports::MAX_OF_SLOT);
        let limited = |targets: &[String]| {
            let short = targets.iter().filter(|target| target.len() <= MAX_TEXT_BYTES);
            short.take(reports::MAX_OF_SLOT).cloned().collect()
        };
        container.mounts =
            MountFacts::new(limited(container.mounts.blank()), limited(container.mounts.shared()));
    }
    if let Some(health) = status.container.as_mut().and_then(|container| container.health.as_mut()) {
        let surplus = health.probes.len().saturating_sub(MAX_PROBES);
        health.probes.drain(..surplus);
        health.probes.iter_mut().for_each(|probe| limits::shorten(&mut probe.output, MAX_OUTPUT_BYTES));
    }
    Ok(status)
}

impl Reports {
    /// Returns once the reports are committed.
    pub async fn write(&self, node: NodeId, updates: Updates) -> Result<(), Status> {
        if updates.is_empty() {
            return Ok(());
        }
        let stopping = || Status::unavailable("the manager is stopping");
        let (written, committed) = oneshot::channel();
        self.0.send(Report { node, updates, written }).await.map_err(|_| stopping())?;
        committed.await.map_err(|_| stopping())?
    }
}

impl Writer {
    /// Runs until every `Reports` was dropped. May be dropped itself at any time.
    pub async fn run(mut self) {
        let (mut batch, throttle) = (Vec::new(), Throttle::new(COMMIT_INTERVAL, COMMIT_INTERVAL));
        while self.reports.recv_many(&mut batch, MAX_BATCH).await > 0 {
            let updates =
                batch.iter().flat_map(|report| report.updates.iter().map(|update| (&report.node, update)));
            let result = self.commit(&updates.collect::<Vec<_>>()).await;
            if let Err(error) = &result {
                tracing::warn!(%error, reports = batch.len(), "cannot write the status of tasks");
            }
            for report in batch.drain(..) {
                // An error means that the caller has gone. Its reports are written all the same.
                let _ = report.written.send(result.clone());
            }
            throttle.wait_for_turn().await;
        }
    }

    async fn commit(&self, updates: &[Update<'_>]) -> Result<(), Status> {
        let mut parts = Vec::from_iter(updates.chunks(TASKS_PER_ENTRY).rev());
        while let Some(part) = parts.pop() {
            let written = self.store.update(&Actor::System, |tx| {
                part.iter().for_each(|update| apply(tx, *update));
                Ok::<_, Error>(())
            });
            match written.await {
                Ok(()) => {}
                Err(UpdateError::TooLarge { .. }) if part.len() > 1 => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                Err(error) => return Err(status(error)),
            }
        }
        Ok(())
    }
}

type Update<'a> = (&'a NodeId, &'a (TaskId, TaskStatus));

fn apply(tx: &mut Transaction, (node, (id, status)): Update<'_>) {
    let Some(task) = tx.task(id).cloned() else { return };
    // A repeated report counts too, since earlier versions have not recorded this for their tasks.
    reports::record(tx, &task, status);
    if !is_new(&task, node, status) {
        return;
    }
    let mut task = Task::clone(&task);
    // Both times say when the task came into its state. Users and the managers' loops count from them, so a
    // report that changes something else must not move them. A restarted node sends such reports.
    let is_same_run = task.status.state == status.state && task.status.restarts() == status.restarts();
    let (timestamp, applied_at) = match task.status.applied_at {
        Some(applied_at) if is_same_run => (task.status.timestamp, applied_at),
        _ => (status.timestamp, tx.now()),
    };
    task.status = TaskStatus {
        timestamp,
        // Only the managers decide that.
        is_given_up: false,
        applied_by: node.to_string(),
        applied_at: Some(applied_at),
        ..status.clone()
    };
    tx.update(task);
}

/// Says whether a report changes the task. States only move forward: a report takes back neither what the managers have
/// decided meanwhile (that the task is orphaned) nor what a message has said that overtook it.
fn is_new(task: &Task, node: &NodeId, status: &TaskStatus) -> bool {
    let known = &task.status;
    // The orchestrator adds to the error of a task that it gives up.
    let same_error = known.err == status.err || known.is_given_up;
    let same = known.state == status.state
        && known.message == status.message
        && same_error
        && known.container == status.container;
    task.node.as_ref() == Some(node) && known.state <= status.state && !same
}
