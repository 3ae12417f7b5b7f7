//! Collects the problems of all kinds of objects, the most urgent first.

use std::cmp::Reverse;
use std::collections::HashMap;

use proto::model::{Annotations, BackupOrigin};
use proto::stats::{Condition, Problem, ProblemCode, Severity};

use super::services::{self, Judged};
use super::snapshot::Snapshot;
use super::{
    backups, diverged, failover, networks, nodes, protection, recovery, routes, sources, stacks, standbys,
    swarm, unused_data, volumes,
};
use crate::features::copies::backups::{coverage, lapses, records};
use crate::features::copies::protection::{Protections, is_expected};
use crate::features::copies::state::standbys::groups;
use crate::features::network::routes::status::RouteJudge;
use crate::rules::volumes::listing;

pub fn all(snapshot: &Snapshot) -> Vec<Problem> {
    let judged = snapshot.tables.services().iter().map(|service| services::judge(snapshot, service));
    with_services(snapshot, judged.collect())
}

/// Like [`all`], for a caller that has already judged the services that it is interested in.
pub fn with_services(snapshot: &Snapshot, judged: Vec<Judged<'_>>) -> Vec<Problem> {
    let tables = &snapshot.tables;
    let mut list = Vec::new();

    if let Some(cluster) = tables.cluster() {
        let object = Object::new("swarm", cluster.id.as_str(), &cluster.spec.annotations.name);
        list.extend(object.with(swarm::problems(snapshot, cluster)));
        list.extend(object.with(recovery::unfinished(cluster)));
    }
    for target in tables.notify_targets().iter() {
        let object = Object::new("notification", target.id.as_str(), &target.name);
        list.extend(object.with(swarm::failed_delivery(target)));
    }
    for node in tables.nodes().iter() {
        list.extend(Object::new("node", node.id.as_str(), node.name()).with(nodes::problems(snapshot, node)));
    }
    list.extend(of_services_and_stacks(snapshot, judged));

    let judge = RouteJudge::new(tables, snapshot.wall_time);
    // A service that was stopped on purpose is expected not to answer.
    for (service, route) in tables
        .routes()
        .iter()
        .filter(|(service, _)| !service.is_stopped() && service.spec.mode.replicas() != Some(0))
    {
        let host = route.host.as_str();
        let object = Object::new("route", host, host).in_stack(service.spec.annotations.stack());
        list.extend(object.with(routes::problems(snapshot, &judge, service, route)));
    }
    for network in tables.networks().iter().filter(|network| network.vni().is_some()) {
        let object = Object::annotated("network", network.id.as_str(), &network.spec.annotations);
        list.extend(object.with([networks::judge(snapshot, network)]));
    }
    for volume in tables.volumes().iter() {
        let name = volume.id.as_str();
        let object = Object::new("volume", name, name).in_stack(volume.owner.as_ref().map(|it| it.as_str()));
        list.extend(object.with(volumes::undecided(tables, volume)));
        list.extend(object.with(volumes::left_behind(tables, volume)));
        list.extend(object.with(volumes::found_copy(tables, volume)));
        list.extend(object.with(diverged::problems(tables, volume, snapshot.now)));
    }
    for (volume, condition) in unused_data::all(tables) {
        let name = volume.id.as_str();
        let object = Object::new("volume", name, name).in_stack(volume.owner.as_ref().map(|it| it.as_str()));
        list.extend(object.with([condition]));
    }
    list.extend(of_operations(snapshot));
    list.extend(of_standbys(snapshot));
    list.extend(of_backups(snapshot));
    list.extend(of_lapsed_backups(snapshot));
    if is_expected(tables) {
        list.extend(of_unprotected_data(snapshot));
    }

    list.sort_by(|a, b| rank(a).cmp(&rank(b)));
    // The routes of one host share its certificate and its entry nodes.
    list.dedup();
    list
}

