//! Refuses a deploy whose tasks could not start, before anything changes.
//!
//! The `trial` has found the errors in the specs. These checks are about the nodes: their images, paths and room.

use std::collections::{BTreeMap, HashSet};

use proto::model::{Effect, Mount, MountType, NodeId, Service, Slot, StackSpec, Step, Task, clean_path};
use raft_store::{Tables, Transaction};

use super::volumes::Context;
use crate::error::Error;
use crate::features::copies::inventory::survey::{Survey, may_answer};
use crate::features::copies::remedy::{self, Cause};
use crate::rules::placement::filter::{self, Requirements};
use crate::rules::placement::node_set::NodeSet;
use crate::rules::placement::one_node;
use crate::rules::tasks::future_task::future_task;
use crate::rules::volumes::{disks, holds, listing};

/// `trial` has the services as the deploy would leave them.
pub(super) fn check(
    trial: &Transaction,
    context: &mut Context<'_>,
    spec: &StackSpec,
    steps: &BTreeMap<String, Step>,
) -> Result<(), Error> {
    let changed = steps.iter().filter(|(_, step)| step.effect != Effect::Keep);
    let services = changed.filter_map(|(name, _)| trial.services().by_name(name)).map(|service| &**service);
    let services = Vec::from_iter(services.filter(|service| service.spec.mode.replicas() != Some(0)));
    if services.is_empty() {
        return Ok(());
    }

    let nodes = NodeSet::new(trial, &HashSet::new(), trial.now());
    for service in services {
        let name = service.name();
        if let Some(reason) = missing_image(trial, context, service) {
            context.refuse_for_now(format!("service {name} cannot start: {reason}"))?;
        }

        let obstacle = missing_path(context, service).or_else(|| missing_node(trial, &nodes, spec, service));
        let lost = lost_data(trial, service);
        if let Some((fact, advice)) = lost.as_ref().filter(|_| obstacle.is_none()) {
            context.warnings.push(format!("service {name} will wait: {fact}. {advice}"));
        }

        let advice = lost.map(|(_, advice)| format!(". {advice}")).unwrap_or_default();
        match obstacle.map(|reason| reason + &advice) {
            Some(reason) if context.premises.awaits_result => {
                context.refuse_for_now(format!("service {name} cannot start: {reason}"))?;
            }
            Some(reason) => context.warnings.push(format!("service {name} will wait: {reason}")),
            None => {}
        }
    }
    Ok(())
}

/// Says which data of the service is on a lost node, and what to do about that.
fn lost_data(trial: &Transaction, service: &Service) -> Option<(String, String)> {
    if service.spec.mode.is_global() {
        return None;
    }
    let task = future_task(service, &service.spec, Slot(1));
    let mut copies = remedy::required_copies(trial, &task).into_iter();
    let (volume, copy) = copies.find(|(_, copy)| remedy::is_lost(trial, copy))?;

    let node = disks::hostname(trial, copy);
    let fact =
        format!("{} is on node {node}, which {}", listing::subject(volume), disks::condition(trial, copy));
    Some((fact, remedy::plain(&remedy::for_lost_data(trial, volume, Cause::NodeLost, trial.now()))))
}

fn missing_image(view: &Tables, context: &mut Context<'_>, service: &Service) -> Option<String> {
    let image = &service.spec.task.container.image;
    let answer = context.premises.denied_images.get(image)?;
    if view.swarm_images().resolve(image).is_some() {
        return None;
    }

    let Survey { reports, failures } = context.survey();
    let may_have_it = |id: &NodeId| view.node(id).is_some_and(|node| may_answer(node));
    let is_missing = !reports.is_empty()
        && reports.values().all(|report| report.missing_images.contains(image))
        && !failures.keys().any(may_have_it);
    if is_missing {
        return Some(format!(
            "no node has its image, and its registry denies it ({answer}): check the name and the tag, and add \
             --with-registry-auth if it is private"
        ));
    }

    let warning =
        format!("nodes may run different versions of {image}, since its digest is unknown: {answer}");
    if !context.warnings.contains(&warning) {
        context.warnings.push(warning);
    }
    None
}

fn missing_path(context: &Context<'_>, service: &Service) -> Option<String> {
    let survey = context.survey();
    let is_missing = |mount: &&Mount| {
        let path = clean_path(&mount.source);
        let answers = Vec::from_iter(survey.path(&path));
        !answers.is_empty() && answers.iter().all(|(_, holding)| !holding.exists)
    };

    let binds = service.spec.task.container.mounts_of(MountType::Bind).filter(|_| survey.failures.is_empty());
    let mut required = binds.filter(|mount| !mount.bind.is_some_and(|bind| bind.create_source));
    // A node serves Docker's socket at this path, even if it has no such file.
    let missing = required.find(|mount| is_missing(mount) && !mount.is_docker_socket())?;
    Some(format!("no node has the path {}: create it, or correct the mount", missing.source))
}

/// Leaves out the room that other tasks take, since they may give it up during the deploy.
fn missing_node(
    trial: &Transaction,
    nodes: &NodeSet<'_>,
    spec: &StackSpec,
    service: &Service,
) -> Option<String> {
    let task =
        Task { endpoint: Some(service.endpoint.clone()), ..future_task(service, &service.spec, Slot(1)) };
    let is_special = service.spec.mode.is_global() || service.spec.schedule.is_some();
    if is_special || holds::draining_node(trial, &task).is_some() {
        return None;
    }

    let volumes = service.spec.volume_group.iter().filter_map(|name| trial.volumes().get(name));
    let of_data = volumes.filter(|volume| volume.has_data()).find_map(|volume| disks::node_of(trial, volume));
    let home = spec.home.as_ref().filter(|_| one_node::binds(&service.spec.task));
    let required = of_data.map(|node| &node.id).or(home);

    let indexes = match required {
        Some(node) => Vec::from_iter(nodes.index_of(node)),
        None => Vec::from_iter(0..nodes.len()),
    };
    let reasons = filter::lasting_refusal(&Requirements::of(&task, trial, trial.now()), nodes, &indexes)?;
    let tie = match (of_data, home) {
        (Some(node), _) => format!("its data is on node {}, and it has ", node.hostname()),
        (None, Some(_)) => "the stack runs on one node, and it has ".into(),
        (None, None) => String::new(),
    };
    Some(format!("{tie}{}", filter::no_suitable_node(&reasons)))
}
