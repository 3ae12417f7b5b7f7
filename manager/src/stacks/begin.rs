//! Begins a rollout: a deploy, a rollback or a removal. After an error, the caller must discard the transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{
    DataId, DataSpec, Effect, Failure, POLICY_OPTION, Revision, Rollout, RolloutState, Stack, StackSpec,
    TaskState,
};
use proto::stack::Change;
use proto::volume::Planned;
use raft_store::{Tables, Transaction};

use super::fallback::{self, Snapshot};
use super::members::Members;
use super::obsolete::{self, Names};
use super::trial::{Trial, change};
use super::volumes::{self, Premises};
use super::{compare, default_policies, history, on_behalf, resources};
use crate::error::{Error, enumerate};
use crate::objects::{capabilities, validate};
use crate::volumes::listing;

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Removes the stack's objects that the spec lacks.
    pub prune: bool,
    /// The first failure rolls the whole stack back.
    pub atomic: bool,
}

#[derive(Debug)]
pub struct Outcome {
    pub changes: Vec<Change>,
    pub warnings: Vec<String>,
    /// The reasons for which a dry run would have been refused.
    pub refusals: Vec<String>,
    pub stack: Stack,
    pub is_first: bool,
    pub volumes: Vec<Planned>,
    /// One line for each decision, with the way to override it.
    pub decisions: Vec<String>,
}

/// The state to which a rollout brings a stack.
struct Target<'a> {
    spec: StackSpec,
    /// Each with the version that a rollback brings back.
    data: Vec<(DataSpec, Option<DataId>)>,
    /// Decides by kind and name whether an object that the target lacks is removed.
    is_pruned: &'a dyn Fn(&'static str, &str) -> bool,
    description: String,
    is_rollback: bool,
    is_atomic: bool,
    cause: Option<Failure>,
    /// For the client that waits for the rollout.
    warnings: Vec<String>,
    premises: &'a Premises,
}

/// `spec` and `data` have passed [`validate`](crate::objects::validate).
pub fn deploy(
    tx: &mut Transaction,
    name: &str,
    spec: &StackSpec,
    data: &[DataSpec],
    Options { prune, atomic }: Options,
    premises: &Premises,
) -> Result<Outcome, Error> {
    check_labels(tx, spec)?;

    let target = Target {
        spec: spec.clone(),
        data: data.iter().map(|spec| (spec.clone(), None)).collect(),
        is_pruned: &|_, _| prune,
        description: "deploy".into(),
        is_rollback: false,
        is_atomic: atomic,
        cause: None,
        warnings: Vec::new(),
        premises,
    };
    begin(tx, name, target)
}

/// A rollback skips this check, since nobody can correct the labels that an earlier release has stored.
fn check_labels(tables: &Tables, spec: &StackSpec) -> Result<(), Error> {
    for mut network in spec.networks.iter().cloned() {
        network.annotations.labels.remove(resources::CLOSED_LABEL);
        let name = &network.annotations.name;
        let current = tables.network_by_name(name).map(|it| &it.spec);
        validate::network_labels(&network, current).map_err(|error| error.about("network", name))?;
    }

    for service in &spec.services {
        let name = service.name();
        let current = tables.service_by_name(name).map(|it| &*it.spec);
        validate::setting_labels(&service.spec, current).map_err(|error| error.about("service", name))?;
    }
    Ok(())
}

/// Makes a new revision that equals an earlier one, and removes what was added since. With a `cause`, the number may be 0
/// for no services at all.
pub fn roll_back(
    tx: &mut Transaction,
    name: &str,
    number: u64,
    cause: Option<Failure>,
    premises: &Premises,
) -> Result<Outcome, Error> {
    let stack = tx.stack(name).ok_or_else(|| Error::not_found("stack", name))?;
    let revision = |number| tx.revision(&stack.revision_id(number));
    let versions =
        |revision: &Revision| Vec::from_iter(revision.data.iter().filter_map(|id| tx.data_object(id)));
    let (mut spec, data): (StackSpec, _) = match revision(number) {
        Some(revision) => (revision.spec.clone(), versions(revision)),
        None if number == 0 && cause.is_some() => Default::default(),
        None => {
            let kept = Vec::from_iter(stack.history.iter().rev().map(|status| status.number.to_string()));
            return Err(Error::invalid("revision", number, format!("stack {name} has {}", enumerate(&kept))));
        }
    };
    volumes::keep_in_rollback(tx, name, &mut spec);
    let warnings =
        if cause.is_some() { on_behalf::confine_fallback(tx, stack, &mut spec) } else { Vec::new() };

    let mut added = Names::default();
    for later in stack.history.iter().filter(|it| it.number > number).filter_map(|it| revision(it.number)) {
        added.add(&later.spec, versions(later).into_iter().map(|version| &version.spec));
    }
    let target = Target {
        spec,
        data: data.into_iter().map(|version| (version.spec.clone(), Some(version.id.clone()))).collect(),
        is_pruned: &|kind, name| added.has(kind, name),
        description: if number == 0 { "rollback to nothing".into() } else { format!("rollback to {number}") },
        is_rollback: true,
        is_atomic: false,
        cause,
        warnings,
        premises,
    };
    begin(tx, name, target)
}

