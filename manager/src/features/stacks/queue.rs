//! Gives a stack one rollout at a time. See "Checks, turns and limits" in `docs/internals/stacks.md`.
//!
//! Invariant: of all requests that have passed their checks, only the newest one can still begin a rollout.

use proto::capabilities::Capability;
use proto::model::{RolloutState, Stack};
use proto::stack::Ticket;
use raft_store::{Tables, Transaction};

use super::abort::{self, running_migrations};
use crate::error::Error;
use crate::rules::capabilities;

/// The way in which a request treats a rollout that is under way.
#[derive(Clone, Copy, Debug)]
pub enum Turn {
    Wait(Ticket),
    /// The request replaces the rollout, unless a migration runs.
    Interrupt,
    /// The request stops a running migration, and replaces the rollout.
    Force,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    Now,
    /// The text completes "waits for …".
    Later(String),
}

impl Turn {
    pub fn of(ticket: Option<Ticket>, is_forced: bool) -> Self {
        match ticket.filter(|ticket| ticket.id != 0) {
            _ if is_forced => Self::Force,
            Some(ticket) => Self::Wait(ticket),
            None => Self::Interrupt,
        }
    }
}

/// Decides whether the request may go on in this transaction, and records its ticket if not. `try_out` makes the
/// request on a copy of the store.
pub fn admit(
    tx: &mut Transaction,
    name: &str,
    turn: Turn,
    try_out: &dyn Fn(&mut Transaction) -> Result<(), Error>,
) -> Result<Admission, Error> {
    let stack = tx.stacks().by_name(name).map(|stack| Stack::clone(stack));
    let begins_rollout = |tx: &Transaction| {
        let mut trial = tx.trial();
        try_out(&mut trial)?;
        let number = |tables: &Tables| tables.stacks().by_name(name).map(|stack| stack.rollout.number);
        Ok::<_, Error>(number(&trial) != number(tx))
    };

    // The request may have had its turn already, if its answer was lost.
    if let Turn::Wait(Ticket { id, has_waited: true }) = turn
        && stack.as_ref().is_none_or(|stack| stack.next_ticket != Some(id))
    {
        return if begins_rollout(tx).unwrap_or(true) { Err(superseded(name)) } else { Ok(Admission::Now) };
    }
    let Some(mut stack) = stack else { return Ok(Admission::Now) };

    match turn {
        Turn::Force => {
            if !running_migrations(tx, &stack).is_empty()
                && (stack.rollout.state == RolloutState::Deploying || begins_rollout(tx)?)
            {
                abort::end_steps(tx, &mut stack, "another command was forced");
                tx.update(stack.clone());
            }
        }
        Turn::Wait(ticket) if capabilities::obstacle(tx, Capability::DeployQueue).is_none() => {
            if let Some(obstacle) = busy_with(tx, &stack)
                && begins_rollout(tx)?
            {
                set_ticket(tx, &stack, Some(ticket.id));
                return Ok(Admission::Later(obstacle));
            }
        }
        Turn::Wait(_) | Turn::Interrupt => {
            if let Some(migration) = running_migrations(tx, &stack).first()
                && begins_rollout(tx)?
            {
                return Err(Error::Precondition(format!(
                    "the migration {} of stack {name} is still running: try again when it has ended, or add --force",
                    migration.name()
                )));
            }
        }
    }
    set_ticket(tx, &stack, None);
    Ok(Admission::Now)
}

/// Completes "waits for …", if a deploy has to wait.
pub fn busy_with(view: &Tables, stack: &Stack) -> Option<String> {
    let migration = migration(view, stack);
    if stack.rollout.state != RolloutState::Deploying {
        return migration;
    }

    let kind = if stack.rollout.is_rollback { "rollback" } else { "deploy" };
    let rollout = format!("the {kind} of revision {}", stack.revision());
    Some(migration.map_or(rollout.clone(), |migration| format!("{rollout}, which runs {migration}")))
}

/// Completes "waits for …", if a migration runs.
pub fn migration(view: &Tables, stack: &Stack) -> Option<String> {
    running_migrations(view, stack).first().map(|job| format!("the migration {}", job.name()))
}

/// A removal waits for nothing, but the data that it leaves behind may be migrated only in part.
pub fn removal_warnings(view: &Tables, name: &str) -> Vec<String> {
    let migrations =
        view.stacks().by_name(name).into_iter().flat_map(|stack| running_migrations(view, stack));
    migrations.map(|job| format!("the migration {} is stopped before its end", job.name())).collect()
}

fn set_ticket(tx: &mut Transaction, stack: &Stack, ticket: Option<u64>) {
    if stack.next_ticket != ticket {
        tx.update(Stack { next_ticket: ticket, ..stack.clone() });
    }
}

fn superseded(stack: &str) -> Error {
    Error::Precondition(format!(
        "a newer command for stack {stack} has taken the place of this deploy, which has changed no service"
    ))
}
