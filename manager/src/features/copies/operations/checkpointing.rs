//! Copies a group into a checkpoint on its own node, to which a deploy can return.
//!
//! 1. Record the copies.
//! 2. Fill them with one instant of the data, by freezing or stopping the tasks.
//! 3. Give them their expiry, in the transaction that ends the operation.

use std::time::Duration;

use proto::model::{CopyPurpose, Expiry};
use raft_store::Transaction;

use super::attempt::Attempt;
use super::describe::volume_names;
use super::failure::Failure;

/// The rollout that has started the operation deletes the copy after a failure.
pub(crate) async fn run(attempt: &Attempt<'_>, keep: Duration) -> Result<(), Failure> {
    let copies = attempt.side_copies(&attempt.source()?, CopyPurpose::Checkpoint).await?;
    attempt.copy(&copies).await?;

    let set_expiry = |tx: &mut Transaction| {
        let expires_at = tx.now() + keep;
        copies.edit(tx, |copy| copy.expiry = Expiry::At(expires_at));
    };
    let outcome = format!("The checkpoint of {} is complete.", volume_names(&copies.volumes));
    attempt.finish(&outcome, set_expiry).await
}
