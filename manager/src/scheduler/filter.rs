//! Decides on which nodes a task fits, and explains why it does not fit on the others.
//!
//! Each filter words its own reason. `explain` counts, for every node, the first filter that refuses it.

use std::collections::BTreeSet;

use proto::model::{Node, OVERLAY_DRIVER, ServiceId, Task, TaskSpec};
use raft_store::Tables;

use super::node_set::{NodeInfo, NodeSet, TaskCount};
use crate::placement::constraint::{self, Constraint};
use crate::placement::{accepts_tasks, has_platform};

/// The requirements of a group of equal tasks, parsed once.
pub struct Requirements<'a> {
    pub service: &'a ServiceId,
    pub spec: &'a TaskSpec,
    /// One of the tasks, for its ports.
    task: &'a Task,
    view: &'a Tables,
    /// None for a constraint that cannot be parsed: no node meets it.
    constraints: Vec<Option<Constraint>>,
    has_overlay: bool,
    /// Set if one of the networks has a node-local driver. Nodes do not report those, since they look for a plugin at each use.
    has_node_local: bool,
    /// Set if one of the networks is encrypted.
    is_encrypted: bool,
}

impl<'a> Requirements<'a> {
    pub fn of(task: &'a Task, view: &'a Tables) -> Self {
        let constraints = task.spec.placement.constraints.iter().map(|text| constraint::parse(text).ok());
        let ingress = task.endpoint.as_ref().and_then(|endpoint| endpoint.ingress.as_ref());
        let networks = || {
            task.spec
                .networks
                .iter()
                .map(|config| &config.network)
                .chain(ingress)
                .filter_map(|id| view.network(id))
        };
        Self {
            service: &task.service,
            spec: &task.spec,
            task,
            view,
            constraints: constraints.collect(),
            has_overlay: networks().any(|network| !network.spec.is_node_local()),
            has_node_local: networks().any(|network| network.spec.is_node_local()),
            is_encrypted: networks().any(|network| network.is_encrypted()),
        }
    }
}

struct Filter {
    fits: fn(&Requirements<'_>, &NodeInfo<'_>, TaskCount) -> bool,
    /// Words the reason for the nodes that the filter refused.
    explain: fn(&[&Node]) -> String,
}

/// The filters in the order in which they are checked. A node is counted at the first one that refuses it, so the most
/// useful reasons come first.
const FILTERS: [Filter; 11] = [
    Filter {
        fits: |_, info, _| accepts_tasks(info.node),
        explain: |refused| format!("{} not available for new tasks", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| meets_constraints(&requirements.constraints, info.node),
        explain: |refused| format!("scheduling constraints not satisfied on {}", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| has_platform(requirements.spec, info.node),
        explain: |refused| format!("unsupported platform on {}", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| !requirements.has_overlay || has_overlay_driver(info.node),
        explain: |refused| format!("missing network plugin on {}", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| !requirements.has_node_local || !info.node.runs_first_release(),
        explain: |refused| format!("a version with only overlay networks on {}", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| !requirements.is_encrypted || info.node.can_encrypt(),
        explain: |refused| {
            let missing = missing_for_encryption(refused);
            format!("the kernel lacks {missing} for encrypted networks on {}", count_nodes(refused))
        },
    },
    Filter {
        fits: |requirements, info, _| {
            info.node.can_publish_ports()
                || requirements.task.endpoint.as_ref().is_none_or(|own| own.ports.is_empty())
        },
        explain: |refused| format!("a version without published ports on {}", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| info.ports.has_room(requirements.task, requirements.view),
        explain: |refused| format!("host-mode port already in use on {}", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| requirements.spec.reservations.nano_cpus <= info.free.nano_cpus,
        explain: |refused| format!("insufficient CPUs on {}", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, info, _| requirements.spec.reservations.memory_bytes <= info.free.memory_bytes,
        explain: |refused| format!("insufficient memory on {}", count_nodes(refused)),
    },
    Filter {
        fits: |requirements, _, count| {
            let max_replicas = requirements.spec.placement.max_replicas;
            max_replicas == 0 || count.live < max_replicas
        },
        explain: |refused| format!("max replicas per node reached on {}", count_nodes(refused)),
    },
];

pub fn fits(requirements: &Requirements<'_>, nodes: &NodeSet<'_>, index: usize) -> bool {
    refused_by(requirements, nodes, index).is_none()
}

/// Explains why none of the nodes at `indexes` fits.
pub fn explain(
    requirements: &Requirements<'_>,
    nodes: &NodeSet<'_>,
    indexes: impl Iterator<Item = usize>,
) -> String {
    let mut refused = [const { Vec::new() }; FILTERS.len()];
    for index in indexes {
        if let Some(filter) = refused_by(requirements, nodes, index) {
            refused[filter].push(nodes.info(index).node);
        }
    }
    let refusals = FILTERS.iter().zip(&refused).filter(|(_, nodes)| !nodes.is_empty());
    let reasons: Vec<String> = refusals.map(|(filter, nodes)| (filter.explain)(nodes)).collect();
    if reasons.is_empty() {
        "no suitable node".into()
    } else {
        format!("no suitable node ({})", reasons.join("; "))
    }
}

/// The index of the first filter that refuses the node.
fn refused_by(requirements: &Requirements<'_>, nodes: &NodeSet<'_>, index: usize) -> Option<usize> {
    let (info, count) = (nodes.info(index), nodes.tasks_of(requirements.service, index));
    FILTERS.iter().position(|filter| !(filter.fits)(requirements, info, count))
}

fn count_nodes(nodes: &[&Node]) -> String {
    if nodes.len() == 1 { "1 node".into() } else { format!("{} nodes", nodes.len()) }
}

fn meets_constraints(constraints: &[Option<Constraint>], node: &Node) -> bool {
    constraints.iter().all(|constraint| constraint.as_ref().is_some_and(|c| c.is_met_by(node)))
}

/// Lists what the kernel of at least one of the nodes lacks.
fn missing_for_encryption(nodes: &[&Node]) -> String {
    let parts = nodes.iter().flat_map(|node| node.missing_for_encryption().split(", "));
    parts.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ")
}

/// A node that reports no network plugin at all is taken to have those that every node has.
fn has_overlay_driver(node: &Node) -> bool {
    let plugins = node.description.iter().flat_map(|description| &description.engine.plugins);
    let mut drivers = plugins.filter(|(kind, _)| kind == "Network").peekable();
    drivers.peek().is_none() || drivers.any(|(_, name)| name == OVERLAY_DRIVER)
}
