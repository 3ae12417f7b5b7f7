//! Writes the change of a request that may compete with a request to another manager.

use raft_store::{Actor, Kind, ObjectId, Store, Tables, Transaction, UpdateError, Violation};
use tonic::Status;

use crate::error::{Error, status};
use crate::rules::published_ports::Attempt;

/// The attempts to write while other requests take the same ports, create the ingress network, or change the same secret.
const MAX_ATTEMPTS: u128 = 10;

/// Makes the change of a request once. If the store refuses it because of another request that this manager did not
/// know yet, the change is made anew, so that it takes that one into account or names it in its error.
pub(super) async fn once(
    store: &Store,
    actor: &Actor,
    request: u128,
    mut change: impl FnMut(&mut Transaction, Attempt) -> Result<(), Error> + Send,
) -> Result<(), UpdateError<Error>> {
    let mut number = 0;
    loop {
        // The store counts the ids of its own attempts up from this one.
        let attempt = Attempt { id: request.wrapping_add(number << 64), is_first: number == 0 };
        number += 1;
        match store.update_once(actor, attempt.id, |tx| change(tx, attempt)).await {
            Err(UpdateError::Violated(violation)) if is_race(&violation) && number < MAX_ATTEMPTS => {
                store.linearize().await?;
            }
            result => return result,
        }
    }
}

/// Removes a new object again if `twin` finds another one whose name differs only in letter case, and fails with that name.
///
/// The store compares names exactly, as it did when its older entries were written, so it accepts both of two concurrent
/// requests. If both come here, the first removal makes the second one conflict, and one object stays.
pub(super) async fn yield_to_twin(
    store: &Store,
    actor: &Actor,
    own: ObjectId,
    kind: &'static str,
    twin: impl Fn(&Tables) -> Option<(ObjectId, String)> + Sync,
) -> Result<(), Status> {
    if twin(&store.view()).is_none() {
        return Ok(());
    }
    let removed = store.update(actor, |tx| {
        // A slow manager may see a state in which the object is removed, and a later one has its name.
        if tx.base().get(&own).is_none() {
            return Ok(None);
        }

        let Some((other, name)) = twin(tx) else { return Ok::<_, Error>(None) };
        tx.expect_unchanged(other);
        tx.remove(own.clone());
        Ok(Some(name))
    });
    removed.await.map_err(status)?.map_or(Ok(()), |name| Err(Error::Exists { kind, name }.into()))
}

fn is_race(violation: &Violation) -> bool {
    matches!(
        violation,
        Violation::PortTaken { .. }
            | Violation::RouteTaken { .. }
            | Violation::NameTaken { kind: Kind::Network | Kind::DataObject, .. }
            | Violation::Exists {
                id: ObjectId::Network(_)
                    | ObjectId::DataObject(_)
                    | ObjectId::Stack(_)
                    | ObjectId::Revision(_)
            }
            | Violation::Missing { missing: ObjectId::DataObject(_), .. }
            | Violation::Immutable { id: ObjectId::Cluster(_), .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{put, service, service_id, store};

    #[tokio::test]
    async fn one_of_two_twins_stays() {
        let store = store().await;
        put(&store, [service(1, &[]), service(2, &[])]).await;
        let check = |own, other| {
            let twin = move |tables: &Tables| {
                tables
                    .service(&service_id(other))
                    .map(|twin| (twin.id.clone().into(), twin.name().to_owned()))
            };
            yield_to_twin(&store, &Actor::System, service_id(own).into(), "service", twin)
        };
        let (first, second) = tokio::join!(check(1, 2), check(2, 1));
        assert!(first.unwrap_err().message().starts_with("service \"svc2\" already exists"));
        second.unwrap();
        assert_eq!(Vec::from_iter(store.view().services().iter().map(|service| service.name())), ["svc2"]);
    }

    /// Regression test: a create that had taken effect was reported as refused.
    #[tokio::test]
    async fn the_successor_of_a_removed_object_is_no_twin() {
        let store = store().await;
        put(&store, [service(2, &[])]).await;
        let successor = |_: &Tables| Some((service_id(2).into(), "svc2".to_owned()));

        yield_to_twin(&store, &Actor::System, service_id(1).into(), "service", successor).await.unwrap();
    }
}
