//! Begins the rollout of a deploy or a rollback.
//!
//! Both take the same steps, in the caller's transaction:
//!
//! 1. `target` turns the request into the state that the stack should reach.
//! 2. `draft` writes the networks, secrets, configs and volumes, and works out the rollout of the services.
//! 3. `verdict` decides whether the stack needs that rollout.
//! 4. If it does, [`start`] stores the rollout and its revision for the leader.
//!
//! After an error, the caller must discard the transaction.

mod draft;
mod target;
mod verdict;

use proto::capabilities::Capability;
use proto::model::{
    DataSpec, DataStepKind, Effect, Failure, NetworkSpec, Revision, RolloutState, Service, StackSpec,
};
use proto::stack::Change;
use raft_store::{Tables, Transaction};

use self::draft::Draft;
pub use self::draft::Outcome;
pub use self::target::Options;
use self::target::Target;
use self::verdict::Verdict;
use super::data_step::{self, checkpoint, revert};
use super::kind::TargetRevision;
use super::members::Members;
use super::trial::change;
use super::volumes::Premises;
use super::{history, reservations};
use crate::error::{Error, enumerate};
use crate::rules::volumes::listing;
use crate::rules::{capabilities, validate};

/// `spec` and `data` have passed [`validate`].
pub fn deploy(
    tx: &mut Transaction,
    name: &str,
    spec: &StackSpec,
    data: &[DataSpec],
    options: Options,
    premises: &Premises,
) -> Result<Outcome, Error> {
    check_labels(tx, spec)?;
    if options.timeout.is_some() {
        capabilities::check(tx, Capability::TimeLimits)?;
    }
    if spec.image_updates.is_some() {
        capabilities::check(tx, Capability::Delivery)?;
    }

    let mut untouched = tx.trial();
    begin(tx, name, Target::deploy(spec, data, options), premises).map_err(|error| {
        let pruning = Target::deploy(spec, data, Options { prune: true, ..options });
        match (!options.prune).then(|| begin(&mut untouched, name, pruning, premises)) {
            Some(Ok(outcome)) if outcome.refusals.is_empty() => advise_pruning(error, &outcome),
            _ => error,
        }
    })
}

/// `pruned` is the outcome that the refused deploy would have with `--prune`.
fn advise_pruning(error: Error, pruned: &Outcome) -> Error {
    let removals = pruned.changes.iter().filter(|it| Effect::from(it.effect()) == Effect::Remove);
    let names = Vec::from_iter(removals.filter(|it| it.kind == "service").map(|it| it.name.clone()));
    if names.is_empty() {
        return error;
    }
    error.with_advice(&format!(
        "or add --prune to remove {}, which the project no longer has",
        enumerate(&names)
    ))
}

/// Makes a new revision that equals an earlier one, and removes what was added since.
pub fn roll_back(
    tx: &mut Transaction,
    name: &str,
    number: u64,
    premises: &Premises,
) -> Result<Outcome, Error> {
    let target = Target::rollback(tx, name, number, premises)?;
    let revision_before = tx.stacks().by_name(name).map(|stack| stack.revision());
    let mut outcome = begin(tx, name, target, premises)?;

    if outcome.changes.is_empty() && Some(outcome.stack.revision()) == revision_before {
        outcome.warnings.push(format!(
            "the rollback changes nothing, since stack {name} already matches revision {number}: \
             \"swarmctl stack rollback {name} REVISION\" returns to an earlier one, and \
             \"swarmctl stack history {name}\" lists them"
        ));
    }
    Ok(outcome)
}

/// Like [`roll_back`], but stops the services first, and takes their volumes back to the revision's checkpoint.
pub fn roll_back_with_data(
    tx: &mut Transaction,
    name: &str,
    number: u64,
    premises: &Premises,
) -> Result<Outcome, Error> {
    data_step::check_not_reverting(tx, name)?;
    let stack = tx.stacks().by_name(name).cloned().ok_or_else(|| Error::not_found("stack", name))?;
    let mut target = Target::rollback(tx, name, number, premises)?;
    let started = revert::start(tx, &stack, number, premises.consumes_checkpoint)?;
    target.revert = Some(started.step);

    // A service without volumes stops too, because it may reach the data through a database.
    let wanted = target.names();
    let mut one_offs = Vec::new();
    for service in Members::with_one_offs(tx, name).services {
        let name = service.name();
        if service.one_off.is_some() {
            tx.remove(&service.id);
            one_offs.push(service.id.clone());
        } else if !service.is_stopped()
            && (wanted.has("service", name) || target.request.prunes("service", name))
        {
            tx.update(Service { stopped_at: Some(tx.now()), ..Service::clone(&service) });
        }
    }

    let mut draft = Draft::prepare(tx, name, target, premises)?;
    // The history shows that the data has gone back, even if the code already had. A retry adds nothing.
    let is_retry = stack
        .rollout
        .data_step
        .as_ref()
        .is_some_and(|last| last.revision == number && last.kind != DataStepKind::Checkpoint);
    if !is_retry {
        draft.revision = TargetRevision::New;
    }
    draft.rollout.displaced.extend(one_offs);
    draft.outcome.decisions = started.consequences;
    start(tx, draft)
}

