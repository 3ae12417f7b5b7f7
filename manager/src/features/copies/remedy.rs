//! Words the remedy for data that its node cannot provide. Every message about such data gets its commands here.
//!
//! Invariant: the newest standby or backup comes first, and starting without the data comes last.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::model::{
    Availability, Backup, BackupOrigin, BackupPart, BackupState, Node, NodeState, Task, Volume, VolumeCopy,
    VolumeName,
};
use raft_store::Tables;

use super::backups::records;
use super::operations::describe::node_name;
use super::standbys::{promotion, status};
use super::state::destination;
use super::state::standbys::groups;
use super::state::{group, per_node};
use crate::rules::placement::reach::own_copies;
use crate::rules::volumes::affinity::{self, Affinity};
use crate::rules::volumes::disks;
use crate::rules::{availability, placement, timeline};

/// The reason why the current copy is not available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its node is away, or was removed.
    NodeLost,
    /// Its node is about to be removed.
    NodeRemoval,
    /// Its node runs, but no longer has it.
    Disappeared,
}

/// A copy that can take the place of the current one.
struct Offer {
    as_of: SystemTime,
    action: String,
    command: String,
}

/// Commands stand between backticks.
pub fn for_lost_data(view: &Tables, volume: &Volume, cause: Cause, now: SystemTime) -> String {
    let offers = offers(view, volume, cause, now);
    word(view, volume, cause, &offers, |as_of| {
        format!("{} old", age(now.duration_since(as_of).unwrap_or_default()))
    })
}

/// Like [`for_lost_data`], for a text that is stored, and so has dates instead of ages. Returns `None` unless the volume's node is
/// lost, and a standby or a backup has the data.
pub fn for_waiting_task(view: &Tables, volume: &Volume) -> Option<String> {
    lost_copy(view, volume)?;
    let offers = offers(view, volume, Cause::NodeLost, volume.meta.updated_at);
    let date = |as_of| format!("from {}", humantime::format_rfc3339_seconds(timeline::date(view, as_of)));
    (!offers.is_empty()).then(|| plain(&word(view, volume, Cause::NodeLost, &offers, date)))
}

/// The copies without which the task does not start.
pub fn required_copies<'a>(view: &'a Tables, task: &Task) -> Vec<(&'a Volume, &'a VolumeCopy)> {
    let claims = affinity::of(view, task).into_iter().filter(|claim| claim.affinity == Affinity::Required);
    let volumes = claims.filter_map(|claim| view.volumes().get(&claim.name));
    let current = volumes.filter_map(|volume| Some((&**volume, volume.current.as_ref()?)));

    let own = own_copies(view, task).into_iter().filter(|own| own.affinity == Affinity::Required);
    current.chain(own.map(|own| (own.volume, own.place))).filter(|(_, copy)| copy.has_data).collect()
}

/// Returns whether the copy's node is down or was removed.
pub fn is_lost(view: &Tables, copy: &VolumeCopy) -> bool {
    disks::holder(view, copy).is_none_or(|node| node.status.state == NodeState::Down)
}

fn lost_copy<'a>(view: &Tables, volume: &'a Volume) -> Option<&'a VolumeCopy> {
    let mut in_use = volume.current.iter().chain(volume.slot_copies.iter().map(|copy| &copy.place));
    in_use.find(|copy| copy.has_data && is_lost(view, copy))
}

/// Puts the commands in quotes, for an error or a warning.
pub fn plain(remedy: &str) -> String {
    remedy.replace('`', "\"")
}

fn word(
    view: &Tables,
    volume: &Volume,
    cause: Cause,
    offers: &[Offer],
    when: impl Fn(SystemTime) -> String,
) -> String {
    let mut choices =
        Vec::from_iter(offers.iter().map(|Offer { as_of, action, command }| {
            format!("{action}, which is {}: `{command}`", when(*as_of))
        }));

    let node = lost_copy(view, volume).or(volume.current.as_ref()).and_then(|copy| disks::holder(view, copy));
    let may_return = node.is_some_and(|node| !node.has_left());
    choices.push(match cause {
        Cause::NodeLost if may_return => "bring back the node that has its data".into(),
        Cause::NodeLost | Cause::NodeRemoval => "let the machine that has its data join again".into(),
        Cause::Disappeared => "put the files back on the node".into(),
    });
    choices.push(format!("start with an empty volume: `swarmctl volume release {}`", quoted(volume)));

    let text = choices.join(". Or ");
    let (initial, rest) = text.split_at(1);
    format!("{}{rest}", initial.to_uppercase())
}

/// The newest comes first.
fn offers(view: &Tables, volume: &Volume, cause: Cause, now: SystemTime) -> Vec<Offer> {
    let backup = backup(view, volume, cause, now).or_else(|| backup_of_node(view, volume));
    let mut offers = Vec::from_iter(standby(view, volume, now).into_iter().chain(backup));
    offers.sort_by_key(|offer| Reverse(offer.as_of));
    offers
}

