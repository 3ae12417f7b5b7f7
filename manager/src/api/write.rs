//! Writes the change of a request that may compete with a request to another manager.

use raft_store::{Kind, ObjectId, Store, Transaction, UpdateError, Violation};

use crate::error::Error;
use crate::published_ports::Attempt;

/// The attempts to write while other requests take the same ports, create the ingress network, or change the same secret.
const MAX_ATTEMPTS: u128 = 10;

/// Makes the change of a request once. If the store refuses it because of another request that this manager did not
/// know yet, the change is made anew, so that it takes that one into account or names it in its error.
pub(super) async fn once(
    store: &Store,
    request: u128,
    mut change: impl FnMut(&mut Transaction, Attempt) -> Result<(), Error> + Send,
) -> Result<(), UpdateError<Error>> {
    let mut number = 0;
    loop {
        // The store counts the ids of its own attempts up from this one.
        let attempt = Attempt { id: request.wrapping_add(number << 64), is_first: number == 0 };
        number += 1;
        match store.update_once(attempt.id, |tx| change(tx, attempt)).await {
            Err(UpdateError::Violated(violation)) if is_race(&violation) && number < MAX_ATTEMPTS => {
                store.linearize().await?;
            }
            result => return result,
        }
    }
}

fn is_race(violation: &Violation) -> bool {
    matches!(
        violation,
        Violation::PortTaken { .. }
            | Violation::NameTaken { kind: Kind::Network | Kind::DataObject, .. }
            | Violation::Exists { id: ObjectId::Network(_) | ObjectId::DataObject(_) }
            | Violation::Missing { missing: ObjectId::DataObject(_), .. }
            | Violation::Immutable { id: ObjectId::Cluster(_), .. }
    )
}