/// Removes the services at once. The rollout removes the rest when their tasks have ended.
pub fn remove(tx: &mut Transaction, name: &str) -> Result<(), Error> {
    let members = Members::with_one_offs(tx, name);
    let mut stack = match tx.stack(name) {
        Some(stack) => Stack::clone(stack),
        None if members.is_empty() => return Err(Error::not_found("stack", name)),
        None => history::new_stack(name, tx.now()),
    };
    capabilities::check(tx, Capability::Stacks)?;
    members.services.iter().for_each(|service| tx.remove(&service.id));
    // A service that the last rollout had not reached may have declared the volume again.
    if let Some(revision) = tx.revision(&stack.revision_id(stack.revision())).cloned() {
        volumes::disown_external(tx, name, &revision.spec);
    }
    stack.rollout =
        Rollout { obsolete: obsolete::ids(&members), ..next_rollout(tx, &stack, RolloutState::Removing) };
    history::save(tx, stack);
    Ok(())
}

fn begin(tx: &mut Transaction, name: &str, mut target: Target<'_>) -> Result<Outcome, Error> {
    let is_first = tx.stack(name).is_none();
    let members = Members::of(tx, name);
    let policies = default_policies::plan(tx, name, &target.spec.networks);
    let mut stack = open(tx, name, &members)?;
    let snapshot = target.is_atomic.then(|| Snapshot::take(tx, &stack, &target.spec)).flatten();
    let members = obsolete::without_inactive(tx, members, target.premises);
    let current = tx.revision(&stack.revision_id(stack.revision())).cloned();
    current.iter().for_each(|current| inherit_images(&mut target.spec, &current.spec));
    let (data, mut changes) = ensure_resources(tx, &target, &policies)?;
    stack.replaced_policies = policies.replaced;

    let mut about_data = volumes::Context::new(name, target.premises, target.is_rollback);
    about_data.is_unattended = target.cause.is_some();
    volumes::place(tx, &mut about_data, &mut target.spec)?;
    let is_new = current.as_ref().is_none_or(|current| needs_new_revision(current, &target, &data));

    let mut wanted = Names::default();
    wanted.add(&target.spec, target.data.iter().map(|(spec, _)| spec));
    let leftovers = leftover_warning(&members, &wanted, &target);
    let obsolete = obsolete::choose(tx, members, &wanted, target.is_pruned);
    let mut rollout = Rollout {
        is_rollback: target.is_rollback,
        fallback: target.is_atomic.then(|| fallback::last_good(&stack)),
        cause: target.cause.take(),
        obsolete: obsolete::ids(&obsolete),
        ..next_rollout(tx, &stack, RolloutState::Deploying)
    };
    let mut displaced = BTreeSet::from_iter(obsolete::displaced(tx, name, &target.spec, &obsolete));
    displaced.extend(volumes::predecessors(tx, &mut about_data, &target.spec, &obsolete)?);
    let planned = volumes::report(tx, &about_data, &target.spec);
    displaced.iter().for_each(|service| tx.remove(service));
    rollout.displaced.extend(displaced);

    let mut trial = Trial::new(tx.trial(), &stack, is_new, target.is_rollback).run(&target.spec)?;
    let is_under_way = stack.rollout.state == RolloutState::Deploying
        && changes.is_empty()
        && stack.rollout.obsolete.services.len() >= rollout.obsolete.services.len();
    changes.append(&mut trial.changes);
    changes.extend(obsolete::changes(&obsolete));

    let lost_protections = [policies.warnings, trial.lost_protections].concat();
    // Nobody reads the outcome of an automatic rollback.
    if rollout.cause.is_some() {
        rollout.warnings = [target.warnings, lost_protections.clone()].concat();
    }
    let mut warnings = [about_data.warnings, trial.warnings, lost_protections].concat();
    warnings.extend(resources::opened_networks(tx, &target.spec.networks));
    warnings.extend(leftovers);

    let is_done = changes.is_empty() && is_settled(tx, &stack, &target.spec);
    if is_new || is_first || !(is_done || is_under_way) {
        if target.is_rollback && stack.rollout.failures().next().is_some() {
            history::set_state(&mut stack, RolloutState::Failed);
        }
        let same = current.filter(|_| !is_new && snapshot.is_none());
        rollout.fallback = snapshot.map(|snapshot| snapshot.save(tx, &mut stack)).or(rollout.fallback);
        match same {
            // The logins for registries may have changed.
            Some(same) => tx.update(Revision { spec: target.spec, ..Revision::clone(&same) }),
            None => history::add(tx, &mut stack, target.spec, data, target.description),
        }
        start(tx, &mut stack, Rollout { steps: trial.steps, ..rollout });
    } else if !target.premises.is_dry_run {
        warnings.extend(listing::failover_warnings(tx, tx.volumes_by_owner(name)));
    }

    let volumes::Context { refusals, decisions, .. } = about_data;
    Ok(Outcome { changes, warnings, refusals, stack, is_first, volumes: planned, decisions })
}

