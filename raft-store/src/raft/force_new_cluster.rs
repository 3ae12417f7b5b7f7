//! Makes a new group with one member, from the state of the surviving member of a lost group or from a backup.
//!
//! All entries in the log of the survivor count, including those that may not have been committed. So every
//! acknowledged change that this member received is kept, and no change is kept that was reported as failed. If the log
//! is damaged, the entries before the damage count.
//!
//! The new group continues at indexes that neither the lost members nor an earlier forced group can have reached, since
//! nodes and clients ignore a state that seems older than the one they know. Its only member has a new Raft id, so that
//! members of the old group cannot take it for one of theirs.
//!
//! Invariant: after a power failure at any time, the directory holds either the old group or the new one.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use openraft::entry::RaftEntry as _;

use crate::error::Error;
use crate::ids::{RaftId, Term};
use crate::options::Options;
use crate::raft_types::codec::{put_log_id, put_vote};
use crate::raft_types::{Address, LogId, Members, Payload, SnapshotMeta, StoredMembers, Vote, log_id, term};
use crate::state::machine::{Outcome, Position, ReplicatedState};
use crate::storage::disk::{self, at};
use crate::storage::hard_state::{self, HardState};
use crate::storage::key::{DataKey, Envelope};
use crate::storage::log;
use crate::storage::snapshot::Snapshots;
use crate::transaction::Transaction;
use crate::watch::View;

/// The distance from the last known index to the first new one. Lost members cannot have written so many entries that
/// this member does not know.
const INDEX_GAP: u64 = 1 << 32;

/// The start of 2020, as the time since the start of 1970. Counting from there leaves room for 136 years of seconds in
/// 32 bits.
const CLOCK_EPOCH: Duration = Duration::from_secs(1_577_836_800);

/// The state that a new group starts with, and the last term before it.
pub(crate) struct InitialState {
    pub(crate) state: ReplicatedState,
    pub(crate) term: Term,
}

/// The readable state of a member whose files may be damaged.
pub(crate) struct SalvagedState {
    pub(crate) initial: InitialState,
    /// The number of entries that are missing, or cannot be used since the damage is before them.
    pub(crate) lost: u64,
    pub(crate) members: Option<Members>,
}

/// Reads the state of the member in `dir`, which must not be open. Changes nothing.
pub(crate) fn salvage(dir: &Path, seal: Envelope) -> Result<SalvagedState, Error> {
    let key = DataKey::load(&dir.join("data-key"), seal)?;
    let (mut last, mut state, mut members) = (None, ReplicatedState::default(), None);
    if let Some(loaded) = Snapshots::new(dir, key.clone())?.load_sound()? {
        (last, state) = (loaded.meta.last_log_id, loaded.state);
        members = Some(loaded.meta.last_membership.membership().clone());
    }
    let next = last.map_or(0, |last: LogId| last.index + 1);
    let log = log::salvage(dir, &key, next)?;
    for entry in log.entries {
        let id = entry.log_id();
        last = Some(id);
        match entry.payload {
            Payload::Normal(command) => {
                let proposal = command.proposal().map_err(|error| Error::Raft(error.to_string()))?;
                state.apply(proposal, Position { index: id.index, term: term(&id) });
            }
            Payload::Blank | Payload::Membership(_) => state.tables.set_index(id.index),
        }
    }
    // A vote that cannot be read binds only the old member.
    let hard_state = hard_state::load(&dir.join("raft-state")).ok().flatten().unwrap_or_default();
    let voted = hard_state.vote.map_or(0, |vote| vote.term);
    let term = Term(voted.max(last.map_or(0, |last| term(&last).0)));
    let next = last.map_or(0, |last| last.index + 1);
    let lost = log.lost.max(hard_state.end.saturating_sub(next));
    Ok(SalvagedState { initial: InitialState { state, term }, lost, members: log.members.or(members) })
}

/// Reads the state with which a new group can begin. If the member was damaged, and the others were lost before they could
/// send it their state, that is the state in its files in `damaged`.
pub(crate) fn read_surviving_state(options: &Options, damaged: &Path) -> Result<InitialState, Error> {
    let mut salvaged = salvage(&options.dir, options.seal.clone())?;
    if salvaged.initial.state.tables.cluster().is_none() && damaged.exists() {
        salvaged = salvage(damaged, options.seal.clone())?;
    }
    let SalvagedState { initial, lost, .. } = salvaged;
    if initial.state.tables.cluster().is_none() {
        return Err(Error::Raft(
            "this manager has never received the state of the swarm, or has lost it: nothing can be restored \
             from it"
                .into(),
        ));
    }
    if lost > 0 {
        tracing::warn!(lost, "the log is damaged: continuing without the entries after the damage");
    }
    Ok(initial)
}

/// Makes the group in the directory of the options, in place of its contents.
pub(crate) fn create_group(
    options: &Options,
    initial: InitialState,
    change: impl FnOnce(&mut Transaction, RaftId),
) -> Result<(), Error> {
    let raft_id: RaftId = rand::random();
    let term = Term(initial.term.0 + 1);
    let state = apply_change(initial.state, term, options.clock.now(), |tx| change(tx, raft_id))?;
    let last = log_id(term, state.tables.index());

    let made = staging_dir(&options.dir);
    discard(&made)?;
    disk::create_dir(&made)?;
    let key = copy_key(options, &made)?;
    write(&made, key, &state, last, (raft_id, address(options)))?;
    swap(&made, &options.dir)?;
    discard(&made)
}

