//! Works out the rollout that brings a stack to its target.
//!
//! Networks, secrets, configs and volumes are written at once, and the services that are in the way are
//! removed. All other services change only in a `trial`, since the leader updates them in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{
    DataId, Effect, POLICY_OPTION, Revision, Rollout, RolloutState, ServiceId, Stack, StackSpec,
};
use proto::stack::Change;
use proto::volume::Planned;
use raft_store::Transaction;

use super::target::{Data, Options, Request, Target};
use crate::error::{Error, enumerate};
use crate::features::copies::state::group::{self, Group};
use crate::features::stacks::fallback::{self, Snapshot};
use crate::features::stacks::kind::{Kind, TargetRevision};
use crate::features::stacks::members::Members;
use crate::features::stacks::obsolete::{self, Names};
use crate::features::stacks::trial::{Trial, change};
use crate::features::stacks::volumes::{self, Premises};
use crate::features::stacks::{
    compare, data_step, default_policies, history, kept_protections, legacy, one_node, preflight,
    replaced_data, resources, scratch, storage,
};
use crate::rules::capabilities;
use crate::rules::edit::data_guard::Command;
use crate::rules::routes::certificate_secrets;

/// A rollout that is not stored yet.
pub(super) struct Draft {
    /// Its spec is completed with the digests of known images and the groups of volumes.
    pub target: Target,
    pub revision: TargetRevision,
    pub resources: Resources,
    /// The changes made by hand, to which an atomic deploy returns if it fails.
    pub snapshot: Option<Snapshot>,
    /// The volumes to copy first.
    pub checkpoint: Vec<Group>,
    pub rollout: Rollout,
    /// Its stack still has the last rollout.
    pub outcome: Outcome,
}

/// The result of writing the networks, secrets and configs.
pub(super) struct Resources {
    /// The versions of the secrets and configs, sorted.
    pub versions: Vec<DataId>,
    pub changes: Vec<Change>,
}

/// The answer for the client.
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

impl Draft {
    pub fn prepare(
        tx: &mut Transaction,
        name: &str,
        mut target: Target,
        premises: &Premises,
    ) -> Result<Self, Error> {
        let kind = target.request.kind();

        // Read the stack before the request changes any of its objects.
        let is_first = tx.stacks().by_name(name).is_none();
        let members = Members::of(tx, name);
        let policies = default_policies::plan(tx, name, &target.spec.networks);
        let mut stack = open(tx, name, &members)?;
        stack.is_imported |= premises.is_import && capabilities::obstacle(tx, Capability::SafeData).is_none();
        let snapshot = take_snapshot(tx, &stack, &target);
        let members = obsolete::candidates(tx, name, members, premises);
        let current = history::current(tx, &stack).cloned();

        // Write what the services refer to. Only a completed spec can be compared with the current one.
        if let Some(current) = &current {
            inherit_images(&mut target.spec, &current.spec);
        }
        let mut resources = ensure_resources(tx, &target.data, &policies)?;
        let regained = replaced_data::review(tx, &stack, kind, &mut resources.changes);
        stack.replaced_policies = policies.replaced;
        let mut placement = volumes::Context::new(name, premises, kind);
        volumes::place(tx, &mut placement, &mut target.spec)?;
        one_node::choose(tx, &mut placement, &mut target.spec, current.as_ref().map(|it| &it.spec))?;
        legacy::drop_needless_relabelling(tx, &mut target.spec);
        let revision = choose_revision(current.as_deref(), &target, &resources.versions);

        let storage = storage::apply(tx, name, current.as_ref().map(|it| &it.spec), &target.spec, kind)?;
        resources.changes.extend(storage.changes);
        let checkpoint = if target.takes_checkpoint() { group::of_stack(tx, name)? } else { Vec::new() };

        // Obsolete objects are removed at the end, unless they hold something that the target needs.
        let wanted = target.names();
        let leftovers = leftover_warning(&members, &wanted, &target.request);
        let obsolete =
            obsolete::choose(tx, members, &wanted, &|kind, name| target.request.prunes(kind, name));
        let mut rollout = new_rollout(tx, &stack, &target.request, &obsolete);
        rollout.displaced.extend(displaced(tx, &mut placement, &target.spec, &obsolete)?);
        guard(tx, &mut placement, &target, &rollout, &resources.changes)?;
        let volumes = volumes::report(tx, &placement, &target.spec);
        let copy = scratch::copy(tx, &rollout, &target.spec.services);

        // A data step may fail, so the displaced services stay until it has ended.
        if checkpoint.is_empty() && target.revert.is_none() {
            rollout.displaced.iter().for_each(|service| tx.remove(service));
        }
        let mut trial = Trial::new(copy, &stack, kind, revision);
        let findings = trial.run(&target.spec, &rollout.obsolete.services)?;
        if kind == Kind::Deploy {
            preflight::check(trial.tables(), &mut placement, &target.spec, &findings.steps)?;
        }
        kept_protections::check_removals(trial.tables(), &stack, kind)?;
        rollout.steps = findings.steps;

        // Nobody reads the outcome of an automatic rollback, so its rollout keeps these warnings.
        let protections = [policies.warnings, storage.warnings, findings.protections, regained].concat();
        if kind == Kind::AutomaticRollback {
            rollout.warnings.extend_from_slice(&protections);
        }

        let mut outcome = Outcome {
            changes: [resources.changes.clone(), findings.changes].concat(),
            warnings: [placement.warnings, findings.warnings, protections].concat(),
            refusals: placement.refusals,
            stack,
            is_first,
            volumes,
            decisions: placement.decisions.lines(),
        };
        outcome.changes.extend(obsolete::changes(&obsolete));
        outcome.warnings.extend(resources::opened_networks(tx, &target.spec.networks));
        outcome.warnings.extend(leftovers);
        check_certificates(tx, &target, &mut outcome.warnings)?;

        Ok(Self { target, revision, resources, snapshot, checkpoint, rollout, outcome })
    }
}

