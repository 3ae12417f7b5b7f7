//! Decides on which nodes a task fits, and explains why it does not fit on the others.
//!
//! Each filter words its own reason. `reasons` names every node at the first filter that refuses it.

use std::collections::BTreeSet;
use std::time::SystemTime;

use proto::capabilities::{Capabilities, Capability};
use proto::model::{
    Network, Node, OVERLAY_DRIVER, ServiceId, SwarmImage, Task, TaskCause, TaskSpec, TaskState,
};
use raft_store::Tables;

use super::constraint::{self, Constraint};
use super::missing_paths::MissingPaths;
use super::node_set::{NodeInfo, NodeSet, TaskCount};
use super::{has_platform, stable_hash, supports};
use crate::error::enumerate;
use crate::rules::availability::condition;
use crate::rules::capabilities::needs;

const NO_NODE: &str = "no suitable node";

/// The requirements of a group of equal tasks, parsed once.
pub struct Requirements<'a> {
    pub service: &'a ServiceId,
    /// The index of the node that comes first among equals.
    pub first_node: usize,
    pub spec: &'a TaskSpec,
    pub missing_paths: MissingPaths<'a>,
    /// One of the tasks, for its ports.
    task: &'a Task,
    view: &'a Tables,
    /// None for a constraint that cannot be parsed: no node meets it.
    constraints: Vec<Option<Constraint>>,
    /// The task's image, if the swarm holds it.
    held_image: Option<&'a SwarmImage>,
    has_overlay: bool,
    /// Set if one of the networks is encrypted.
    is_encrypted: bool,
    capabilities: Capabilities,
    now: SystemTime,
}

impl<'a> Requirements<'a> {
    pub fn of(task: &'a Task, view: &'a Tables, now: SystemTime) -> Self {
        let constraints = task.spec.placement.constraints.iter().map(|text| constraint::parse(text).ok());
        let ingress = task.endpoint.as_ref().and_then(|endpoint| endpoint.ingress.as_ref());
        let networks = task.spec.networks.iter().map(|config| &config.network).chain(ingress);
        let networks: Vec<&Network> =
            networks.filter_map(|id| view.networks().get(id)).map(|it| &**it).collect();
        Self {
            service: &task.service,
            first_node: stable_hash(&task.service) as usize % view.nodes().len().max(1),
            spec: &task.spec,
            missing_paths: MissingPaths::of(view, task, now),
            task,
            view,
            constraints: constraints.collect(),
            held_image: task.swarm_image.as_ref().and_then(|id| view.swarm_images().get(id)).map(|it| &**it),
            has_overlay: networks.iter().any(|network| !network.spec.is_node_local()),
            is_encrypted: networks.iter().any(|network| network.is_encrypted()),
            capabilities: needs::to_run(view, task, &networks),
            now,
        }
    }
}

struct Filter {
    fits: fn(&Requirements<'_>, &NodeInfo<'_>, TaskCount) -> bool,
    /// Words the reason for the nodes that the filter refused.
    explain: fn(&Requirements<'_>, &[&NodeInfo<'_>]) -> String,
}

/// The indexes of the filters that have a cause of their own.
const CONSTRAINTS: usize = 1;
/// From this filter on, a refusal may pass. A stack may bring the plugin that it needs, for example.
const MISSING_VOLUME_PLUGIN: usize = 6;
/// The filters after this one are about room that other tasks take.
const MISSING_PATH: usize = 7;
const REPLICA_LIMIT: usize = 12;

