//! Applies the services of a revision to a copy of the store. That finds their errors before anything
//! changes, and tells what the rollout will do.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{
    Condition, Effect, JobState, NodeId, Service, ServiceId, Stack, StackService, StackSpec, Step, StepState,
    Task, TaskState,
};
use proto::stack::{self, Change};
use raft_store::Transaction;

use super::hand_changes::{self, Baseline};
use super::kind::{Kind, TargetRevision};
use super::{compare, kept_protections, scratch, volume_labels};
use crate::error::Error;
use crate::features::stacks::replica_count;
use crate::rules::edit::service::protections::RouteTransition;
use crate::rules::edit::service::warnings::{self, Neighbours};
use crate::rules::placement::one_node;
use crate::rules::routes::options;

pub(super) struct Trial<'a> {
    tx: Transaction,
    stack: &'a Stack,
    kind: Kind,
    revision: TargetRevision,
    /// The jobs for whose completion another service waits.
    migrations: BTreeSet<&'a str>,
    /// The services whose tasks are replaced.
    restarted: BTreeSet<String>,
    /// The node of a stack that runs on one.
    home: Option<&'a NodeId>,
    neighbours: Neighbours,
    findings: Findings,
}

#[derive(Default)]
pub(super) struct Findings {
    pub steps: BTreeMap<String, Step>,
    pub changes: Vec<Change>,
    pub warnings: Vec<String>,
    /// The warnings about protections, which also matter if nobody has asked for the rollout.
    pub protections: Vec<String>,
}

pub(super) fn change(kind: &str, name: &str, effect: Effect) -> Change {
    let effect = stack::Effect::from(effect).into();
    Change { kind: kind.into(), name: name.into(), effect, ..Change::default() }
}

impl<'a> Trial<'a> {
    pub fn new(tx: Transaction, stack: &'a Stack, kind: Kind, revision: TargetRevision) -> Self {
        Self {
            tx,
            stack,
            kind,
            revision,
            migrations: BTreeSet::new(),
            restarted: BTreeSet::new(),
            home: None,
            neighbours: Neighbours::default(),
            findings: Findings::default(),
        }
    }

    /// The rollout removes the `obsolete` services at its end.
    pub fn run(&mut self, spec: &'a StackSpec, obsolete: &[ServiceId]) -> Result<Findings, Error> {
        let dependencies = spec.services.iter().flat_map(|service| &service.spec.dependencies);
        let awaited = dependencies.filter(|dependency| dependency.condition == Condition::Completed);
        self.migrations = awaited.map(|dependency| dependency.service.as_str()).collect();
        self.home = spec.home.as_ref().filter(|_| self.kind == Kind::Deploy);

        for wanted in &spec.services {
            self.apply(wanted).map_err(|error| error.about("service", wanted.name()))?;
        }

        // A route may name a service that comes later in the stack.
        for wanted in &spec.services {
            self.findings.warnings.extend(options::warnings(&self.tx, &wanted.spec));
        }

        for service in obsolete {
            self.tx.remove(service);
        }
        let transition = RouteTransition::of_stack(&self.tx, self.stack.id.as_str());
        self.findings.protections.extend(transition.losses());
        self.findings.warnings.extend(transition.dropped_routes());
        Ok(std::mem::take(&mut self.findings))
    }

    /// The store as the rollout would leave it.
    pub const fn tables(&self) -> &Transaction {
        &self.tx
    }

    fn apply(&mut self, wanted: &StackService) -> Result<(), Error> {
        let name = wanted.name();
        let last = self.stack.rollout.steps.get(name);
        let reason_to_force = self.reason_to_force(wanted);
        let protections = kept_protections::decide(&self.tx, self.stack, self.kind, &wanted.spec);
        let mut step = Step {
            state: StepState::Waiting,
            effect: Effect::Create,
            is_forced: reason_to_force.is_some(),
            since: self.tx.now(),
            replicas: last.and_then(|last| last.replicas),
            ended_protections: protections.ended,
            failure: None,
        };

        let before = scratch::apply(&mut self.tx, wanted, &step, self.kind)?;
        let after =
            self.tx.services().by_name(name).cloned().ok_or_else(|| Error::not_found("service", name))?;
        let change = match before {
            Some(before) => {
                self.warn_once(volume_labels::warnings(&before.spec.task, &wanted.spec.task));
                self.describe_update(name, &before, &after, reason_to_force)
            }
            None => change("service", name, Effect::Create),
        };
        step.effect = change.effect().into();

        for note in protections.notes {
            if !self.findings.protections.contains(&note) {
                self.findings.protections.push(note);
            }
        }
        self.findings.warnings.extend(scaled_to_nothing(&after, wanted));
        if step.effect != Effect::Keep {
            if !change.restarted_tasks.is_empty() {
                self.restarted.insert(name.into());
            }
            self.findings.warnings.extend(warnings::among(&self.tx, &after.id, &mut self.neighbours));
            self.findings.changes.push(change);
        }
        self.findings.steps.insert(name.into(), step);
        Ok(())
    }

