//! Decides which operations may run now: the active ones, and the oldest of those that wait for each volume.
//!
//! An operation that waits for its next attempt lets later ones pass, so that one bad volume blocks nothing.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, SystemTime};

use proto::model::{NodeId, OperationId, OperationState, VolumeName, VolumeOperation};
use raft_store::Tables;

use crate::infra::operation::Due;
use crate::rules::volumes::disks;

/// The most operations that read the volumes of one node at the same time.
const MAX_PER_NODE: usize = 4;
/// The executor does not watch nodes.
const INVENTORY_POLL_PERIOD: Duration = Duration::from_secs(1);

pub(crate) fn due(view: &Tables, now: SystemTime) -> Vec<(OperationId, Due)> {
    // A restored store may take the newest data for a leftover, which an operation would replace.
    if disks::awaited_node(view).is_some() {
        let all = view.volume_operations().unfinished();
        return all.map(|operation| (operation.id.clone(), Due::In(INVENTORY_POLL_PERIOD))).collect();
    }

    let (active, queued): (Vec<_>, Vec<_>) =
        view.volume_operations().unfinished().partition(|operation| operation.state.is_active());

    let mut busy = Busy::default();
    let mut due = Vec::new();
    for operation in active {
        busy.add(view, operation);
        due.push((operation.id.clone(), backoff(operation, now)));
    }

    for operation in queued.into_iter().filter(|operation| !is_paused(operation)) {
        let backoff = backoff(operation, now);
        if backoff == Due::Now {
            if busy.blocks(view, operation) {
                continue;
            }
            busy.add(view, operation);
        }
        due.push((operation.id.clone(), backoff));
    }
    due
}

/// Returns whether the operation gets no further attempt until the user repeats the request.
pub fn is_paused(operation: &VolumeOperation) -> bool {
    operation.state == OperationState::Queued && operation.failures > 0 && operation.retry_at.is_none()
}

/// Includes a volume whose side copy it reads, since a node gives each copy to one command at a time.
pub(super) fn needed_volumes(operation: &VolumeOperation) -> impl Iterator<Item = &VolumeName> {
    operation.volumes.iter().chain(operation.source_volume())
}

fn backoff(operation: &VolumeOperation, now: SystemTime) -> Due {
    let left = operation.retry_at.and_then(|at| at.duration_since(now).ok());
    left.filter(|left| !left.is_zero()).map_or(Due::Now, Due::In)
}

#[derive(Default)]
struct Busy<'a> {
    volumes: HashSet<&'a VolumeName>,
    /// A drain moves one group at a time.
    draining: HashSet<&'a NodeId>,
    readers: HashMap<&'a NodeId, usize>,
}

impl<'a> Busy<'a> {
    fn add(&mut self, view: &'a Tables, operation: &'a VolumeOperation) {
        self.volumes.extend(needed_volumes(operation));
        self.draining.extend(operation.drained_node());

        let is_reading = matches!(operation.state, OperationState::Queued | OperationState::Running);
        if let Some(node) = source(view, operation).filter(|_| is_reading) {
            *self.readers.entry(node).or_default() += 1;
        }
    }

    fn blocks(&self, view: &Tables, operation: &VolumeOperation) -> bool {
        let readers = source(view, operation).and_then(|node| self.readers.get(node));
        needed_volumes(operation).any(|name| self.volumes.contains(name))
            || operation.drained_node().is_some_and(|node| self.draining.contains(node))
            || readers.is_some_and(|count| *count >= MAX_PER_NODE)
    }
}

fn source<'a>(view: &'a Tables, operation: &VolumeOperation) -> Option<&'a NodeId> {
    view.volumes().get(operation.volumes.first()?)?.node()
}
