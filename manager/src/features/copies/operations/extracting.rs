//! Opens an earlier state of a volume as a new volume on the node of its copy, for `volume revert --into`.
//!
//! 1. Record the new volume, and hold it, so that a service which names it meanwhile waits for its data.
//! 2. Have the node rebuild the chosen state in an incoming copy of the new volume.
//! 3. [Switch](super::switch), and pin the volume, so that tasks follow it.
//!
//! Invariant: the operation has only the new volume. It reads the other one's copy, and touches none of its tasks.

use std::num::NonZeroU64;

use proto::capabilities::Capability;
use proto::model::{
    CopyId, CopyPurpose, MountType, NodeState, OperationId, OperationKind, Revert, SideCopy, StackName,
    Volume, VolumeKind, VolumeName,
};
use proto::operation::Moment;
use raft_store::{Tables, Transaction};

use super::attempt::Attempt;
use super::describe::node_name;
use super::failure::Failure;
use super::{lifecycle, link, reverting};
use crate::error::Error;
use crate::features::copies::inventory::survey::Survey;
use crate::features::copies::state::side_copies::{self, CopySet, OldData};
use crate::rules::capabilities;
use crate::rules::volumes::edit;

const MAX_NAME_BYTES: usize = 128;

pub struct Order {
    pub source: VolumeName,
    pub copy: CopyId,
    /// `None`: the latest state of the copy.
    pub point: Option<NonZeroU64>,
    pub into: VolumeName,
}

impl Order {
    /// `group` has the volumes that were copied at the same instant.
    pub fn describe(&self, view: &Tables, moment: &Moment, group: &[VolumeName]) -> Vec<String> {
        let Self { source, into, .. } = self;
        let time = moment.taken_at.map_or_else(|| "an unknown time".into(), |time| time.to_string());
        let mut sentences = vec![format!(
            "{into} gets the data of {source} from {time}, from the {} copy on {}.",
            moment.kind, moment.place
        )];

        for other in group.iter().filter(|other| *other != source) {
            let arguments = match self.point {
                Some(_) => format!("--to {time} {other}"),
                None => format!("{other} {}", self.copy),
            };
            sentences.push(format!(
                "For {other} at the same instant, run \"swarmctl volume revert --into NAME {arguments}\"."
            ));
        }
        sentences.extend(owner(view, source, into).map(|stack| {
            format!("{into} joins stack {stack}, so \"swarmctl stack rm --volumes\" deletes it too.")
        }));
        sentences
    }
}

/// The new volume stays in the stack of its source if its name says so.
pub fn owner(view: &Tables, source: &VolumeName, into: &VolumeName) -> Option<StackName> {
    let stack = view.volumes().get(source)?.owner.clone();
    stack.filter(|stack| into.as_str().starts_with(&format!("{stack}_")))
}

/// The copy of only this volume.
pub fn source_copy(view: &Tables, source: &VolumeName, id: &CopyId) -> Result<CopySet, Error> {
    let found = CopySet::by_id(view, id).ok_or_else(|| Error::not_found("copy", id))?;
    let chosen = CopySet { volumes: vec![source.clone()], ..found };
    reverting::check_present(view, &chosen)?;
    Ok(chosen)
}

pub fn start(tx: &mut Transaction, order: &Order) -> Result<OperationId, Error> {
    let Order { source, into, .. } = order;
    let chosen = source_copy(tx, source, &order.copy)?;
    check_node(tx, &chosen)?;
    check_name(tx, into)?;

    let owner = owner(tx, source, into);
    let stack = reverting::stack_of(tx, &chosen).filter(|stack| Some(stack) == owner.as_ref());
    let side_copies = tx.volumes().get(into).map(|volume| volume.side_copies.clone()).unwrap_or_default();
    edit::save(tx, Volume { owner, side_copies, ..Volume::new(into.clone(), VolumeKind::Named) });

    let volumes = vec![into.clone()];
    let keep = side_copies::keep_time(tx, &volumes);
    let revert =
        Revert { copy: chosen.id, point: order.point, keep, consume: false, source: Some(source.clone()) };
    let id = lifecycle::start(tx, stack, volumes.clone(), OperationKind::Revert(revert))?;

    // After a failure, the janitor removes the volume's record together with this copy.
    CopySet { id: id.as_str().into(), node: chosen.node, volumes }.record(tx, CopyPurpose::Incoming);
    Ok(id)
}