    /// Several services may share the volume or the route that a warning is about.
    fn warn_once(&mut self, warnings: Vec<String>) {
        for warning in warnings {
            if !self.findings.warnings.contains(&warning) {
                self.findings.warnings.push(warning);
            }
        }
    }

    /// Says why an existing service is updated, and notes the protections that it loses. A service without
    /// any reason is kept.
    fn describe_update(
        &mut self,
        name: &str,
        before: &Service,
        after: &Service,
        reason_to_force: Option<String>,
    ) -> Change {
        let mut reasons = Vec::new();
        let mut overwritten = Vec::new();
        if before.spec != after.spec {
            reasons = compare::differences(&before.spec, &after.spec);
            let baseline =
                if self.kind == Kind::Deploy { Baseline::Projects } else { Baseline::AllRevisions };
            overwritten = hand_changes::overwritten(self.tx.base(), self.stack, before, &reasons, baseline);
            let losses = hand_changes::warnings(&before.spec, &after.spec, &overwritten);
            self.findings.protections.extend(losses);
        }

        if reasons.is_empty() {
            if let Some(reason) = reason_to_force {
                reasons.push(reason);
            } else if before.spec.task != after.spec.task {
                reasons.push("login for the registry".into());
            }
        }

        let mut restarted_tasks = self.restarted_tasks(before, after);
        if before.is_stopped() {
            reasons.push("it is stopped".into());
            if !after.spec.mode.is_job() {
                restarted_tasks = vec![name.into()];
            }
        }

        let effect = if reasons.is_empty() { Effect::Keep } else { Effect::Update };
        Change { reasons, restarted_tasks, overwritten, ..change("service", name, effect) }
    }

    /// The reason to replace the service's tasks, or to run the job, even if its spec stays the same.
    fn reason_to_force(&self, wanted: &StackService) -> Option<String> {
        let name = wanted.name();
        let current = self.tx.services().by_name(name)?;

        if self.migrations.contains(name) && self.is_migration_due(current) {
            return Some("it runs once for each revision".into());
        }
        if let Some(dependency) = wanted.restarts_with.iter().find(|name| self.restarted.contains(*name)) {
            return Some(format!("it restarts with {dependency}"));
        }
        if let Some(home) = self.home.and_then(|home| self.tx.node(home))
            && one_node::strays(&self.tx, current, &home.id).next().is_some()
        {
            return Some(format!("it joins the stack on node {}", home.hostname()));
        }
        if self.kind == Kind::Deploy
            && let Some(last) = self.stack.rollout.steps.get(name)
            && self.needs_retry(current, last)
        {
            return Some("its last deploy has not succeeded".into());
        }
        None
    }

    fn is_migration_due(&self, migration: &Service) -> bool {
        let Some(job) = &migration.job_status else { return false };
        let has_failed = !job.has_completed && job.state == JobState::Failed;
        has_failed || (self.kind == Kind::Deploy && self.revision == TargetRevision::New)
    }

    /// `last` is the service's step in the last rollout.
    fn needs_retry(&self, service: &Service, last: &Step) -> bool {
        match last.state {
            StepState::Waiting | StepState::Skipped => last.is_forced,
            // A new spec has its own reason, and may be the one that the old tasks still have.
            StepState::Failed => {
                self.revision == TargetRevision::Current && !self.has_recovered(service, last)
            }
            StepState::Applied | StepState::Done => false,
        }
    }

    /// Returns whether the step has only waited for the service, which runs by now.
    fn has_recovered(&self, service: &Service, last: &Step) -> bool {
        let mut live = self
            .tx
            .tasks()
            .by_service(&service.id)
            .filter(|task| task.desired <= TaskState::Running)
            .peekable();
        last.effect == Effect::Keep
            && live.peek().is_some()
            && live.all(|task| task.status.state == TaskState::Running)
    }

    /// A job that runs again is named as a whole, because its tasks have ended.
    fn restarted_tasks(&self, before: &Service, after: &Service) -> Vec<String> {
        if let Some((old, new)) = before.job_status.as_ref().zip(after.job_status.as_ref()) {
            return if old.iteration == new.iteration { Vec::new() } else { vec![after.name().into()] };
        }

        let is_replaced = |task: &Task| task.desired <= TaskState::Running && !task.is_current_for(after);
        let outdated = self.tx.tasks().by_service(&after.id).filter(|task| is_replaced(task));
        outdated.filter_map(|task| Some(task.annotations.name.rsplit_once('.')?.0.to_owned())).collect()
    }
}

/// A number of replicas that was set by hand outlasts a deploy, so the deploy succeeds although the service
/// does not run.
fn scaled_to_nothing(service: &Service, wanted: &StackService) -> Option<String> {
    let count = replica_count::replicas(&wanted.spec).filter(|count| *count > 0)?;
    let name = service.name();
    (service.spec.mode.replicas() == Some(0)).then(|| {
        format!("service {name} stays scaled to 0: \"swarmctl service scale {name}={count}\" starts it")
    })
}
