//! Makes a standby current: by a move if its source can still send the latest writes, and otherwise by force.
//!
//! A forced promotion cancels the other operations on its volumes, and then takes these steps:
//!
//! 1. Hold the volumes, without waiting for tasks whose node may never report.
//! 2. Fence the old node, so that no peer hears from its tasks.
//! 3. Save the standby's history, if its node can.
//! 4. [Switch](crate::features::copies::operations::switch). The old data stays as a diverged copy.

use std::time::{Duration, SystemTime};

use proto::model::{
    CopyId, NodeId, NodeState, OperationId, OperationKind, OperationState, Standby, VolumeName,
};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::features::copies::operations::attempt::Attempt;
use crate::features::copies::operations::describe::node_name;
use crate::features::copies::operations::failure::Failure;
use crate::features::copies::operations::{lifecycle, moving, preserving};
use crate::features::copies::standbys::fence;
use crate::features::copies::state::destination;
use crate::features::copies::state::side_copies::{CopySet, OldData};
use crate::features::copies::state::standbys::groups::{self, Protected};
use crate::features::copies::state::standbys::records;

/// The time for which automatic failover leaves a standby alone after its promotion has failed.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_mins(1);

/// A move that has failed this often is not expected to succeed.
const HOPELESS_FAILURES: u32 = 5;

/// The fate of the writes since the standby's last refresh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The source sends them first.
    Refused,
    Accepted,
}

pub fn group_of(view: &Tables, volume: &VolumeName) -> Result<Protected, Error> {
    view.volumes().get(volume).ok_or_else(|| Error::not_found("volume", volume))?;
    groups::of(view, volume).ok_or_else(|| {
        Error::Precondition(format!(
            "volume {volume} has no standby: \"swarmctl volume copy ls\" and \"swarmctl backup ls\" list its \
             other copies"
        ))
    })
}

/// Returns the freshest standby on which the services can start.
pub fn candidate<'a>(
    view: &'a Tables,
    group: &Protected,
    node: Option<&NodeId>,
    now: SystemTime,
) -> Result<&'a Standby, Error> {
    let mut refusal = None;
    for standby in group.standbys(view).into_iter().filter(|it| node.is_none_or(|node| it.node == *node)) {
        match check(view, group, standby, now) {
            Ok(()) => return Ok(standby),
            Err(error) => _ = refusal.get_or_insert(error),
        }
    }

    let place = node.map(|node| format!(" on {}", node_name(view, node))).unwrap_or_default();
    let none = format!("volume {} has no standby{place}: see \"swarmctl volume standby ls\"", group.anchor);
    Err(refusal.unwrap_or(Error::Precondition(none)))
}

pub fn check(view: &Tables, group: &Protected, standby: &Standby, now: SystemTime) -> Result<(), Error> {
    let refuse = |reason: &str| {
        Err(Error::Precondition(format!("the standby on {} {reason}", node_name(view, &standby.node))))
    };

    if standby.as_of.is_none() {
        return refuse("has not finished its first copy");
    }
    if let Some(name) = group.missing_in(standby) {
        return refuse(&format!(
            "has no copy of {name} yet: \"swarmctl volume release {name}\" does without it"
        ));
    }
    match view.node(&standby.node) {
        Some(node) if records::has_source(view, standby) => destination::check(view, &group.group, node, now),
        _ => refuse("was removed"),
    }
}

/// Refuses a standby that only a person should choose.
pub fn check_unattended(view: &Tables, standby: &Standby, now: SystemTime) -> Result<(), Error> {
    if standby.is_superseded {
        return Err(Error::Precondition("the standby predates the last move, restore or revert".into()));
    }

    let kind = OperationKind::Promotion(standby.id.clone());
    let mut failed =
        view.volume_operations().iter().filter(|it| it.kind == kind && it.state == OperationState::Failed);
    match failed.find(|operation| now < operation.meta.updated_at + PAUSE_AFTER_FAILURE) {
        Some(operation) => Err(Error::Precondition(format!("the promotion has failed: {}", operation.error))),
        None => Ok(()),
    }
}

