//! Changes the services of a deployed stack, in a revision that comes from no project.
//!
//! Invariant: such an edit undoes no change by hand, starts no stopped service, and repeats no finished job.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{
    Effect, RolloutState, Service, ServiceId, Stack, StackService, StackSpec, Step, StepState,
};
use proto::stack::{Change, RolloutResponse};
use raft_store::{Tables, Transaction};

use super::fallback::{self, Snapshot};
use super::kind::{Kind, TargetRevision};
use super::members::{self, Members};
use super::trial::{Trial, change};
use super::{compare, history, moved_ports, obsolete, scratch, service, switches};
use crate::error::Error;

pub(super) struct Edit {
    /// For the stack's history.
    pub description: String,
    /// The first failure rolls the whole stack back.
    pub is_atomic: bool,
    /// The command that does the same for a stack without revisions.
    pub other_way: &'static str,
}

/// `change` returns the names of the services that it has changed.
pub(super) fn begin(
    tx: &mut Transaction,
    name: &str,
    edit: Edit,
    change: impl FnOnce(&mut StackSpec) -> Result<BTreeSet<String>, Error>,
) -> Result<RolloutResponse, Error> {
    let mut stack = open(tx, name, edit.other_way)?;
    let current = history::find(tx, &stack, stack.revision())?.clone();
    let before = Snapshot::of_current(tx, &stack, &current);

    let Snapshot { mut spec, mut data, .. } = before.clone();
    let edited = change(&mut spec)?;
    if edited.is_empty() {
        return Ok(RolloutResponse { stack: Some((&stack).into()), ..RolloutResponse::default() });
    }
    check_is_settled(&stack)?;
    check_traffic_has_moved(tx, &stack, &current.spec)?;

    let leftovers = obsolete::left_by_failure(tx, &stack);
    let pruned = obsolete::ids(&leftovers);
    let Plan { steps, mut changes, warnings } = Plan::prepare(tx, &stack, &spec, &edited, &pruned.services)?;
    changes.extend(obsolete::changes(&leftovers));

    // A rollback of the edit then returns to exactly what runs now.
    if before.differs_from(&current) && stack.rollout.state == RolloutState::Deployed {
        before.save(tx, &mut stack);
        mark_as_edit(&mut stack);
    }
    let fallback = edit.is_atomic.then(|| fallback::last_good(&stack));
    data.sort();
    history::add(tx, &mut stack, spec, data, edit.description);
    mark_as_edit(&mut stack);

    stack.rollout = history::next_rollout(tx, &stack, RolloutState::Deploying);
    stack.rollout.steps = steps;
    stack.rollout.obsolete = pruned;
    stack.rollout.fallback = fallback;
    history::save(tx, stack.clone());
    Ok(RolloutResponse { changes, warnings, stack: Some((&stack).into()), ..RolloutResponse::default() })
}

fn open(tables: &Tables, name: &str, other_way: &str) -> Result<Stack, Error> {
    match tables.stacks().by_name(name) {
        Some(stack) => Ok(Stack::clone(stack)),
        None if Members::of(tables, name).is_empty() => Err(Error::not_found("stack", name)),
        None => Err(Error::Precondition(format!(
            "stack {name} has no revisions, since Docker's client has deployed it: use \"{other_way}\", or \
             take it over with \"swarmctl stack deploy\""
        ))),
    }
}

/// An edit would drop the rest of another rollout, such as its fallback or its checkpoint.
fn check_is_settled(stack: &Stack) -> Result<(), Error> {
    let obstacle = if stack.rollout.is_in_progress() {
        "has a rollout under way: try again when it has ended"
    } else if stack.rollout.data_step.is_some() {
        "has failed to copy its data: deploy it again, or roll it back"
    } else {
        return Ok(());
    };
    Err(Error::Precondition(format!("stack {} {obstacle}", stack.id)))
}

