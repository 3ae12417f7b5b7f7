//! Attaches the containers that users run on a node to attachable networks. See `docs/guides/attachable-networks.md`.
//!
//! The node names all its attachments in each call, so a call that was lost or repeated leaves nothing behind.

mod plan;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use proto::model::{Network, NodeId};
use proto::network::{ClaimOutcome, ContainerClaim};
use raft_store::{Actor, Store, Tables, UpdateError};
use tonic::Status;

use crate::error::{Error, status};
use crate::infra::store_wait::until_found;
use crate::rules::validate::limits;

/// The time that a node waits for the subnets of a network that was just created.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The allocator and other managers choose addresses at the same time. The store refuses all but the first choice of one.
const MAX_ATTEMPTS: usize = 32;

/// Finds a network by its id, its name or the beginning of its id.
pub async fn find_attachable(store: &Store, node: &NodeId, wanted: &str) -> Result<Arc<Network>, Status> {
    limits::length("network", wanted)?;
    catch_up(store).await?;
    let allocated = until_found(store, |view| match find(view, node, wanted) {
        Ok(network) if network.state.is_none() => None,
        found => Some(found),
    });
    let waits = |_| Error::Precondition(format!("network {wanted} has no subnet yet: see its address pools"));
    Ok(tokio::time::timeout(ALLOCATION_TIMEOUT, allocated).await.map_err(waits)??)
}

fn find(tables: &Tables, node: &NodeId, wanted: &str) -> Result<Arc<Network>, Error> {
    let by_prefix = || {
        let mut all = tables.networks().iter().filter(|network| network.id.as_str().starts_with(wanted));
        all.next().filter(|_| !wanted.is_empty() && all.next().is_none())
    };
    let network = tables
        .networks()
        .get(&wanted.into())
        .or_else(|| tables.networks().by_name(wanted))
        .or_else(by_prefix);
    let network = network.ok_or_else(|| Error::not_found("network", wanted))?;
    plan::check_attachable(tables, node, network).map_err(Error::Precondition)?;
    Ok(network.clone())
}

/// Replaces the attachments of the node's containers. Returns an outcome for each claim.
pub async fn attach(
    store: &Store,
    node: &NodeId,
    claims: &[ContainerClaim],
) -> Result<Vec<ClaimOutcome>, Status> {
    catch_up(store).await?;
    let mut attempts = 1..MAX_ATTEMPTS;
    loop {
        match store.update(&Actor::System, |tx| plan::replace(tx, node, claims)).await {
            Err(UpdateError::Violated(_)) if attempts.next().is_some() => catch_up(store).await?,
            written => return written.map_err(status),
        }
    }
}

/// A node takes a container off its network after a refusal, so none may follow from an outdated view.
async fn catch_up(store: &Store) -> Result<(), Status> {
    store.linearize().await.map(drop).map_err(|error| status(error.into()))
}