/// The error of a move to the standby since its last refresh. A dying disk may still list its files.
pub fn failed_handover<'a>(view: &'a Tables, standby: &Standby) -> Option<&'a str> {
    let moves = view.volume_operations().iter().filter(|operation| {
        matches!(&operation.kind, OperationKind::Move(it) if it.to.as_ref() == Some(&standby.node))
            && operation.volumes.contains(&standby.anchor)
            && Some(operation.meta.updated_at) >= standby.as_of
    });

    let last = moves.max_by_key(|operation| operation.meta.created_at)?;
    let is_hopeless = !last.state.has_ended() && last.failures >= HOPELESS_FAILURES;
    (last.state == OperationState::Failed || is_hopeless).then_some(last.error.as_str())
}

/// Refuses to join a promotion that goes to another node than the user has named.
pub fn check_joining(view: &Tables, id: &OperationId, wanted: Option<&NodeId>) -> Result<(), Error> {
    let operation = view.volume_operations().get(id);
    let Some(OperationKind::Promotion(standby)) = operation.map(|it| &it.kind) else { return Ok(()) };

    match view.standbys().get(standby) {
        Some(standby) if wanted.is_some_and(|node| *node != standby.node) => {
            Err(Error::Precondition(format!(
                "the standby on {} is already being promoted: move the volume afterwards",
                node_name(view, &standby.node)
            )))
        }
        _ => Ok(()),
    }
}

/// The forced promotion of the volume that has not ended yet.
pub fn under_way(view: &Tables, volume: &VolumeName) -> Option<OperationId> {
    let operation = view.volume_operations().active_on(volume)?;
    let is_promoting = matches!(operation.kind, OperationKind::Promotion(_));
    (is_promoting && operation.state != OperationState::Switched).then(|| operation.id.clone())
}

pub fn start(
    tx: &mut Transaction,
    volume: &VolumeName,
    node: Option<&NodeId>,
    loss: Loss,
) -> Result<OperationId, Error> {
    if let Some(id) = under_way(tx, volume) {
        check_joining(tx, &id, node)?;
        return Ok(id);
    }

    let protected = group_of(tx, volume)?;
    let standby = candidate(tx, &protected, node, tx.now())?.clone();
    let group = &protected.group;
    if loss == Loss::Refused {
        return moving::start(tx, group, &standby.node);
    }

    tx.expect_unchanged(&standby.id);
    lifecycle::cancel_all(tx, &group.volumes, "a standby is being promoted");
    let id = lifecycle::start_on(tx, group, OperationKind::Promotion(standby.id))?;
    lifecycle::hold_at_once(tx, &id)?;
    Ok(id)
}

/// Carries out a forced promotion, which holds its volumes from the start.
pub async fn run(attempt: &Attempt<'_>, standby: &CopyId) -> Result<(), Failure> {
    let volumes = &attempt.operation.volumes;
    let node = standby_node(&attempt.view(), standby)?;
    let copies = CopySet { id: standby.clone(), node, volumes: volumes.clone() };
    let old = attempt.source()?;

    attempt.hold_without_waiting().await?;
    attempt.announce(format!("fencing {}", node_name(&attempt.view(), &old)));
    let names = volumes.iter().cloned().collect();
    let fenced = fence::cut_off(attempt.store, attempt.term, &names, &old).await;
    fenced.map_err(|error| Failure::Transient(error.to_string()))?;

    // The services are down, and have nowhere else to go.
    match preserving::preserve(attempt, &copies).await {
        Err(Failure::Permanent(cause)) => {
            tracing::warn!(%standby, cause, "a promotion gives up the standby's history");
        }
        preserved => preserved?,
    }

    // The node may have committed a generation whose result never reached the leader.
    let generation = attempt.link.generation(&copies).await?;
    attempt.switch(&copies, generation, OldData::Diverged).await
}

/// Gives up if the node is lost too, because the hold would keep the tasks from any other copy.
fn standby_node(view: &Tables, standby: &CopyId) -> Result<NodeId, Failure> {
    let node = view.standbys().get(standby).and_then(|standby| view.node(&standby.node));
    match node {
        Some(node) if node.status.state == NodeState::Down => {
            Err(Failure::Permanent(format!("the standby's node {} is down", node.name())))
        }
        Some(node) => Ok(node.id.clone()),
        None => Err(Failure::Permanent("the standby was removed".into())),
    }
}