/// The services that must go before the others change.
fn displaced(
    tx: &Transaction,
    context: &mut volumes::Context<'_>,
    spec: &StackSpec,
    obsolete: &Members,
) -> Result<BTreeSet<ServiceId>, Error> {
    let mut displaced = BTreeSet::from_iter(obsolete::displaced(tx, context.stack, spec, obsolete));
    displaced.extend(volumes::predecessors(tx, context, spec, obsolete)?);
    Ok(displaced)
}

/// Refuses to part a service from its data, and warns of older secrets. An automatic rollback only undoes a failed deploy.
fn guard(
    tx: &Transaction,
    context: &mut volumes::Context<'_>,
    target: &Target,
    rollout: &Rollout,
    changes: &[Change],
) -> Result<(), Error> {
    if context.is_unattended() {
        return Ok(());
    }

    let rollback = target.rollback_arguments(context.stack, context.premises.keeps_secrets);
    if let Some(arguments) = &rollback {
        context.warnings.extend(replaced_data::older_secrets(tx, changes, arguments));
    }
    let command = rollback.as_deref().map_or(Command::Deploy, Command::Rollback);
    volumes::check_data_stays(tx, context, &target.spec, &rollout.obsolete.services, command)
}

/// A rollback is not refused for a certificate that has expired meanwhile: its routes keep the valid one.
fn check_certificates(tx: &Transaction, target: &Target, warnings: &mut Vec<String>) -> Result<(), Error> {
    let routes = Vec::from_iter(target.spec.services.iter().flat_map(|service| &service.spec.routes));
    if matches!(target.request, Request::Deploy(_)) {
        certificate_secrets::check_deploy(tx, &routes)?;
    }

    for warning in certificate_secrets::rollout_warnings(tx, &routes) {
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    Ok(())
}

fn open(tx: &mut Transaction, name: &str, members: &Members) -> Result<Stack, Error> {
    capabilities::check(tx, Capability::Stacks)?;
    data_step::check_not_reverting(tx, name)?;
    match tx.stacks().by_name(name) {
        Some(stack) if stack.rollout.state == RolloutState::Removing => Err(Error::Precondition(format!(
            "stack {name} is being removed: try again when its tasks have stopped"
        ))),
        Some(stack) => Ok(Stack::clone(stack)),
        None => Ok(history::take_over(tx, name, members)),
    }
}

fn take_snapshot(tx: &Transaction, stack: &Stack, target: &Target) -> Option<Snapshot> {
    match target.request {
        Request::Deploy(Options { atomic: true, .. }) => Snapshot::take(tx, stack, &target.spec),
        _ => None,
    }
}

fn inherit_images(spec: &mut StackSpec, known: &StackSpec) {
    let known = BTreeMap::from_iter(known.services.iter().map(|it| (it.name(), &it.spec.task)));
    for service in &mut spec.services {
        if let Some(known) = known.get(service.name()) {
            compare::inherit_image(Arc::make_mut(&mut service.spec.task), known);
        }
    }
}

fn ensure_resources(
    tx: &mut Transaction,
    data: &[Data],
    policies: &default_policies::Plan,
) -> Result<Resources, Error> {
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
    for Data { spec, earlier_version } in data {
        let kind = spec.kind.name();
        let name = &spec.annotations.name;
        let ensured = resources::ensure_data(tx, spec, earlier_version.as_ref());
        let (version, effect) = ensured.map_err(|error| error.about(kind, name))?;
        versions.insert(version);
        changes.push(change(kind, name, effect));
    }

    changes.retain(|change| Effect::from(change.effect()) != Effect::Keep);
    Ok(Resources { versions: versions.into_iter().collect(), changes })
}

fn choose_revision(current: Option<&Revision>, target: &Target, versions: &[DataId]) -> TargetRevision {
    let Some(current) = current else { return TargetRevision::New };

    // It must replace the failed rollout, even if their specs are equal.
    if target.request.kind() == Kind::AutomaticRollback {
        return TargetRevision::New;
    }

    if current.data == versions && compare::is_same_stack(&current.spec, &target.spec) {
        TargetRevision::Current
    } else {
        TargetRevision::New
    }
}

/// Names the services that have left the project, but keep running.
fn leftover_warning(members: &Members, wanted: &Names, request: &Request) -> Option<String> {
    let Request::Deploy(Options { prune: false, .. }) = request else { return None };

    let names = members.services.iter().map(|service| service.name());
    let left = Vec::from_iter(names.filter(|name| !wanted.has("service", name)).map(String::from));
    if left.is_empty() {
        return None;
    }
    Some(format!("the project no longer has {}: --prune removes it", enumerate(&left)))
}

/// Returns the request's rollout, still without steps.
fn new_rollout(tx: &Transaction, stack: &Stack, request: &Request, obsolete: &Members) -> Rollout {
    let mut rollout = history::next_rollout(tx, stack, RolloutState::Deploying);
    rollout.is_rollback = request.kind().is_rollback();
    rollout.obsolete = obsolete::ids(obsolete);

    match request {
        Request::Deploy(options) => {
            rollout.fallback = options.atomic.then(|| fallback::last_good(stack));
            rollout.timeout = options.timeout;
        }
        Request::AutomaticRollback { cause, warnings, .. } => {
            rollout.cause = Some(cause.clone());
            rollout.warnings.clone_from(warnings);
        }
        Request::Rollback(_) => {}
    }
    rollout
}
