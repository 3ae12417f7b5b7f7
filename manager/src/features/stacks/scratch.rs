//! A copy of the store on which the services of a revision get their final specs, in any order.

use std::sync::Arc;

use proto::model::{Rollout, Service, StackService, Step};
use raft_store::Transaction;

use super::kind::Kind;
use super::moved_ports::MovedPorts;
use super::{service, switches};
use crate::error::Error;

/// Returns a copy without the displaced services, and without the routes and ports that change hands.
pub(super) fn copy(tx: &Transaction, rollout: &Rollout, services: &[StackService]) -> Transaction {
    let mut copy = tx.trial();
    rollout.displaced.iter().for_each(|service| copy.remove(service));

    for switch in switches::pending(&copy, rollout, services) {
        switch.release(&mut copy);
    }
    for service in services {
        MovedPorts { rollout, services }.release(&mut copy, &service.spec);
    }
    copy
}

/// Applies a service to such a copy. Returns the service as the real store has it.
pub(super) fn apply(
    copy: &mut Transaction,
    wanted: &StackService,
    step: &Step,
    kind: Kind,
) -> Result<Option<Arc<Service>>, Error> {
    let before = service::apply(copy, wanted, step, kind)?;
    Ok(before.and_then(|before| copy.base().service(&before.id).cloned()))
}
