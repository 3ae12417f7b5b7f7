//! Refreshes a standby whose volumes ask to stop their tasks. Only an operation can hold them, so the refresher requests one.
//!
//! 1. Check that the standby's node answers. Send the bulk of a first copy while the tasks run.
//! 2. Hold the volumes, which stops the tasks, and copy the rest.
//! 3. Record the generation, in the transaction that ends the operation and its hold.

use proto::copy::copy_group::Mode;
use proto::model::{CopyId, OperationId, OperationKind, OperationState};
use raft_store::{Store, Tables, Transaction, View};

use crate::features::copies::operations::attempt::Attempt;
use crate::features::copies::operations::failure::Failure;
use crate::features::copies::operations::lifecycle;
use crate::features::copies::state::group::Group;
use crate::features::copies::state::side_copies::CopySet;
use crate::features::copies::state::standbys::records;
use crate::infra::operation::Progress;
use crate::infra::store_wait::until_found;

/// Starts the operation, unless an earlier leader has, and waits for its end.
pub(super) async fn request(
    store: &Store,
    progress: &Progress<'_>,
    group: &Group,
    standby: &CopyId,
) -> Result<(), Failure> {
    let kind = OperationKind::Refresh(standby.clone());
    let start = |tx: &mut Transaction| {
        let own = Vec::from_iter(tx.volume_operations().iter().filter(|it| it.kind == kind).cloned());
        if own.iter().all(|operation| operation.state.has_ended()) {
            // Refreshes would otherwise push all other operations out of the history.
            own.iter().for_each(|operation| tx.remove(&operation.id));
            _ = lifecycle::start_on(tx, group, kind.clone());
        }
    };
    progress.save(start).await?;

    let id = store.view().volume_operations().iter().find(|it| it.kind == kind).map(|it| it.id.clone());
    let id = id.ok_or_else(|| Failure::Transient("the volume has too many unfinished operations".into()))?;
    until_found(store, |view: &View| result(view, &id)).await
}

fn result(view: &Tables, id: &OperationId) -> Option<Result<(), Failure>> {
    match view.volume_operations().get(id) {
        Some(operation) if !operation.state.has_ended() => None,
        Some(operation) if operation.state != OperationState::Done => {
            Some(Err(Failure::Permanent(operation.error.clone())))
        }
        _ => Some(Ok(())),
    }
}

pub async fn run(attempt: &Attempt<'_>, id: &CopyId) -> Result<(), Failure> {
    let view = attempt.view();
    let standby = view.standbys().get(id).filter(|standby| records::has_source(&view, standby));
    let standby = standby.ok_or_else(|| Failure::Permanent("the standby was removed".into()))?;
    let copies =
        CopySet { id: id.clone(), node: standby.node.clone(), volumes: attempt.operation.volumes.clone() };
    let source = attempt.source()?;

    // No task stops for a node that does not answer.
    attempt.link.inspect(&copies.node, &copies.volumes).await?;

    // Only a copy without a generation keeps a live pass, and only that one has much to receive.
    if copies.volumes.iter().any(|name| !standby.volumes.contains_key(name)) {
        attempt.announce("copying");
        attempt.link.copy(&source, &copies, Mode::Live).await?;
    }
    let copied = attempt.stop_and_copy(&source, &copies).await?;

    let record = |tx: &mut Transaction| records::record_refresh(tx, &copies, &copied, tx.now());
    attempt.finish("The standby is up to date.", record).await
}