/// An edit keeps changed services as they run. A taker still lacks its route or port, which could end up with no service.
fn check_traffic_has_moved(tables: &Tables, stack: &Stack, current: &StackSpec) -> Result<(), Error> {
    let switches = switches::unfinished(tables, stack, &current.services);
    let moves = moved_ports::unfinished(tables, stack, &current.services);
    let route = switches.first().map(|switch| format!("route {}", switch.location));
    let port = moves.first().map(|moved| format!("port {}", moved.port));

    match route.or(port) {
        Some(waiting) => Err(Error::Precondition(format!(
            "stack {} has failed, and has yet to switch the {waiting}: deploy it again, or roll it back",
            stack.id
        ))),
        None => Ok(()),
    }
}

fn mark_as_edit(stack: &mut Stack) {
    if let Some(status) = stack.history.last_mut() {
        status.is_edit = true;
    }
}

#[derive(Default)]
struct Plan {
    steps: BTreeMap<String, Step>,
    changes: Vec<Change>,
    warnings: Vec<String>,
}

impl Plan {
    /// Gives idle services their variables at once, and tries out the steps of the others.
    fn prepare(
        tx: &mut Transaction,
        stack: &Stack,
        spec: &StackSpec,
        edited: &BTreeSet<String>,
        pruned: &[ServiceId],
    ) -> Result<Self, Error> {
        let mut plan = Self::default();
        let mut rolled_out = StackSpec::default();

        for wanted in &spec.services {
            let name = wanted.name();
            let last = stack.rollout.steps.get(name);
            let step = finished_step(tx, last);
            let actual = members::service(tx, stack.id.as_str(), name).ok().cloned();

            let is_unfinished = last.is_some_and(|step| step.state != StepState::Done);
            let follows = |other: &StackService| wanted.restarts_with.iter().any(|name| name == other.name());
            let is_affected = edited.contains(name) || rolled_out.services.iter().any(follows);

            let is_idle = |it: &&Service| it.is_stopped() || (it.spec.mode.is_job() && !is_unfinished);
            if let Some(idle) = actual.as_deref().filter(is_idle) {
                if edited.contains(name) || is_unfinished {
                    plan.changes.push(update_idle(tx, idle, wanted, &step)?);
                }
            } else if is_unfinished || (is_affected && actual.is_some()) {
                rolled_out.services.push(wanted.clone());
            }
            plan.steps.insert(name.into(), step);
        }

        let rollout = history::next_rollout(tx, stack, RolloutState::Deploying);
        let copy = scratch::copy(tx, &rollout, &spec.services);
        let trial =
            Trial::new(copy, stack, Kind::Deploy, TargetRevision::Current).run(&rolled_out, pruned)?;
        plan.steps.extend(trial.steps);
        plan.changes.extend(trial.changes.into_iter().map(|it| Change { overwritten: Vec::new(), ..it }));
        plan.warnings = [trial.warnings, trial.protections].concat();
        Ok(plan)
    }
}

/// The step of a service that the rollout leaves alone.
fn finished_step(tx: &Transaction, last: Option<&Step>) -> Step {
    Step {
        state: StepState::Done,
        effect: Effect::Keep,
        is_forced: false,
        since: tx.now(),
        replicas: last.and_then(|step| step.replicas),
        ended_protections: BTreeSet::new(),
        failure: None,
    }
}

/// Changes a stopped service or a job without starting it.
fn update_idle(
    tx: &mut Transaction,
    before: &Service,
    wanted: &StackService,
    step: &Step,
) -> Result<Change, Error> {
    let name = wanted.name();
    service::apply(tx, wanted, step, Kind::Deploy).map_err(|error| error.about("service", name))?;

    let after = tx.services().by_name(name).ok_or_else(|| Error::not_found("service", name))?;
    let after = Service {
        stopped_at: before.stopped_at,
        job_status: before.job_status.clone(),
        ..Service::clone(after)
    };
    let reasons = compare::differences(&before.spec, &after.spec);
    tx.update(after);
    Ok(Change { reasons, ..change("service", name, Effect::Update) })
}
