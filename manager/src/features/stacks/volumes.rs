//! Decides what a rollout means for the stack's data. See `docs/internals/volumes.md`.
//!
//! ```text
//! folders      keeps the deployed files where the project's mean the same; it runs before the transaction
//! questions    what the nodes are asked, also before the transaction
//! owners       which volumes belong to the stack
//! host_paths   which paths hold tasks on a node
//! layout       which copies a new mount would cover
//! switches     what becomes of a folder's data when its mounts change
//! rollback     which of these changes a rollback keeps
//! groups       which services run together
//! placing      on which node
//! guard        whether a service would start without its data
//! writers      who must stop before another one starts
//! report       the plan's line for each volume
//! earlier_data where the data of a volume that starts empty still is
//! ```
//!
//! Invariant: each decision follows from the store, the request and the survey, so it is the same for every client.

mod checkouts;
mod context;
mod earlier_data;
pub mod folders;
pub(crate) mod groups;
mod guard;
mod host_paths;
mod layout;
mod owners;
mod placing;
pub(crate) mod questions;
mod report;
mod rollback;
mod switches;
mod writers;

use proto::model::StackSpec;
use raft_store::Transaction;

pub(super) use context::Context;
pub use context::Premises;
pub(super) use guard::check_data_stays;
pub(super) use host_paths::storage;
pub(super) use owners::{disown_external, forget_unused};
pub use questions::questions;
pub(super) use report::{after_rollout, report};
pub use rollback::keep_in_rollback;
pub(super) use writers::predecessors;

use super::replica_count::as_scaled;
use crate::error::Error;
use crate::rules::placement::reach;
use crate::rules::volumes::edit;

/// Writes the stack's volumes, and completes `spec` with the groups of its services.
pub(super) fn place(
    tx: &mut Transaction,
    context: &mut Context<'_>,
    spec: &mut StackSpec,
) -> Result<(), Error> {
    if edit::is_supported(tx) {
        folders::recall_single_files(tx, context, spec);
        owners::record(tx, context, spec)?;
        folders::record(tx, context, spec);
        host_paths::record(tx, context, spec)?;
    }
    folders::check_conflicts(tx, context)?;
    if context.kind.is_rollback() {
        rollback::check(tx, context, spec)?;
    } else {
        layout::check(tx, context, spec)?;
    }
    if !context.is_one_off {
        switches::check(tx, context, spec)?;
    }
    host_paths::allow_creation(tx, context, spec);

    for group in groups::assign(tx, context, spec) {
        placing::place(tx, context, spec, &group)?;
    }
    placing::release_unwanted(tx, context, spec);

    if !context.is_unattended() {
        for service in &spec.services {
            reach::check(tx, &as_scaled(tx, &service.spec))
                .map_err(|error| error.about("service", service.name()))?;
        }
    }
    earlier_data::warn(tx, context, spec);
    context.warn_of_silent_nodes(tx);
    Ok(())
}