fn standby(view: &Tables, volume: &Volume, now: SystemTime) -> Option<Offer> {
    let group = volume.has_standby().then(|| groups::of(view, &volume.id))??;
    let promote = format!("swarmctl volume promote {}", quoted(volume));

    let Ok(standby) = promotion::candidate(view, &group, None, now) else {
        let mut complete = group.standbys(view).into_iter().filter(|it| group.missing_in(it).is_none());
        return complete.find_map(|standby| {
            let node = view.node(&standby.node).filter(|node| node.status.state == NodeState::Ready)?;
            let name = name_of(view, Some(node));
            (node.spec.availability != Availability::Active).then_some(Offer {
                as_of: standby.as_of?,
                action: format!(
                    "run `swarmctl node update --availability active {name}`, and start on its standby"
                ),
                command: promote.clone(),
            })
        });
    };
    Some(Offer {
        as_of: standby.as_of?,
        action: format!("start on the standby on {}", node_name(view, &standby.node)),
        command: promote,
    })
}

fn backup(view: &Tables, volume: &Volume, cause: Cause, now: SystemTime) -> Option<Offer> {
    let backups = Vec::from_iter(own_backups(view).filter(|it| it.snapshot(&volume.id).is_some()));
    backups.first()?;

    let group = group::of_volume(view, &volume.id).ok()?;
    let has_group = |backup: &Backup| group.volumes.iter().all(|name| backup.snapshot(name).is_some());
    let backup = backups
        .into_iter()
        .max_by_key(|it| (has_group(it), !records::has_failed_verification(it), it.started_at))?;

    let node = match cause {
        Cause::NodeLost | Cause::NodeRemoval => {
            Some(name_of(view, destination::candidates(view, &group, now).into_iter().next()))
        }
        Cause::Disappeared => None,
    };
    Some(restore(backup, &volume.id, node))
}

/// The lost node has had its own data under the volume's name.
fn backup_of_node(view: &Tables, volume: &Volume) -> Option<Offer> {
    let lost = lost_copy(view, volume)?;
    let is_wanted = |part: &BackupPart| {
        part.volume.split_node().is_some_and(|(name, _)| name == volume.id.as_str())
            && part.place.as_ref().is_some_and(|place| place.node == lost.node)
    };
    let saved =
        own_backups(view).filter_map(|it| Some((it, it.saved().find(|(part, _)| is_wanted(part))?.0)));
    let (backup, part) =
        saved.max_by_key(|(it, _)| (!records::has_failed_verification(it), it.started_at))?;

    // The restore must not replace the data of another replica.
    let services =
        Vec::from_iter(volume.slot_copies.iter().filter_map(|it| view.services().by_name(&it.service)));
    let mut nodes = view.nodes().iter().map(|node| &**node).filter(|node| node.can(Capability::SafeData));
    let node = nodes.find(|node| {
        availability::accepts_tasks(view, node)
            && volume.live_places().all(|copy| copy.node != node.id)
            && services.iter().all(|service| placement::is_eligible(view, &service.spec.task, node))
    });
    let mut offer = restore(backup, &part.volume, Some(name_of(view, node)));
    if per_node::is_bound_to_node(part) {
        offer.action = format!("fill a plain volume from backup {}", backup.id.short());
        offer.command.push_str(&format!(" --into {}-restored", volume.id));
    }
    Some(offer)
}

fn own_backups(view: &Tables) -> impl Iterator<Item = &Backup> {
    let backups = view.backups().iter().map(|backup| &**backup);
    backups.filter(|backup| backup.state == BackupState::Finished && backup.origin != BackupOrigin::Imported)
}

fn restore(backup: &Backup, volume: &VolumeName, node: Option<&str>) -> Offer {
    let id = backup.id.short();
    let volume = shell_word::quote(volume.as_str());
    let place = node.map(|node| format!(" --node {node}")).unwrap_or_default();
    Offer {
        as_of: backup.started_at,
        action: format!("restore backup {id}"),
        command: format!("swarmctl backup restore --volume {volume}{place} {id}"),
    }
}

/// Names the node for a command, or leaves the choice to the user.
fn name_of<'a>(view: &Tables, node: Option<&'a Node>) -> &'a str {
    let Some(node) = node else { return "NODE" };
    // A machine that has joined again leaves an entry with the same name behind.
    let has_namesake = view.nodes().iter().any(|other| other.id != node.id && other.name() == node.name());
    if has_namesake { node.id.as_str() } else { node.name() }
}

fn quoted(volume: &Volume) -> String {
    shell_word::quote(volume.id.as_str())
}

/// Seconds no longer matter after an hour.
fn age(age: Duration) -> String {
    status::rounded(if age < Duration::from_hours(1) { age } else { Duration::from_mins(age.as_secs() / 60) })
}
