//! Decides which package each node gets, which nodes are skipped, and whether the upgrade is refused.
//!
//! [`observe`] asks the nodes, and [`plan`] is pure.

use std::sync::Arc;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use proto::capabilities::Capability;
use proto::model::{Node, NodeState, Role};
use proto::printable::abridged_to;
use proto::upgrade::{File, Installation, PlanResponse, Source, Step, StepState};
use raft_store::{Member, Tables};
use release::{Index, Package, ParseError, Version};

use super::link::Link;
use super::order;
use crate::error::Error;
use crate::rules::capabilities;

const PARALLEL_QUESTIONS: usize = 64;
/// The steps of all nodes must fit into one entry of the log.
const MAX_REASON_BYTES: usize = 250;

const NODE_ADD: &str = "with \"swarmctl node add --release FOLDER USER@HOST\"";

pub(super) struct Observation {
    pub node: Arc<Node>,
    /// The error says why the managers cannot upgrade the node.
    pub installation: Result<Installation, String>,
}

enum Verdict {
    Install(Source),
    UpToDate,
    Skip { reason: String },
}

/// Refuses an upgrade that the managers could not store, or that would cost them their quorum.
pub(super) fn check_managers(view: &Tables, members: &[Member]) -> Result<(), Error> {
    let outdated = capabilities::obstacle(view, Capability::Upgrades).map(|it| format!("{it}, {NODE_ADD}"));
    let missing =
        order::missing_manager(view, members).map(|it| format!("{it}: bring it back, or demote it"));

    outdated.or(missing).map_or(Ok(()), |reason| Err(Error::Precondition(reason)))
}

pub(super) async fn observe(link: &Link, nodes: Vec<Arc<Node>>) -> Vec<Observation> {
    let questions = Vec::from_iter(nodes.into_iter().map(|node| observe_node(link, node).boxed()));
    stream::iter(questions).buffer_unordered(PARALLEL_QUESTIONS).collect().await
}

async fn observe_node(link: &Link, node: Arc<Node>) -> Observation {
    let installation = if node.has_left() {
        Err("it has left the swarm: remove it with \"swarmctl node rm\"".into())
    } else if !node.can(Capability::Manager) {
        Err(format!("it runs {}", node.software()))
    } else if !node.can(Capability::Upgrades) {
        Err(format!("it runs {}: upgrade it {NODE_ADD}", node.software()))
    } else if node.status.state != NodeState::Ready {
        Err("it is not ready: run the command again when it is back".into())
    } else {
        link.describe(&node.id).await.map_err(|error| error.to_string())
    };
    Observation { node, installation }
}

pub(super) fn plan(
    index: &Index,
    mut nodes: Vec<Observation>,
    members: &[Member],
) -> Result<PlanResponse, Error> {
    nodes.sort_by_cached_key(|it| (order::rank(&it.node.id, members), it.node.name().to_owned()));

    let mut plan = PlanResponse::default();
    for Observation { node, installation } in nodes {
        let mut step = new_step(&node);
        if let Some(version) = installation.as_ref().ok().and_then(version) {
            step.version = version.to_string();
        }

        let verdict = match installation {
            Ok(installation) => judge(index, &node, &installation)?,
            Err(reason) => Verdict::Skip { reason },
        };
        match verdict {
            Verdict::Install(source) => {
                step.package = source.name().into();
                offer(&mut plan.sources, source);
            }
            Verdict::UpToDate => step.set_state(StepState::UpToDate),
            Verdict::Skip { reason } => skip(&mut step, &reason),
        }
        plan.steps.push(step);
    }

    if members.len() < 3 && !plan.sources.is_empty() {
        let warning = "with fewer than three managers, the swarm accepts no changes while one restarts";
        plan.warnings.push(warning.into());
    }
    Ok(plan)
}

fn judge(index: &Index, node: &Node, installation: &Installation) -> Result<Verdict, Error> {
    let name = node.name();
    let release = index.version();

    if let Some(newer) = version(installation).filter(|installed| installed > release) {
        let reason = format!("{name} runs {newer}, and {release} may be unable to read its files");
        return match node.role {
            Role::Worker => Ok(Verdict::Skip { reason }),
            Role::Manager => Err(Error::Precondition(format!("{reason}: to downgrade, restore a backup"))),
        };
    }

    let package = match package(release, installation) {
        Ok(package) => package.to_string(),
        Err(error) => return Ok(Verdict::Skip { reason: error.to_string() }),
    };
    let Some(file) = index.file(&package) else {
        return Err(Error::Precondition(format!(
            "node {name} needs {package}, which SHA256SUMS does not list: use a release that includes it"
        )));
    };

    let sha256 = file.digest.to_string();
    if installation.installed_sha256 == sha256 {
        return Ok(Verdict::UpToDate);
    }
    Ok(Verdict::Install(Source {
        node_id: node.id.to_string(),
        needs_upload: installation.received_sha256 != sha256,
        package: Some(File { name: package, sha256, proof: None }),
    }))
}

fn version(installation: &Installation) -> Option<Version> {
    installation.version.parse().ok()
}

fn package(version: &Version, installation: &Installation) -> Result<Package, ParseError> {
    Ok(Package {
        version: version.clone(),
        architecture: installation.architecture.parse()?,
        format: installation.format.parse()?,
    })
}

/// Prefers a node that has the package already, and otherwise a later one, which is closer to the leader.
fn offer(sources: &mut Vec<Source>, candidate: Source) {
    match sources.iter_mut().find(|source| source.package == candidate.package) {
        Some(source) if source.needs_upload || !candidate.needs_upload => *source = candidate,
        Some(_) => {}
        None => sources.push(candidate),
    }
}

pub(super) fn new_step(node: &Node) -> Step {
    Step {
        node_id: node.id.to_string(),
        hostname: node.name().into(),
        version: node.description.as_ref().map(|it| it.engine.version.clone()).unwrap_or_default(),
        ..Step::default()
    }
}

pub(super) fn skip(step: &mut Step, reason: &str) {
    step.set_state(StepState::Skipped);
    step.reason = abridged_to(reason, MAX_REASON_BYTES).into();
}