fn check_node(view: &Tables, chosen: &CopySet) -> Result<(), Error> {
    capabilities::check(view, Capability::SafeData)?;
    let node = view.node(&chosen.node).ok_or_else(|| reverting::on_lost_machine(view, chosen))?;

    let obstacle = if node.status.state == NodeState::Down {
        "is down: bring it back"
    } else if !node.can(Capability::SafeData) {
        "runs a version without --into: upgrade it"
    } else {
        return Ok(());
    };
    Err(Error::Precondition(format!("node {} has the copy, but {obstacle}", node.name())))
}

pub fn check_name(view: &Tables, name: &VolumeName) -> Result<(), Error> {
    let text = name.as_str();
    let is_valid = (2..=MAX_NAME_BYTES).contains(&text.len())
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it));
    if !is_valid {
        return Err(Error::invalid("--into", name, "use 2 to 128 letters, digits, '_', '.' and '-'"));
    }

    let is_mounted = view.services().iter().any(|service| {
        service.spec.task.container.mounts_of(MountType::Volume).any(|mount| mount.source == text)
    });
    let is_awaited = view.volume_operations().by_volume(name).next().is_some();
    if is_mounted || is_awaited || view.volumes().get(name).is_some_and(|volume| !is_leftover(volume)) {
        return Err(Error::Exists { kind: "volume", name: text.into() });
    }
    Ok(())
}

/// Returns whether the record has no more than a failed attempt leaves.
fn is_leftover(volume: &Volume) -> bool {
    let is_remnant = |copy: &SideCopy| copy.purpose == CopyPurpose::Incoming || copy.is_discarded();
    let bare = Volume {
        meta: volume.meta,
        owner: volume.owner.clone(),
        side_copies: volume.side_copies.clone(),
        ..Volume::new(volume.id.clone(), VolumeKind::Named)
    };
    *volume == bare && volume.side_copies.iter().all(is_remnant)
}

/// Refuses the name of a volume that only a node knows, such as a standalone container's volume.
pub fn check_survey(view: &Tables, survey: &Survey, name: &VolumeName) -> Result<(), Error> {
    let Some((node, _)) = survey.volume(name).find(|(_, holding)| holding.exists) else { return Ok(()) };
    Err(Error::Precondition(format!(
        "node {} already has a volume {name}: choose another name",
        node_name(view, node)
    )))
}

pub(crate) async fn run(attempt: &Attempt<'_>, revert: &Revert, source: &VolumeName) -> Result<(), Failure> {
    let into = attempt.operation.volumes.first().ok_or_else(|| Error::not_found("volume", source))?;
    let result = Box::pin(fill(attempt, revert, source, into)).await;

    if let Err(Failure::Permanent(_)) = result {
        let clean_up = |tx: &mut Transaction| {
            reverting::discard_duplicate(tx, &attempt.operation.id);
            edit::change(tx, into, |volume| {
                if volume.current.is_none() {
                    volume.owner = None;
                }
            });
        };
        attempt.save(clean_up).await?;
    }
    result
}

async fn fill(
    attempt: &Attempt<'_>,
    revert: &Revert,
    source: &VolumeName,
    into: &VolumeName,
) -> Result<(), Failure> {
    let chosen = source_copy(&attempt.view(), source, &revert.copy)?;
    let node = link::reachable(&attempt.view(), &chosen.node)?.name().to_owned();
    if chosen.records(&attempt.view()).any(SideCopy::may_be_live) {
        return Err(Failure::Transient(format!("node {node} has not set that data aside yet")));
    }
    if attempt.view().volumes().get(into).is_some_and(|volume| volume.current.is_some()) {
        return Err(Failure::Permanent(format!("a service has started to use {into}: choose another name")));
    }

    attempt.hold_without_waiting().await?;
    let incoming = attempt.side_copies(&chosen.node, CopyPurpose::Incoming).await?;
    if !incoming.records(&attempt.view()).any(SideCopy::may_be_live) {
        attempt.announce(format!("rebuilding the data on {node}"));
        attempt.link.extract(&chosen, revert.point, &incoming.id, into).await?;
    }

    let generation = attempt.link.generation(&incoming).await?;
    let outcome = format!(
        "Volume {into} is ready on {node}. A service with \"--mount source={into},target=PATH\" runs there. \
         \"swarmctl volume rm --node {node} {into}\" deletes it."
    );
    let publish = |tx: &mut Transaction| {
        edit::change(tx, into, |volume| volume.is_pinned = true);
        lifecycle::edit(tx, &attempt.operation.id, |operation| operation.outcome.clone_from(&outcome));
    };
    attempt.switch_with(&incoming, generation, OldData::Replaced { keep: revert.keep }, publish).await
}