/// Removes the files of an interrupted attempt.
pub(crate) fn remove_unfinished(dir: &Path) -> Result<(), Error> {
    discard(&staging_dir(dir))
}

fn apply_change(
    mut state: ReplicatedState,
    term: Term,
    now: SystemTime,
    change: impl FnOnce(&mut Transaction),
) -> Result<ReplicatedState, Error> {
    let index = first_index(state.tables.index(), now);
    // Proposals to the old group must not be applied in the new one.
    state.answered = Default::default();
    state.answered.horizon = index;
    let mut transaction = Transaction::new(View::from(state.tables.clone()), now);
    change(&mut transaction);
    state.tables.set_index(index);
    if let Some(mut proposal) = transaction.into_proposal(rand::random(), None) {
        proposal.base = index;
        let (outcome, _) = state.apply(proposal, Position { index, term });
        if !matches!(outcome, Outcome::Applied { .. }) {
            return Err(Error::Raft("the state of the swarm cannot be changed for the new cluster".into()));
        }
    }
    Ok(state)
}

/// Returns the first index of a new group whose state has reached `index`. It is higher than the indexes that lost
/// members can have reached, and than the clock counted in units of 2⁻³² s.
///
/// No group writes 2³² entries a second. So a group that is made later has higher indexes than an earlier one, even if
/// both are made from the same backup.
fn first_index(index: u64, now: SystemTime) -> u64 {
    let since = now.duration_since(UNIX_EPOCH + CLOCK_EPOCH).unwrap_or_default();
    let seconds = since.as_secs().min(u32::MAX.into());
    // The nanoseconds are multiplied by 4, so that they use 32 bits.
    let by_clock = seconds << 32 | u64::from(since.subsec_nanos()) << 2;
    by_clock.max(index.saturating_add(INDEX_GAP))
}

fn address(options: &Options) -> Address {
    Address { node_id: options.node_id.to_string(), addr: options.addr.clone() }
}

fn write(
    dir: &Path,
    key: DataKey,
    state: &ReplicatedState,
    last: LogId,
    (raft_id, address): (RaftId, Address),
) -> Result<(), Error> {
    let nodes = BTreeMap::from([(raft_id, address)]);
    let members = Members::new(vec![[raft_id].into()], nodes);
    let members = members.map_err(|error| Error::Raft(error.to_string()))?;
    let meta =
        SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembers::new(Some(last), members) };
    let snapshots = Snapshots::new(dir, key)?;
    snapshots.keep(&meta, snapshots.build(&meta, state)?, 0)?;
    // Raft expects a vote that is not older than the log.
    let vote = Some(put_vote(&Vote::new(term(&last).0, raft_id)));
    let state = HardState { raft_id, vote, purged: Some(put_log_id(&last)), end: 0 };
    Ok(hard_state::save(&dir.join("raft-state"), &state)?)
}

/// Copies the data key, which the new group continues to use.
fn copy_key(options: &Options, to: &Path) -> Result<DataKey, Error> {
    let (from, to) = (options.dir.join("data-key"), to.join("data-key"));
    match std::fs::read(&from) {
        Ok(bytes) => disk::write_atomically(&to, &zeroize::Zeroizing::new(bytes))?,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(at(&from)(error).into()),
    }
    Ok(DataKey::load(&to, options.seal.clone())?)
}

/// Exchanges `made` and `dir` in one atomic step.
fn swap(made: &Path, dir: &Path) -> Result<(), Error> {
    if !dir.exists() {
        return Ok(disk::rename(made, dir)?);
    }
    let exchange = RenameFlags::RENAME_EXCHANGE;
    renameat2(AT_FDCWD, made, AT_FDCWD, dir, exchange).map_err(|error| at(dir)(error.into()))?;
    dir.parent().map_or(Ok(()), disk::sync_dir)?;
    Ok(())
}

fn staging_dir(dir: &Path) -> PathBuf {
    dir.with_extension("new")
}

pub(crate) fn discard(dir: &Path) -> Result<(), Error> {
    match std::fs::remove_dir_all(dir) {
        // The directory is the mount point of a disk. It is empty now.
        Err(error) if error.kind() == ErrorKind::ResourceBusy => Ok(()),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(at(dir)(error).into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_group_starts_at_higher_indexes_than_an_earlier_one_can_reach() {
        let at = |nanos| UNIX_EPOCH + CLOCK_EPOCH + Duration::from_nanos(nanos);
        let day = 24 * 3600 * 1_000_000_000;
        let moments = [day, day + 1, day + 999_999_999, day + 1_000_000_000, 9 * day, 30_000 * day];
        for index in [0, 7, 1 << 40] {
            let begun = moments.map(|nanos| first_index(index, at(nanos)));
            assert!(begun.is_sorted_by(|one, other| one < other), "{begun:?}");
        }
        // Also higher than the entries that were written in the meantime, at a million a second.
        let (first, later) = (first_index(0, at(day)), day + 5_000_000_000);
        assert!(first_index(0, at(later)) > first + 5_000_000);
    }

    #[test]
    fn new_indexes_are_beyond_the_lost_members_even_with_a_wrong_clock() {
        let index = 1 << 63;
        for clock in [UNIX_EPOCH, UNIX_EPOCH + CLOCK_EPOCH, UNIX_EPOCH + 2 * CLOCK_EPOCH] {
            assert_eq!(first_index(index, clock), index + INDEX_GAP, "{clock:?}");
        }
        assert_eq!(first_index(5, UNIX_EPOCH), 5 + INDEX_GAP);
        assert!(first_index(5, UNIX_EPOCH + Duration::from_secs(1 << 40)) > 1 << 63);
    }
}
