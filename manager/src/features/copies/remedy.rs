//! Words the remedy for data that its node cannot provide. Every message about such data gets its commands here.
//!
//! Invariant: the newest standby or backup comes first, and starting without the data comes last.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use proto::model::{Backup, BackupOrigin, BackupState, NodeState, Volume};
use raft_store::Tables;

use super::backups::records;
use super::operations::describe::node_name;
use super::standbys::{promotion, status};
use super::state::destination;
use super::state::group::{self, Group};
use super::state::standbys::groups;
use crate::rules::timeline;
use crate::rules::volumes::{disks, listing};

/// What has happened to the current copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its node is down or was removed, or is about to be.
    NodeLost,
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
    listing::outage(view, volume)?;
    let offers = offers(view, volume, Cause::NodeLost, volume.meta.updated_at);
    let date = |as_of| format!("from {}", humantime::format_rfc3339_seconds(timeline::date(view, as_of)));
    (!offers.is_empty()).then(|| plain(&word(view, volume, Cause::NodeLost, &offers, date)))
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

    let is_down =
        disks::node_of(view, volume).is_some_and(|it| it.status.state == NodeState::Down && !it.has_left());
    choices.push(match cause {
        Cause::NodeLost if is_down => "bring back the node that has its data".into(),
        Cause::NodeLost => "let the machine that has its data join again".into(),
        Cause::Disappeared => "put the files back on the node".into(),
    });
    choices.push(format!("start with an empty volume: `swarmctl volume release {}`", quoted(volume)));

    let text = choices.join(". Or ");
    let (initial, rest) = text.split_at(1);
    format!("{}{rest}", initial.to_uppercase())
}

/// The newest comes first.
fn offers(view: &Tables, volume: &Volume, cause: Cause, now: SystemTime) -> Vec<Offer> {
    let mut offers =
        Vec::from_iter(standby(view, volume, now).into_iter().chain(backup(view, volume, cause, now)));
    offers.sort_by_key(|offer| Reverse(offer.as_of));
    offers
}

fn standby(view: &Tables, volume: &Volume, now: SystemTime) -> Option<Offer> {
    let group = groups::of(view, &volume.has_standby().then_some(volume)?.id)?;
    let standby = promotion::candidate(view, &group, None, now).ok()?;
    Some(Offer {
        as_of: standby.as_of?,
        action: format!("start on the standby on {}", node_name(view, &standby.node)),
        command: format!("swarmctl volume promote {}", quoted(volume)),
    })
}

fn backup(view: &Tables, volume: &Volume, cause: Cause, now: SystemTime) -> Option<Offer> {
    let mut backups = view.backups().newest_first();
    backups.retain(|it| {
        it.state == BackupState::Finished
            && it.origin != BackupOrigin::Imported
            && it.snapshot(&volume.id).is_some()
    });
    backups.first()?;

    let group = group::of_volume(view, &volume.id).ok()?;
    let has_group = |backup: &Backup| group.volumes.iter().all(|name| backup.snapshot(name).is_some());
    let backup = backups
        .into_iter()
        .max_by_key(|it| (has_group(it), !records::has_failed_verification(it), it.started_at))?;

    let place = match cause {
        Cause::NodeLost => format!(" --node {}", new_node(view, &group, now)),
        Cause::Disappeared => String::new(),
    };
    let id = backup.id.short();
    Some(Offer {
        as_of: backup.started_at,
        action: format!("restore backup {id}"),
        command: format!("swarmctl backup restore --volume {}{place} {id}", quoted(volume)),
    })
}

fn new_node<'a>(view: &'a Tables, group: &Group, now: SystemTime) -> &'a str {
    let Some(node) = destination::candidates(view, group, now).into_iter().next() else { return "NODE" };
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
