//! Decides on which nodes a task may run, and which of them is best.
//!
//! This file has what does not depend on other tasks: constraints, platform and the state of the node. `filter` adds
//! the room that a `node_set` has left, `rank` compares the nodes that fit, and `moves` plans a rebalance. All of it is
//! pure, and shared by the scheduler, the orchestrator and the API.

pub mod constraint;
pub mod filter;
mod generic_resources;
mod host_ports;
pub mod missing_paths;
pub mod moves;
mod node_faults;
pub mod node_set;
pub mod one_node;
pub mod platform;
pub mod predecessor;
pub mod rank;
pub(crate) mod reach;
mod spread;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use proto::model::{Node, Platform, TaskSpec};
use raft_store::Tables;

use self::constraint::Constraint;

/// Returns whether a new task of the spec may run on the node, by its constraints and its image's platform.
pub fn is_eligible(view: &Tables, spec: &TaskSpec, node: &Node) -> bool {
    meets_constraints(spec, |constraint| constraint.is_met_by(node)) && can_run_image(view, spec, node)
}

/// Returns whether a task that runs on the node may stay there. Constraints on the node's address are left out: the
/// address depends on the manager to which the node is connected, so a change of it moves no task.
pub fn may_stay(spec: &TaskSpec, node: &Node) -> bool {
    meets_constraints(spec, |constraint| constraint.is_about_address() || constraint.is_met_by(node))
        && has_platform(spec, node)
}

/// A client need not record the platforms in the spec, but the store knows the platform of each image that
/// the swarm holds.
pub fn can_run_image(view: &Tables, spec: &TaskSpec, node: &Node) -> bool {
    let held = view.swarm_images().resolve(&spec.container.image);
    has_platform(spec, node) && held.is_none_or(|image| supports(node, &image.platform))
}

/// Returns whether the node supports one of the platforms that the spec names.
fn has_platform(spec: &TaskSpec, node: &Node) -> bool {
    let platforms = &spec.placement.platforms;
    platforms.is_empty() || platforms.iter().any(|platform| supports(node, platform))
}

fn supports(node: &Node, image: &Platform) -> bool {
    node.description.as_ref().is_some_and(|it| platform::can_run(image, &it.platform))
}

/// A hash without a random seed, so that the same input always gives the same plan.
pub fn stable_hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// A constraint that cannot be parsed is met by no node.
fn meets_constraints(spec: &TaskSpec, is_met: impl Fn(&Constraint) -> bool) -> bool {
    spec.placement.constraints.iter().all(|text| constraint::parse(text).is_ok_and(|c| is_met(&c)))
}
