//! Cuts off the old tasks in a forced promotion, as far as that is possible without their node.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use proto::model::{Lease, NodeId, VolumeName};
use raft_store::{Actor, Store, Term, Transaction, UpdateError};
use tokio::time::{Instant, sleep};

use crate::objects::orphaned_task::orphan;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The promotion must hold the volumes. This is safe to repeat.
pub async fn cut_off(
    store: &Store,
    term: Term,
    volumes: &BTreeSet<VolumeName>,
    old: &NodeId,
) -> Result<(), UpdateError<Infallible>> {
    let revoking = store.update_as_leader(&Actor::System, term, |tx| Ok(revoke(tx, volumes)));
    for lease in revoking.await? {
        wait_out(store, &lease).await;
    }

    let orphaning = store.update_as_leader(&Actor::System, term, |tx| {
        orphan_tasks(tx, volumes, old);
        Ok(())
    });
    orphaning.await
}

/// Returns the leases whose holders have a fence.
fn revoke(tx: &mut Transaction, volumes: &BTreeSet<VolumeName>) -> Vec<Lease> {
    let leases = tx.leases().iter().filter(|lease| !lease.volumes.is_disjoint(volumes));
    let mut revoked =
        Vec::from_iter(leases.map(|it| Lease { managers: it.managers.revoked(), ..Lease::clone(it) }));
    revoked.iter().for_each(|lease| tx.update(lease.clone()));

    revoked.retain(|lease| lease.managers.is_armed());
    revoked
}

/// An automatic promotion finds its lease expired. A user's must go ahead even if no standby reports that.
async fn wait_out(store: &Store, lease: &Lease) {
    let limit = Instant::now() + 2 * lease.timing.length;
    let is_valid = || store.view().leases().get(&lease.id).is_some_and(|lease| !lease.has_expired);
    while is_valid() && Instant::now() < limit {
        sleep(POLL_INTERVAL).await;
    }
}

/// An orphaned task frees its slot, and leaves the tables of all other nodes.
fn orphan_tasks(tx: &mut Transaction, volumes: &BTreeSet<VolumeName>, node: &NodeId) {
    let live = tx.tasks().by_node(node).filter(|task| !task.status.state.is_terminal());
    for task in Vec::from_iter(live.filter(|task| task.uses_any(volumes)).cloned()) {
        orphan(tx, &task, "a standby has replaced its volume");
    }
}
