//! Begins the removal of a stack.
//!
//! Invariant: a service keeps its tasks and its addresses for as long as a service that depends on it is stopping.

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{RolloutState, Service, Stack};
use raft_store::Transaction;

use super::data_step::checkpoint;
use super::members::Members;
use super::{history, obsolete, volumes};
use crate::error::Error;
use crate::features::copies::backups::schedules;
use crate::rules::capabilities;

/// Removes the source, and ends the tasks. The rollout removes the rest when these have stopped.
pub fn remove(tx: &mut Transaction, name: &str) -> Result<(), Error> {
    let source = tx.sources().by_stack(name).cloned();
    source.iter().for_each(|source| tx.remove(&source.id));

    let members = Members::with_one_offs(tx, name);
    let mut stack = match tx.stacks().by_name(name) {
        Some(stack) => Stack::clone(stack),
        None if members.is_empty() && source.is_none() => return Err(Error::not_found("stack", name)),
        None => history::new_stack(name, tx.now()),
    };
    capabilities::check(tx, Capability::Stacks)?;

    end_services(tx, &members.services);
    // A service that the last rollout had not reached may have declared the volume again.
    if let Some(revision) = history::current(tx, &stack).cloned() {
        volumes::disown_external(tx, name, &revision.spec);
    }

    checkpoint::abandon(tx, &stack);
    schedules::set_owned(tx, &stack.id, Vec::new(), tx.now())?;

    stack.next_ticket = None;
    stack.rollout = history::next_rollout(tx, &stack, RolloutState::Removing);
    stack.rollout.obsolete = obsolete::ids(&members);
    history::save(tx, stack);
    Ok(())
}

/// If the order matters, the services are only stopped, which the orchestrator does in reverse order of their dependencies.
fn end_services(tx: &mut Transaction, services: &[Arc<Service>]) {
    let has_dependents = |service: &Arc<Service>| tx.services().dependents(service.name()).next().is_some();
    let is_ordered = services.iter().any(has_dependents)
        && capabilities::obstacle(tx, Capability::StoppedServices).is_none();

    for service in services {
        if !is_ordered || service.one_off.is_some() {
            tx.remove(&service.id);
        } else if !service.is_stopped() {
            tx.update(Service { stopped_at: Some(tx.now()), ..Service::clone(service) });
        }
    }
}

/// Returns a copy of the store without the stack's services.
pub(crate) fn after_removal(tx: &Transaction, name: &str) -> Transaction {
    let mut copy = tx.trial();
    Members::of(tx, name).services.iter().for_each(|service| copy.remove(&service.id));
    copy
}
