//! Adds revisions to a stack, and drops the oldest ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{
    DataId, Meta, PastRollout, Revision, RevisionStatus, Rollout, RolloutState, Service, ServiceSpec, Stack,
    StackService, StackSpec,
};
use raft_store::{Tables, Transaction};

use super::members::Members;
use crate::error::{Error, enumerate};

const MAX_REVISIONS: usize = 10;
/// Describes the revision that records what Docker's client has deployed.
pub(super) const TAKEN_OVER: &str = "taken over";

pub(super) fn new_stack(name: &str, now: SystemTime) -> Stack {
    let rollout = Rollout::new(0, RolloutState::Deployed, now);
    Stack {
        id: name.into(),
        meta: Meta::default(),
        history: Vec::new(),
        rollout,
        replaced_policies: BTreeMap::new(),
        next_ticket: None,
        previous: None,
        newer_images: BTreeMap::new(),
        is_imported: false,
    }
}

/// Returns a new stack. If Docker's client has made services of it, these are its first revision.
pub(super) fn take_over(tx: &mut Transaction, name: &str, members: &Members) -> Stack {
    let mut stack = new_stack(name, tx.now());
    if !members.services.is_empty() {
        let spec = as_running(tx, members);
        let data = members.data.iter().map(|version| version.id.clone()).collect();
        add(tx, &mut stack, spec, data, TAKEN_OVER.into());
        set_state(&mut stack, RolloutState::Deployed);
    }
    stack
}

pub(super) fn as_running(tables: &Tables, members: &Members) -> StackSpec {
    StackSpec {
        services: members.services.iter().map(|service| by_names(tables, service)).collect(),
        networks: members.networks.iter().map(|network| network.spec.clone()).collect(),
        ..StackSpec::default()
    }
}

/// Returns the service's spec with the names of its networks, secrets and configs in place of their ids.
pub(super) fn by_names(tables: &Tables, service: &Service) -> StackService {
    let mut spec = ServiceSpec::clone(&service.spec);
    let task = Arc::make_mut(&mut spec.task);
    for config in &mut task.networks {
        config.network =
            tables.networks().get(&config.network).map_or(config.network.as_str(), |it| it.name()).into();
    }
    task.container.data_references.iter_mut().for_each(|reference| reference.id = "".into());
    StackService { spec, has_default_restart: false, restarts_with: Vec::new() }
}

pub(super) fn current<'a>(tables: &'a Tables, stack: &Stack) -> Option<&'a Arc<Revision>> {
    tables.revisions().get(&stack.revision_id(stack.revision()))
}

/// The error lists the revisions that are kept.
pub(super) fn find<'a>(tables: &'a Tables, stack: &Stack, number: u64) -> Result<&'a Arc<Revision>, Error> {
    tables.revisions().get(&stack.revision_id(number)).ok_or_else(|| {
        let kept = Vec::from_iter(stack.history.iter().rev().map(|status| status.number.to_string()));
        Error::invalid("revision", number, format!("stack {} has {}", stack.id, enumerate(&kept)))
    })
}

/// Names the author of the revision that a request has asked for, if it is new. A revision that only saves the
/// work of others, such as their changes by hand, has no author.
pub(crate) fn set_author(before: &Tables, stack: &mut Stack, author: &str) {
    let known = before.stacks().by_name(stack.id.as_str()).map_or(0, |stack| stack.revision());
    if let Some(added) = stack.history.last_mut().filter(|status| status.number > known) {
        added.author = author.into();
    }
}

/// Records the commit from which the current revision comes, in `stack` and in the store.
pub(crate) fn set_commit(tx: &mut Transaction, stack: &mut Stack, commit: Option<String>) {
    let Some(mut stored) = tx.stacks().by_name(stack.id.as_str()).map(|it| Stack::clone(it)) else { return };

    for status in [&mut stored, stack].into_iter().filter_map(|it| it.history.last_mut()) {
        status.commit.clone_from(&commit);
    }
    tx.update(stored);
}

/// The new rollout still waits for the services that the last one has removed.
pub(super) fn next_rollout(tx: &Transaction, stack: &Stack, state: RolloutState) -> Rollout {
    let last = &stack.rollout;
    let removed = last.displaced.iter().chain(&last.obsolete.services);
    let is_stopping =
        |id: &&_| Tables::service(tx, id).is_none() && tx.tasks().by_service(id).next().is_some();

    Rollout {
        displaced: removed.filter(is_stopping).cloned().collect(),
        // An automatic rollback keeps the deploy's rights. For a request, the review sets the client's.
        grant: last.grant.clone(),
        ..Rollout::new(last.number + 1, state, tx.now())
    }
}

/// The revisions of a stack, the newest first.
pub(super) fn revisions<'a>(
    tables: &'a Tables,
    stack: &'a Stack,
) -> impl Iterator<Item = (&'a Revision, &'a RevisionStatus)> {
    let statuses = stack.history.iter().rev();
    statuses
        .filter_map(|status| Some((&**tables.revisions().get(&stack.revision_id(status.number))?, status)))
}

/// The last revision that was deployed successfully always stays, so that a rollback has a target.
pub(super) fn add(
    tx: &mut Transaction,
    stack: &mut Stack,
    spec: StackSpec,
    data: Vec<DataId>,
    description: String,
) {
    let number = stack.revision() + 1;
    let state = RolloutState::Deploying;
    tx.create(Revision { id: stack.revision_id(number), meta: Meta::default(), spec, data });
    stack.history.push(RevisionStatus {
        number,
        created_at: tx.now(),
        state,
        description,
        checkpoint: None,
        author: String::new(),
        is_edit: false,
        commit: None,
    });

    if stack.history.len() > MAX_REVISIONS {
        let is_needed = stack.deployed_revisions().next() == Some(stack.history[0].number);
        let dropped = stack.history.remove(usize::from(is_needed));
        tx.remove(stack.revision_id(dropped.number));
    }
}

/// Sets the state of the rollout, and of the current revision. A revision that has succeeded stays a target
/// for rollbacks, even if it is deployed again during an outage.
pub(super) fn set_state(stack: &mut Stack, state: RolloutState) {
    stack.rollout.state = state;
    if let Some(current) = stack.history.last_mut().filter(|it| it.state != RolloutState::Deployed) {
        current.state = state;
    }
}

/// If the stack has a new rollout, it keeps the result of the stored one.
pub(super) fn save(tx: &mut Transaction, mut stack: Stack) {
    let Some(stored) = tx.stacks().by_name(stack.id.as_str()) else { return tx.create(stack) };

    if stored.rollout.number != stack.rollout.number {
        let rollout = stored.rollout.clone();
        stack.previous = Some(Box::new(PastRollout { revision: stored.revision(), rollout }));
    }
    tx.update(stack);
}

/// Removes the stack's own object, and its revisions.
pub(super) fn forget(tx: &mut Transaction, stack: &Stack) {
    stack.history.iter().for_each(|status| tx.remove(stack.revision_id(status.number)));
    tx.remove(&stack.id);
}