/// Takes back an atomic deploy that has failed. Revision 0 stands for no services at all.
pub fn roll_back_automatically(
    tx: &mut Transaction,
    name: &str,
    number: u64,
    cause: &Failure,
) -> Result<Outcome, Error> {
    let target = Target::automatic_rollback(tx, name, number, cause)?;
    let history = tx.stacks().by_name(name).into_iter().flat_map(|stack| &stack.history);
    let commit = history.filter(|status| status.number == number).find_map(|status| status.commit.clone());

    let mut outcome = begin(tx, name, target, &Premises::default())?;
    history::set_commit(tx, &mut outcome.stack, commit);
    Ok(outcome)
}

fn begin(tx: &mut Transaction, name: &str, target: Target, premises: &Premises) -> Result<Outcome, Error> {
    let mut draft = Draft::prepare(tx, name, target, premises)?;
    draft.outcome.warnings.extend(verdict::wait_warnings(tx, &draft));
    draft.outcome.warnings.extend(data_step::mixed_data(tx, name));

    let verdict = Verdict::of(tx, &draft);
    let lacks_checkpoint =
        draft.target.demands_checkpoint() && draft.outcome.stack.rollout.data_step.is_none();
    if lacks_checkpoint && !matches!(verdict, Verdict::RollOut) {
        let warning = "--checkpoint copies nothing, since this revision was already deployed without one";
        draft.outcome.warnings.push(warning.into());
    }

    match verdict {
        Verdict::RollOut => start(tx, draft),
        Verdict::UnderWay | Verdict::UpToDate => {
            let mut outcome = draft.outcome;
            if matches!(verdict, Verdict::UnderWay) {
                let revision = outcome.stack.revision();
                outcome
                    .warnings
                    .push(format!("revision {revision} is the same, and is already being deployed"));
            }
            if !premises.is_dry_run {
                outcome.warnings.extend(listing::failover_warnings(tx, tx.volumes().by_owner(name)));
            }
            Ok(outcome)
        }
    }
}

/// Stores the revision and its rollout, which the leader then carries out.
fn start(tx: &mut Transaction, draft: Draft) -> Result<Outcome, Error> {
    let Draft { target, mut revision, resources, snapshot, checkpoint: groups, mut rollout, mut outcome } =
        draft;
    let stack = &mut outcome.stack;

    // The rollback may replace the failed rollout before the leader has recorded its end.
    if rollout.is_rollback && stack.rollout.failures().next().is_some() {
        history::set_state(stack, RolloutState::Failed);
    }

    // The snapshot becomes the current revision, so the target needs another one after it.
    if let Some(snapshot) = snapshot {
        rollout.fallback = Some(snapshot.save(tx, stack));
        revision = TargetRevision::New;
    }

    checkpoint::abandon(tx, stack);
    if target.takes_checkpoint() {
        outcome.warnings.extend(checkpoint::omissions(tx, &target.spec, &groups));
    }
    rollout.data_step.clone_from(&target.revert);
    if !groups.is_empty() {
        let started = checkpoint::start(tx, stack, &target.spec, &groups)?;
        let creation =
            change("checkpoint", &format!("of revision {}", started.step.revision), Effect::Create);
        outcome.changes.insert(0, Change { reasons: started.descriptions, ..creation });
        rollout.data_step = Some(started.step);
    }
    if rollout.data_step.is_none() {
        reservations::make(tx, &rollout, &target.spec.services)?;
    }

    let description = target.description();
    if revision == TargetRevision::Current
        && let Some(current) = history::current(tx, stack).cloned()
    {
        // The logins for registries may have changed.
        tx.update(Revision { spec: target.spec, ..Revision::clone(&current) });
    } else {
        history::add(tx, stack, target.spec, resources.versions, description);
    }

    // A revision cannot fall back to itself.
    if rollout.fallback == Some(stack.revision()) {
        rollout.fallback = None;
    }

    stack.rollout = rollout;
    history::set_state(stack, RolloutState::Deploying);
    history::save(tx, stack.clone());
    Ok(outcome)
}

/// A rollback skips this check, since nobody can correct the labels that an earlier release has stored.
fn check_labels(tables: &Tables, spec: &StackSpec) -> Result<(), Error> {
    for mut network in spec.networks.iter().cloned() {
        network.annotations.labels.remove(NetworkSpec::EXPLICIT_LABEL);
        let name = &network.annotations.name;
        let current = tables.networks().by_name(name).map(|it| &it.spec);
        validate::network_labels(&network, current).map_err(|error| error.about("network", name))?;
    }

    for service in &spec.services {
        let name = service.name();
        let current = tables.services().by_name(name).map(|it| &*it.spec);
        validate::setting_labels(&service.spec, current).map_err(|error| error.about("service", name))?;
    }
    Ok(())
}