/// These are problems only once the swarm protects any data.
pub fn of_unprotected_data(snapshot: &Snapshot) -> Vec<Problem> {
    let tables = &snapshot.tables;
    let protections = Protections::of(tables);
    let weakened = protections.weakened();

    let mut list = Vec::new();
    for it in &weakened {
        let name = it.volume.id.as_str();
        let object =
            Object::new("volume", name, name).in_stack(it.volume.owner.as_ref().map(|it| it.as_str()));
        list.extend(object.with([protection::weakened(tables, it)]));
    }
    for data in
        protections.unprotected().iter().filter(|data| weakened.iter().all(|it| it.volume.id != data.name))
    {
        let object = Object::new("volume", data.name.as_str(), data.name.as_str()).in_stack(data.stack);
        list.extend(object.with([protection::unprotected(tables, data)]));
    }
    list
}

fn of_standbys(snapshot: &Snapshot) -> Vec<Problem> {
    let mut list = Vec::new();
    for group in groups::all(&snapshot.tables) {
        let name = group.anchor.as_str();
        let owner = snapshot.tables.volumes().get(&group.anchor).and_then(|volume| volume.owner.as_ref());
        let object = Object::new("volume", name, name).in_stack(owner.map(|it| it.as_str()));
        list.extend(object.with(standbys::problems(&snapshot.tables, &group, snapshot.now)));
        list.extend(object.with(failover::judge(&snapshot.tables, &group, snapshot.now)));
    }
    list
}

fn of_operations(snapshot: &Snapshot) -> Vec<Problem> {
    let tables = &snapshot.tables;
    let mut list = Vec::new();
    for operation in tables.volume_operations().iter() {
        let Some(volume) = operation.volumes.iter().find_map(|name| tables.volumes().get(name)) else {
            continue;
        };
        let name = volume.id.as_str();
        let object =
            Object::new("volume", name, name).in_stack(operation.stack.as_ref().map(|it| it.as_str()));
        list.extend(object.with(volumes::failing_move(tables, operation, snapshot.now)));
    }
    list
}

fn of_backups(snapshot: &Snapshot) -> Vec<Problem> {
    let tables = &snapshot.tables;
    let mut list = Vec::new();

    for (name, series) in backups::series(tables) {
        let object = Object::new("backup", name.as_str(), name.as_str());
        list.extend(
            object
                .in_stack(coverage::stack_of(tables, series.scope))
                .with(series.problems(tables, snapshot.now)),
        );
    }
    for (series, backup, condition) in recovery::failed_verifications(tables) {
        let object = Object::new("backup", series.as_str(), series.as_str());
        // The reason may quote the services of each stack in the backup.
        let stack =
            coverage::stack_of(tables, &backup.scope).and(records::only_stack(backup)).map(|it| it.as_str());
        list.extend(object.in_stack(stack).with([condition]));
    }
    for (series, backup, condition) in backups::lost(tables) {
        let object = Object::new("backup", series.as_str(), series.as_str());
        // Another swarm's stack may merely have the same name.
        let stack =
            coverage::stack_of(tables, &backup.scope).filter(|_| backup.origin != BackupOrigin::Imported);
        list.extend(object.in_stack(stack).with([condition]));
    }
    for target in tables.backup_targets().iter() {
        let object = Object::new("backup", target.id.as_str(), &target.name);
        list.extend(object.with(backups::paused(tables, target)));
        list.extend(object.with(backups::failed_prune(target)));
        list.extend(object.with(backups::lost_storage(target)));
        list.extend(object.with(backups::unchecked(target)));
    }
    list
}

fn of_lapsed_backups(snapshot: &Snapshot) -> Vec<Problem> {
    let tables = &snapshot.tables;
    let emptied = lapses::emptied(tables, snapshot.now);
    let mut unscheduled = lapses::unscheduled(tables);
    if !unscheduled.is_empty() {
        let users = listing::users(tables);
        unscheduled.retain(|left| users.contains_key(&left.volume.id));
    }

    let emptied = emptied.iter().map(|it| (it.volume, backups::empty(it)));
    let unscheduled = unscheduled.iter().map(|it| (&it.volume.id, backups::unscheduled(it)));
    let mut list = Vec::new();
    for (name, condition) in emptied.chain(unscheduled) {
        let owner = tables.volumes().get(name).and_then(|volume| volume.owner.as_ref());
        let object =
            Object::new("volume", name.as_str(), name.as_str()).in_stack(owner.map(|it| it.as_str()));
        list.extend(object.with([condition]));
    }
    list
}