/// An automatic rollback must replace the failed rollout, even if their specs are equal.
fn needs_new_revision(current: &Revision, target: &Target<'_>, data: &[DataId]) -> bool {
    target.cause.is_some() || current.data != data || !compare::is_same_stack(&current.spec, &target.spec)
}

/// Stores the rollout of the current revision, which the leader then carries out.
fn start(tx: &mut Transaction, stack: &mut Stack, mut rollout: Rollout) {
    rollout.fallback.take_if(|fallback| *fallback == stack.revision());
    stack.rollout = rollout;
    history::set_state(stack, RolloutState::Deploying);
    history::save(tx, stack.clone());
}

/// Names the services that have left the project, but keep running.
fn leftover_warning(members: &Members, wanted: &Names, target: &Target<'_>) -> Option<String> {
    let is_left = |name: &&str| !wanted.has("service", name) && !(target.is_pruned)("service", name);
    let names = members.services.iter().map(|service| service.name());
    let left = Vec::from_iter(names.filter(is_left).map(String::from));

    if left.is_empty() || target.is_rollback {
        return None;
    }
    Some(format!("the project no longer has {}: --prune removes it", enumerate(&left)))
}

fn is_settled(view: &Tables, stack: &Stack, spec: &StackSpec) -> bool {
    stack.rollout.state == RolloutState::Deployed && !has_stuck_task(view, spec)
}

/// Returns whether a task finds no node, such as because that of its volume has gone. The stack is then not what the project
/// says, so it gets a rollout, which ends with the reason.
fn has_stuck_task(view: &Tables, spec: &StackSpec) -> bool {
    let services = spec.services.iter().filter_map(|wanted| view.service_by_name(wanted.name()));
    let mut tasks =
        services.filter(|it| !it.spec.mode.is_global()).flat_map(|it| view.tasks_by_service(&it.id));
    tasks.any(|it| {
        it.desired <= TaskState::Running && it.status.state == TaskState::Pending && !it.status.err.is_empty()
    })
}

fn open(tx: &mut Transaction, name: &str, members: &Members) -> Result<Stack, Error> {
    capabilities::check(tx, Capability::Stacks)?;
    match tx.stack(name) {
        Some(stack) if stack.rollout.state == RolloutState::Removing => Err(Error::Precondition(format!(
            "stack {name} is being removed: try again when its tasks have stopped"
        ))),
        Some(stack) => Ok(Stack::clone(stack)),
        None => Ok(history::take_over(tx, name, members)),
    }
}

/// The new rollout still waits for the services that the last one has removed.
fn next_rollout(tx: &Transaction, stack: &Stack, state: RolloutState) -> Rollout {
    let last = &stack.rollout;
    let is_stopping = |id: &&_| Tables::service(tx, id).is_none() && tx.tasks_by_service(id).next().is_some();
    let displaced =
        last.displaced.iter().chain(&last.obsolete.services).filter(is_stopping).cloned().collect();
    // An automatic rollback keeps the rights of the deploy. The review of a request sets those of its client.
    Rollout { displaced, grant: last.grant.clone(), ..Rollout::new(last.number + 1, state, tx.now()) }
}

fn inherit_images(spec: &mut StackSpec, known: &StackSpec) {
    let known =
        std::collections::BTreeMap::from_iter(known.services.iter().map(|it| (it.name(), &it.spec.task)));
    for service in &mut spec.services {
        if let Some(known) = known.get(service.name()) {
            compare::inherit_image(Arc::make_mut(&mut service.spec.task), known);
        }
    }
}

/// Returns the versions of the secrets and configs, and the changes.
fn ensure_resources(
    tx: &mut Transaction,
    target: &Target<'_>,
    policies: &default_policies::Plan,
) -> Result<(Vec<DataId>, Vec<Change>), Error> {
    let mut changes = Vec::new();
    for spec in &policies.networks {
        let name = &spec.annotations.name;
        let effect = resources::ensure_network(tx, spec).map_err(|error| error.about("network", name))?;
        let mut change = change("network", name, effect);
        if policies.overwritten.contains(name) {
            change.overwritten.push(POLICY_OPTION.into());
        }
        changes.push(change);
    }

    let mut versions = BTreeSet::new();
    for (spec, earlier) in &target.data {
        let (kind, name) = (spec.kind.name(), &spec.annotations.name);
        let ensured = resources::ensure_data(tx, spec, earlier.as_ref());
        let (version, effect) = ensured.map_err(|error| error.about(kind, name))?;
        versions.insert(version);
        changes.push(change(kind, name, effect));
    }

    changes.retain(|change| Effect::from(change.effect()) != Effect::Keep);
    Ok((versions.into_iter().collect(), changes))
}