/// The filters in the order in which they are checked. A node is counted at the first one that refuses it, so the most
/// useful reasons come first.
const FILTERS: [Filter; 14] = [
    Filter {
        fits: |_, info, _| info.accepts_tasks,
        explain: |_, refused| {
            let nodes = describe(refused, |node| format!("{} {}", node.name(), condition(node)));
            format!("{} not available for new tasks: {nodes}", count_nodes(refused))
        },
    },
    Filter {
        fits: |requirements, info, _| meets_constraints(&requirements.constraints, info.node),
        explain: |_, refused| format!("scheduling constraints not satisfied on {}", name_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| {
            has_platform(requirements.spec, info.node)
                && requirements.held_image.is_none_or(|image| supports(info.node, &image.platform))
        },
        explain: |_, refused| format!("unsupported platform on {}", name_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| !requirements.has_overlay || has_overlay_driver(info.node),
        explain: |_, refused| format!("missing network plugin on {}", name_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| !requirements.is_encrypted || info.node.can_encrypt(),
        explain: |_, refused| {
            let missing = missing_for_encryption(refused);
            format!("the kernel lacks {missing} for encrypted networks on {}", name_nodes(refused))
        },
    },
    Filter {
        fits: |Requirements { capabilities: needed, .. }, info, _| {
            needed.is_empty() || info.node.capabilities().lacks(*needed).is_none()
        },
        explain: |requirements, refused| {
            let missing =
                refused.iter().filter_map(|info| info.node.capabilities().lacks(requirements.capabilities));
            let missing = Vec::from_iter(missing.collect::<Capabilities>().iter().map(|it| it.to_string()));
            let nodes = describe(refused, |node| format!("{} runs {}", node.name(), node.software()));
            format!("no support for {} on {}: {nodes}", missing.join(" or "), count_nodes(refused))
        },
    },
    Filter {
        fits: |requirements, info, _| {
            requirements.spec.volume_plugins().all(|plugin| has_volume_plugin(info.node, plugin))
        },
        explain: |requirements, refused| {
            let is_missing = |plugin: &&str| refused.iter().any(|info| !has_volume_plugin(info.node, plugin));
            let missing = list(requirements.spec.volume_plugins().filter(is_missing));
            format!("missing volume plugin {missing} on {}", name_nodes(refused))
        },
    },
    Filter {
        // One task at a time finds out whether the path is there by now.
        fits: |requirements, info, count| {
            let retry_at = requirements.missing_paths.retry_at(&info.node.id);
            retry_at.is_none_or(|at| at <= requirements.now && count.starting == 0)
        },
        explain: |requirements, refused| {
            requirements.missing_paths.explain(refused.iter().map(|info| info.node))
        },
    },
    Filter {
        fits: |requirements, info, _| info.ports.has_room(requirements.task, requirements.view),
        explain: |_, refused| format!("host-mode port already in use on {}", name_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| requirements.spec.reservations.nano_cpus <= info.free.nano_cpus,
        explain: |_, refused| format!("insufficient CPUs on {}", name_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| requirements.spec.reservations.memory_bytes <= info.free.memory_bytes,
        explain: |_, refused| format!("insufficient memory on {}", name_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| info.generic_resources.lacking(requirements.spec).next().is_none(),
        explain: |requirements, refused| {
            let kinds = refused.iter().flat_map(|info| info.generic_resources.lacking(requirements.spec));
            format!("insufficient {} on {}", list(kinds), name_nodes(refused))
        },
    },
    Filter {
        fits: |requirements, _, count| {
            let max_replicas = requirements.spec.placement.max_replicas;
            max_replicas == 0 || count.live + count.leaving < max_replicas
        },
        explain: |_, refused| format!("max replicas per node reached on {}", name_nodes(refused)),
    },
    Filter {
        fits: |_, info, _| info.has_memory_for_task(),
        explain: |_, refused| format!("too many tasks for the memory on {}", name_nodes(refused)),
    },
];

pub fn fits(requirements: &Requirements<'_>, nodes: &NodeSet<'_>, index: usize) -> bool {
    refused_by(requirements, nodes, index).is_none()
}

/// Returns whether the node would fit if other tasks made room.
pub fn lacks_only_room(requirements: &Requirements<'_>, nodes: &NodeSet<'_>, index: usize) -> bool {
    refused_by(requirements, nodes, index).is_some_and(|filter| filter > MISSING_PATH)
}

/// Explains why none of the nodes at `indexes` would fit even if it had no other tasks. `None` if one would.
pub fn lasting_refusal(
    requirements: &Requirements<'_>,
    nodes: &NodeSet<'_>,
    indexes: &[usize],
) -> Option<Vec<String>> {
    let may_fit = |index: &usize| match refused_by(requirements, nodes, *index) {
        Some(filter) if filter < MISSING_VOLUME_PLUGIN => false,
        _ => nodes.info(*index).is_large_enough(requirements.spec.reservations),
    };
    let is_refused = !indexes.is_empty() && !indexes.iter().any(may_fit);
    is_refused.then(|| refusal(requirements, nodes, indexes.iter().copied()).reasons)
}

/// Why none of several nodes fits.
pub struct Refusal {
    pub cause: TaskCause,
    /// One for each filter that has refused a node.
    pub reasons: Vec<String>,
}

/// Explains why none of the nodes at `indexes` fits. A missing path is the cause, and comes first, only if no other
/// node waits for room.
pub fn refusal(
    requirements: &Requirements<'_>,
    nodes: &NodeSet<'_>,
    indexes: impl Iterator<Item = usize>,
) -> Refusal {
    let mut refused = [const { Vec::new() }; FILTERS.len()];
    for index in indexes {
        if let Some(filter) = refused_by(requirements, nodes, index) {
            refused[filter].push(nodes.info(index));
        }
    }
    let may_get_room = refused[MISSING_PATH + 1..].iter().any(|nodes| !nodes.is_empty());
    let mut order: Vec<usize> = (0..FILTERS.len()).filter(|filter| !refused[*filter].is_empty()).collect();
    order.sort_by_key(|filter| (*filter == MISSING_PATH) == may_get_room);

    // A node that has reached the limit meets the constraints, so the limit is the better hint.
    let cause = match order[..] {
        [MISSING_PATH, ..] => TaskCause::MissingPath,
        _ if order.contains(&REPLICA_LIMIT) => TaskCause::ReplicaLimit,
        _ if order.contains(&CONSTRAINTS) => TaskCause::UnmetConstraints,
        _ => TaskCause::Other,
    };
    let reasons = order.into_iter().map(|filter| (FILTERS[filter].explain)(requirements, &refused[filter]));
    Refusal { cause, reasons: reasons.collect() }
}

/// The error of a task that waits for these reasons.
pub fn no_suitable_node(reasons: &[String]) -> String {
    if reasons.is_empty() { NO_NODE.into() } else { format!("{NO_NODE} ({})", reasons.join("; ")) }
}

/// Returns whether the task waits since all nodes that could run it lack the source of a bind mount.
pub fn waits_for_path(task: &Task) -> bool {
    task.status.state == TaskState::Pending && task.status.cause == TaskCause::MissingPath
}

/// The index of the first filter that refuses the node.
fn refused_by(requirements: &Requirements<'_>, nodes: &NodeSet<'_>, index: usize) -> Option<usize> {
    let (info, count) = (nodes.info(index), nodes.tasks_of(requirements.service, index));
    FILTERS.iter().position(|filter| !(filter.fits)(requirements, info, count))
}

fn count_nodes(nodes: &[&NodeInfo<'_>]) -> String {
    if nodes.len() == 1 { "1 node".into() } else { format!("{} nodes", nodes.len()) }
}

fn name_nodes(nodes: &[&NodeInfo<'_>]) -> String {
    format!("{}: {}", count_nodes(nodes), describe(nodes, |node| node.name().to_owned()))
}

/// Describes the first nodes in the order of their names, and counts the others.
fn describe(nodes: &[&NodeInfo<'_>], describe_one: impl Fn(&Node) -> String) -> String {
    let mut described: Vec<String> = nodes.iter().map(|info| describe_one(info.node)).collect();
    described.sort_unstable();
    enumerate(&described)
}

fn meets_constraints(constraints: &[Option<Constraint>], node: &Node) -> bool {
    constraints.iter().all(|constraint| constraint.as_ref().is_some_and(|c| c.is_met_by(node)))
}

/// Lists what the kernel of at least one of the nodes lacks.
fn missing_for_encryption(nodes: &[&NodeInfo<'_>]) -> String {
    list(nodes.iter().flat_map(|info| info.node.missing_for_encryption().split(", ")))
}

/// Lists each of the names once.
fn list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ")
}

/// A node that reports no network plugin at all is taken to have those that every node has.
fn has_overlay_driver(node: &Node) -> bool {
    let plugins = node.description.iter().flat_map(|description| &description.engine.plugins);
    let mut drivers = plugins.filter(|(kind, _)| kind == "Network").peekable();
    drivers.peek().is_none() || drivers.any(|(_, name)| name == OVERLAY_DRIVER)
}

/// A node that does not report its volume plugins may have any. Docker reports a managed plugin with its tag.
fn has_volume_plugin(node: &Node, wanted: &str) -> bool {
    let plugins = node.description.iter().flat_map(|description| &description.engine.plugins);
    let mut drivers = plugins.filter(|(kind, _)| kind == "Volume").peekable();

    let is_reported = drivers.peek().is_some() && node.can(Capability::PluginReports);
    !is_reported || drivers.any(|(_, name)| name == wanted || name.strip_suffix(":latest") == Some(wanted))
}
