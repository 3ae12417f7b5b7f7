//! Waits for this manager's replica of the store.

use raft_store::{ReadError, Store};

/// Waits until the replica has caught up with the other managers.
pub async fn wait_until_caught_up(store: &Store) {
    // Without a majority each attempt ends with an error after a while.
    while matches!(store.linearize().await, Err(ReadError::NoQuorum(_) | ReadError::Behind(_))) {}
}
