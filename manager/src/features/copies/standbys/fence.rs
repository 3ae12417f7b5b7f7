//! Cuts off the old tasks in a forced promotion, as far as that is possible without their node.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use proto::model::{Lease, NodeId, TaskId, VolumeName};
use raft_store::{Actor, Store, Term, Transaction, UpdateError};
use tokio::time::{Instant, sleep};

use crate::rules::tasks::orphaned_task::orphan;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REPLACED: &str = "a standby has replaced its volume";

/// The promotion must hold the volumes. This is safe to repeat.
pub async fn cut_off(
    store: &Store,
    term: Term,
    volumes: &BTreeSet<VolumeName>,
    old: &NodeId,
) -> Result<(), UpdateError<Infallible>> {
    let revoking = store.update_as_leader(&Actor::System, term, |tx| Ok(revoke(tx, volumes)));
    for lease in revoking.await? {
        if !lease.managers.is_revoked {
            let reason = "a standby is promoted without its source";
            tracing::info!(?volumes, holder = %lease.holder, reason, "revoked a lease, which cuts off its holder's tasks");
        }
        if lease.managers.is_armed() {
            wait_out(store, &lease).await;
        }
    }

    let orphaning = store.update_as_leader(&Actor::System, term, |tx| Ok(orphan_tasks(tx, volumes, old)));
    for task in orphaning.await? {
        tracing::info!(%task, node = %old, reason = REPLACED, "gave up a task that may still run");
    }
    Ok(())
}

/// Returns the leases as they were before.
fn revoke(tx: &mut Transaction, volumes: &BTreeSet<VolumeName>) -> Vec<Lease> {
    let leases = tx.leases().iter().filter(|lease| !lease.volumes.is_disjoint(volumes));
    let leases = Vec::from_iter(leases.map(|lease| Lease::clone(lease)));
    for lease in &leases {
        tx.update(Lease { managers: lease.managers.revoked(), ..lease.clone() });
    }
    leases
}

/// An automatic promotion finds its lease expired. A user's must go ahead even if no standby reports that.
async fn wait_out(store: &Store, lease: &Lease) {
    let limit = Instant::now() + 2 * lease.timing.length;
    let is_valid = || store.view().leases().get(&lease.id).is_some_and(|lease| !lease.has_expired);
    while is_valid() && Instant::now() < limit {
        sleep(POLL_INTERVAL).await;
    }

    if is_valid() {
        tracing::warn!(holder = %lease.holder, "promoting a standby although no node has confirmed the end of the lease");
    }
}

/// An orphaned task frees its slot, and leaves the tables of all other nodes.
fn orphan_tasks(tx: &mut Transaction, volumes: &BTreeSet<VolumeName>, node: &NodeId) -> Vec<TaskId> {
    let live = tx.tasks().by_node(node).filter(|task| !task.status.state.is_terminal());
    let tasks = Vec::from_iter(live.filter(|task| task.uses_any(volumes)).cloned());
    for task in &tasks {
        orphan(tx, task, REPLACED);
    }
    tasks.iter().map(|task| task.id.clone()).collect()
}