fn of_services_and_stacks(snapshot: &Snapshot, judged: Vec<Judged<'_>>) -> Vec<Problem> {
    let mut list = Vec::new();
    let mut deploys: HashMap<_, _> = snapshot
        .tables
        .stacks()
        .iter()
        .filter_map(|stack| {
            Some((stack.id.as_str(), stacks::judge_rollout(&snapshot.tables, stack, snapshot.now)?))
        })
        .collect();

    for Judged { service, condition, .. } in judged.into_iter().filter(|it| !it.service.id.is_sandboxed()) {
        let object = Object::annotated("service", service.id.as_str(), &service.spec.annotations);
        let rollback = services::recent_rollback(&snapshot.tables, service, snapshot.now);
        for condition in [condition].into_iter().chain(rollback) {
            if let Some(deploy) = object.stack.and_then(|stack| deploys.get_mut(stack))
                && let Some(merged) = stacks::merge(deploy, service.name(), &condition)
            {
                *deploy = merged;
            } else {
                list.extend(object.with([condition]));
            }
        }
    }

    for source in snapshot.tables.sources().iter() {
        let name = source.stack();
        for mut condition in sources::problems(&snapshot.tables, source) {
            // The commit's problem outlasts that of its rollback, and replaces it.
            let is_taken_back =
                |deploy: &Condition| deploy.blame.as_ref().is_some_and(|blame| blame.is_taken_back);
            if condition.code() == ProblemCode::CommitFailed && deploys.get(name).is_some_and(is_taken_back) {
                condition.incident = deploys.remove(name).and_then(|deploy| deploy.incident);
            }
            list.extend(Object::new("stack", name, name).in_stack(Some(name)).with([condition]));
        }
    }

    let splits = snapshot
        .tables
        .stacks()
        .iter()
        .filter_map(|stack| Some((stack.id.as_str(), stacks::judge_placement(&snapshot.tables, stack)?)));
    for (name, deploy) in deploys.into_iter().chain(splits) {
        list.extend(Object::new("stack", name, name).in_stack(Some(name)).with([deploy]));
    }
    list
}

/// The swarm and its nodes come first, since their problems often cause the others.
fn rank(problem: &Problem) -> impl Ord {
    let level = (problem.kind != "swarm", problem.kind != "node");
    (Reverse(problem.severity()), level, &problem.kind, &problem.name, problem.code())
}

#[derive(Clone, Copy)]
struct Object<'a> {
    kind: &'static str,
    id: &'a str,
    name: &'a str,
    stack: Option<&'a str>,
}

impl<'a> Object<'a> {
    const fn new(kind: &'static str, id: &'a str, name: &'a str) -> Self {
        Self { kind, id, name, stack: None }
    }

    fn annotated(kind: &'static str, id: &'a str, annotations: &'a Annotations) -> Self {
        Self::new(kind, id, &annotations.name).in_stack(annotations.stack())
    }

    const fn in_stack(self, stack: Option<&'a str>) -> Self {
        Self { stack, ..self }
    }

    /// Returns a problem for each condition that needs attention.
    fn with(self, conditions: impl IntoIterator<Item = Condition>) -> impl Iterator<Item = Problem> {
        let urgent = conditions.into_iter().filter(|condition| condition.severity() >= Severity::Warning);
        urgent.map(move |condition| Problem {
            kind: self.kind.into(),
            id: self.id.into(),
            name: self.name.into(),
            stack: self.stack.unwrap_or_default().into(),
            condition: Some(condition),
        })
    }
}
