//! Decides whether all services of a stack run on one node, and chooses that node.
//!
//! Docker's socket, the host's network or namespaces, and the host's folders all mean "this machine". A project that
//! uses them and says nothing about placement stays together. `rules::placement::one_node` then guides the scheduler.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;

use proto::capabilities::Capability;
use proto::decisions::{Decision, Decisions};
use proto::model::{
    AFFINITY_LABEL, Mount, NetworkMode, Node, ServiceSpec, StackSpec, TaskState, Volume, VolumeName,
    clean_path,
};
use proto::volume::holding::Storage;
use raft_store::{Tables, Transaction};

use super::volumes::{self, Context};
use crate::error::{Error, enumerate};
use crate::rules::availability::accepts_tasks;
use crate::rules::capabilities;
use crate::rules::placement::{is_eligible, one_node};
use crate::rules::volumes::{disks, edit};

/// Every machine has its time zone and its certificate authorities there, so these paths mean no particular one.
const COMMON_PATHS: [&str; 4] = ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/etc/ssl/certs"];
const TO_SPREAD: &str = "\"x-swarmd: {one-node: false}\" at the top of the file spreads it";
const TO_GATHER: &str = "\"x-swarmd: {one-node: true}\" at the top of the file brings it together";

/// Sets the home of `spec`, whose volumes are placed. `current` is the deployed revision.
pub(super) fn choose(
    tx: &mut Transaction,
    context: &mut Context<'_>,
    spec: &mut StackSpec,
    current: Option<&StackSpec>,
) -> Result<(), Error> {
    // A rollback brings back the choice of its revision.
    if context.kind.is_rollback() {
        return Ok(());
    }
    if spec.one_node == Some(true) {
        check_request(tx, context, spec)?;
    }
    let is_supported = capabilities::obstacle(tx, Capability::OneNodeStacks).is_none();
    let earlier_home = current.and_then(|current| current.home.clone());
    let Some(cause) = cause(context, spec).filter(|_| is_supported) else {
        explain_own_placement(context, spec, earlier_home.is_some());
        return Ok(());
    };

    let stack = context.stack;
    let has_run_spread = earlier_home.is_none()
        && current
            .is_some_and(|current| current.one_node.is_none() && self::cause(context, current).is_some());
    if has_run_spread && spec.one_node.is_none() {
        announce(context, &format!("stays spread as it was deployed, although {cause}"), TO_GATHER);
        return Ok(());
    }

    let with_data = one_node::nodes_with_data(tx, spec);
    if with_data.len() > 1 {
        let names =
            Vec::from_iter(with_data.iter().filter_map(|id| tx.node(id)).map(|it| it.hostname().into()));
        let problem = format!(
            "stack {stack} should run on one node, since {cause}, but its data is on {}: bring it together with \
             \"swarmctl volume move\"",
            enumerate(&names)
        );
        match earlier_home {
            None if spec.one_node.is_some() => return context.refuse_for_now(problem),
            None => {
                context.warnings.push(format!("{problem}; then {TO_GATHER}"));
                return Ok(());
            }
            Some(_) => context.warnings.push(problem),
        }
    }

    spec.home = earlier_home;
    let is_bound = spec.home.is_some() || !one_node::nodes_with_data(tx, spec).is_empty();
    let bound = one_node::node(tx, spec).filter(|_| is_bound);
    let Some(node) = bound.or_else(|| best_node(tx, context, spec)).cloned() else { return Ok(()) };

    place_empty_volumes(tx, spec, &node);
    spec.home = Some(node.id.clone());
    // This decision includes those about the groups of volumes.
    context.decisions = Decisions::default();
    announce(context, &format!("runs on node {}, since {cause}", node.hostname()), TO_SPREAD);
    Ok(())
}

fn check_request(view: &Tables, context: &Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    capabilities::check(view, Capability::OneNodeStacks)?;
    match services(spec).find(|service| !one_node::binds(&service.task) || service.mode.is_global()) {
        Some(service) => Err(Error::Precondition(format!(
            "x-swarmd has one-node, but service {} has a placement of its own: remove one of them",
            context.key(service)
        ))),
        None => Ok(()),
    }
}

/// Says why the services must run on one node.
fn cause(context: &Context<'_>, spec: &StackSpec) -> Option<String> {
    match spec.one_node {
        Some(true) => Some("its file says so".into()),
        Some(false) => None,
        None if services(spec).any(has_placement) => None,
        None => first_use_of_machine(context, spec),
    }
}

/// A constraint for one service sets all of them free, which they may show only at their next restart.
fn explain_own_placement(context: &mut Context<'_>, spec: &StackSpec, was_together: bool) {
    let placed = services(spec).find(|service| has_placement(service)).filter(|_| spec.one_node.is_none());
    let Some((placed, usage)) = placed.zip(first_use_of_machine(context, spec)) else { return };

    let reason = format!("although {usage}, since {} has a placement of its own", context.key(placed));
    let remedy = "give a constraint to each service that needs the same machine";
    if was_together {
        context
            .warnings
            .push(format!("stack {} no longer stays on one node, {reason}: {remedy}", context.stack));
    } else {
        announce(context, &format!("may spread over the nodes, {reason}"), remedy);
    }
}

