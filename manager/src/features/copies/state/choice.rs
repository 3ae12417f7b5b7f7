//! Leaves it to a person which of several copies is the current one: words the question, and records the answer.
//!
//! Invariant: while a volume is undecided, no task that follows it gets a node, and no operation touches a copy.

use std::collections::BTreeMap;
use std::time::SystemTime;

use humantime::format_rfc3339_seconds;
use proto::capabilities::Capability;
use proto::model::{
    ActivationState, Candidate, CopyId, CopyPurpose, Node, NodeId, NodeState, SideCopy, Task, Volume,
    VolumeName,
};
use raft_store::{Tables, Transaction};

use super::group::{self, Group};
use super::side_copies;
use crate::error::Error;
use crate::rules::volumes::{affinity, disks, edit, listing};

/// Returns an undecided volume that the task follows.
pub fn awaited_by<'a>(view: &'a Tables, task: &Task) -> Option<&'a Volume> {
    if view.volumes().is_empty() {
        return None;
    }
    let mut volumes =
        affinity::of(view, task).into_iter().filter_map(|claim| view.volumes().get(&claim.name));
    volumes.find(|volume| volume.is_undecided()).map(|volume| &**volume)
}

/// Refuses anything that would read or replace one of the candidates.
pub fn check_made(view: &Tables, names: &[VolumeName]) -> Result<(), Error> {
    match side_copies::stored(view, names).find(|volume| volume.is_undecided()) {
        Some(volume) => Err(Error::Precondition(question(view, volume))),
        None => Ok(()),
    }
}

/// The [`facts`] and the [`remedy`], for an error.
pub fn question(view: &Tables, volume: &Volume) -> String {
    let facts = format!("{} waits for your choice: {}", listing::subject(volume), facts(view, volume));
    format!("{facts}; {}", remedy(view, volume)).replace('`', "\"")
}

pub fn facts(view: &Tables, volume: &Volume) -> String {
    let copies = Vec::from_iter(volume.candidates.iter().map(|candidate| describe(view, candidate)));
    format!("the restored swarm cannot tell which copy is current: {}", copies.join("; "))
}

fn describe(view: &Tables, candidate: &Candidate) -> String {
    let mut text = format!("on {}", disks::hostname(view, &candidate.place));
    if !is_ready(view, candidate) {
        text += &format!(", which {}", disks::condition(view, &candidate.place));
    }

    text += &match candidate.last_write.map(format_rfc3339_seconds) {
        Some(time) if candidate.may_have_later_writes => format!(", last written {time} or later"),
        Some(time) => format!(", last written {time}"),
        None => ", last write unknown".into(),
    };
    if let Some(time) = candidate.activated_at.map(format_rfc3339_seconds) {
        text += &format!(" (made current there at {time})");
    }
    text
}

/// Commands stand between backticks. None of them deletes anything.
pub fn remedy(view: &Tables, volume: &Volume) -> String {
    let command = |candidate: &Candidate| {
        format!("`swarmctl volume place {} {}`", volume.id, disks::hostname(view, &candidate.place))
    };
    let commands = Vec::from_iter(volume.candidates.iter().filter(|it| is_ready(view, it)).map(command));

    if commands.is_empty() {
        return "bring back one of these nodes, and then choose its copy".into();
    }
    format!("choose one, which keeps the others: {}", commands.join(" or "))
}

fn is_ready(view: &Tables, candidate: &Candidate) -> bool {
    disks::holder(view, &candidate.place).is_some_and(|node| node.status.state == NodeState::Ready)
}

/// Tells a person who has chosen the copy on `node` that another one was written later.
pub fn caution(view: &Tables, volume: &Volume, node: &Node) -> Option<String> {
    let newest = volume.candidates.first().filter(|newest| !disks::is_on(view, &newest.place, &node.id))?;
    let time = format_rfc3339_seconds(newest.last_write?);
    Some(format!("The copy on {} was written later, at {time}.", disks::hostname(view, &newest.place)))
}

/// Makes the copy on `node` current, for the volume and the undecided ones in its group. Returns the names of all.
pub fn make(tx: &mut Transaction, name: &VolumeName, node: &Node) -> Vec<VolumeName> {
    let group = group::of_volume(tx, name).ok();
    let is_offered = |volume: &&Volume| {
        volume.id != *name && volume.candidates.iter().any(|it| disks::is_on(tx, &it.place, &node.id))
    };
    let others = group.iter().flat_map(|group| side_copies::stored(tx, &group.volumes)).filter(is_offered);

    let mut names = vec![name.clone()];
    names.extend(others.map(|volume| volume.id.clone()));

    // The copies on one node share an id, so that a revert takes them together.
    let mut ids = BTreeMap::<NodeId, CopyId>::new();
    for mut volume in Vec::from_iter(side_copies::stored(tx, &names).cloned()) {
        volume.find_on(node);
        volume.former.retain(|copy| !disks::is_on(tx, copy, &node.id));
        for rejected in std::mem::take(&mut volume.candidates) {
            if may_set_aside(tx, &volume, &rejected, node) {
                let id = ids.entry(rejected.place.node.clone());
                let id = id.or_insert_with(|| CopyId::from_random(rand::random()));
                set_aside(tx, &mut volume, rejected, id.clone(), tx.now());
            }
        }
        edit::save(tx, volume);
    }

    if let Some(group) = group {
        lead_followers(tx, &group, node);
    }
    names
}

/// Any other copy stays in its place, as a former one.
fn may_set_aside(view: &Tables, volume: &Volume, candidate: &Candidate, chosen: &Node) -> bool {
    let is_able = |node: &Node| node.id != chosen.id && node.can(Capability::VolumeCopies);
    volume.kind.host_path().is_none() && view.node(&candidate.place.node).is_some_and(|node| is_able(node))
}

/// Has the janitor turn the data into a side copy that never expires.
fn set_aside(view: &Tables, volume: &mut Volume, rejected: Candidate, id: CopyId, now: SystemTime) {
    let node = &rejected.place.node;
    volume.former.retain(|copy| !disks::is_on(view, copy, node));
    // An operation that the snapshot has caught would set the same data aside, but only for a day.
    volume.side_copies.retain(|copy| copy.node() != node || !copy.may_be_live());

    let latest = rejected.activated_at.map_or(now, |activation| activation.max(now));
    let epoch = latest.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
    volume.side_copies.push(SideCopy {
        taken_at: rejected.last_write,
        activation: ActivationState::MayBeLive { retire_before: epoch + 1 },
        ..SideCopy::at(id, rejected.place, CopyPurpose::Found)
    });
}

/// Takes along the placements that have no data of their own. They would hold the tasks on the old node.
pub(crate) fn lead_followers(tx: &mut Transaction, group: &Group, node: &Node) {
    for name in &group.followers {
        edit::change(tx, name, |volume| {
            let is_nested_path = volume.kind.host_path().is_some();
            let has_own_data = volume.has_data() && !is_nested_path && !affinity::is_in_memory(volume);
            if !has_own_data && !volume.is_undecided() {
                volume.current.take_if(|copy| copy.node != node.id);
                volume.place_on(node);
            }
        });
    }
}