fn first_use_of_machine(context: &Context<'_>, spec: &StackSpec) -> Option<String> {
    services(spec).find_map(|service| {
        Some(format!("{} uses {}", context.key(service), use_of_machine(context, service)?))
    })
}

fn has_placement(service: &ServiceSpec) -> bool {
    // A disposable volume says nothing about the machine.
    let is_of_machine = |mount: &Mount| mount.host_path().is_some() || mount.is_volume_in_memory();
    let is_free =
        |mount: &Mount| (mount.is_disposable() && is_of_machine(mount)) || mount.source.contains("{{");
    !one_node::binds(&service.task)
        || !service.task.placement.preferences.is_empty()
        || service.mode.is_global()
        || service.rebalance_on_join
        || service.annotations.labels.get(AFFINITY_LABEL).is_some_and(|affinity| affinity == "none")
        || service.task.container.mounts.iter().any(is_free)
}

fn use_of_machine(context: &Context<'_>, service: &ServiceSpec) -> Option<String> {
    let container = &service.task.container;
    if container.mounts.iter().any(Mount::is_docker_socket) {
        return Some("Docker's socket".into());
    }
    if service.task.network_mode == NetworkMode::Host {
        return Some("the host's network".into());
    }
    if container.uses_namespace_of_host() {
        return Some("a namespace of the host".into());
    }
    if container.host_gateway_entry().is_some() {
        return Some("host-gateway".into());
    }

    let is_of_one_machine = |path: &&str| {
        !COMMON_PATHS.iter().any(|common| Path::new(path).starts_with(common))
            && volumes::storage(context, path) != Some(Storage::Shared)
    };
    host_paths(service).find(is_of_one_machine).map(|path| format!("the host's path {path}"))
}

/// Prefers the node that has the stack's paths and tasks, and then the machine on which the user deploys.
fn best_node<'a>(view: &'a Tables, context: &Context<'_>, spec: &StackSpec) -> Option<&'a Node> {
    let paths = BTreeSet::from_iter(services(spec).flat_map(host_paths).map(clean_path));
    let mut mounts = services(spec).flat_map(|service| &service.task.container.mounts);
    // Only a manager's socket shows the whole swarm.
    let needs_manager = mounts.any(Mount::is_docker_socket);

    let rank = |node: &&Node| {
        let holdings = context.survey().reports.get(&node.id).into_iter().flat_map(|report| &report.paths);
        let found =
            holdings.filter(|(path, it)| it.exists && it.storage() == Storage::Disk && paths.contains(*path));
        let placed = group_volumes(spec).filter_map(|name| view.volumes().get(name));
        let live = view.tasks().by_node(&node.id).filter(|task| task.desired <= TaskState::Running);
        (
            found.count(),
            placed.filter(|volume| volume.node() == Some(&node.id)).count(),
            live.filter(|task| task.service_annotations.stack() == Some(context.stack)).count(),
            context.premises.client_node.as_ref() == Some(&node.id),
            needs_manager && node.manager.is_some(),
            node.conditions().is_empty(),
            Reverse(view.tasks().load().on_node(&node.id).live_tasks),
        )
    };
    let usable = view.nodes().iter().map(|node| &**node).filter(|node| accepts_tasks(view, node));
    usable
        .filter(|node| services(spec).all(|service| is_eligible(view, &service.task, node)))
        .max_by_key(rank)
}

fn place_empty_volumes(tx: &mut Transaction, spec: &StackSpec, node: &Node) {
    for name in BTreeSet::from_iter(group_volumes(spec)) {
        let Some(stored) = tx.volumes().get(name).filter(|volume| !volume.has_data()) else { continue };
        if disks::node_of(tx, stored).is_none_or(|own| own.id != node.id) {
            let mut volume = Volume::clone(stored);
            volume.place_on(node);
            edit::save(tx, volume);
        }
    }
}

fn announce(context: &mut Context<'_>, text: &str, alternative: &str) {
    let subject = format!("stack {}", context.stack);
    context.decisions.add(&subject, Decision { one: text, many: "", alternative });
}

fn services(spec: &StackSpec) -> impl Iterator<Item = &ServiceSpec> {
    spec.services.iter().map(|service| &service.spec)
}

fn group_volumes(spec: &StackSpec) -> impl Iterator<Item = &VolumeName> {
    services(spec).flat_map(|service| &service.volume_group)
}

fn host_paths(service: &ServiceSpec) -> impl Iterator<Item = &str> {
    service.task.container.mounts.iter().filter_map(Mount::host_path)
}
