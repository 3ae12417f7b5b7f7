//! Cleans up after operations, whenever the nodes are ready for it. Each side copy needs at most one `Chore` at a time:
//!
//! | the copy | its node | chore |
//! |---|---|---|
//! | may be live, and no operation will activate it | is ready | set the data aside |
//! | has expired or was discarded, and no operation needs it | is ready | delete it, and then its record |
//! | has expired or was discarded, and no operation needs it | was removed | forget it |
//!
//! Invariant: only recorded copies are deleted, and none expires while it may be the only data left. After a
//! restore, nothing is touched until the nodes have listed their data, and the current copy is certain.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use proto::Clock;
use proto::copy::command::Kind as Command;
use proto::copy::{Remove, SetAside};
use proto::model::{CopyId, CopyPurpose, Expiry, NodeId, NodeState, OperationState, SideCopy, Volume};
use raft_store::{Kind, Store, Tables, Transaction};

use super::describe::{node_name, volume_names};
use super::failure::Failure;
use super::found;
use super::link::Link;
use super::retirement::Retirement;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::infra::operation::{self, Due, Executor, Progress};
use crate::infra::reconcile::LeaderContext;
use crate::rules::timeline;
use crate::rules::volumes::{disks, listing};

/// A failure is not worth an entry in the log, so the chore keeps its slot for this time instead.
const RETRY_PAUSE: Duration = Duration::from_secs(3);
const LONG_RETRY_PAUSE: Duration = Duration::from_mins(5);

pub async fn run(context: LeaderContext, link: Link) {
    let janitor = Janitor { store: context.store.clone(), link, clock: context.clock.clone() };
    operation::run(context, janitor).await;
}

struct Janitor {
    store: Store,
    link: Link,
    clock: Clock,
}

enum Chore {
    Retire(Retirement),
    /// The node was lost with its swarm, whose recovery has dropped the records of its side copies.
    ListAndRetire(NodeId, Retirement),
    Remove(CopySet, Remove, Reason),
    /// The node was removed from the swarm.
    Forget(CopySet),
}

/// The reason for a deletion, for the log.
#[derive(Clone, Copy)]
enum Reason {
    /// A user has asked for it, or whatever needed the copy has ended.
    Discarded(CopyPurpose),
    Expired(CopyPurpose, SystemTime),
}

impl Executor for Janitor {
    const NAME: &'static str = "janitor of side copies";
    const MAX_CONCURRENT: usize = 64;
    const WATCHES: &'static [Kind] = &[Kind::Volume, Kind::VolumeOperation, Kind::Node, Kind::Timeline];

    type Id = CopyId;
    type State = Chore;
    type Output = SetAside;
    type Error = Failure;

    fn list(&self, view: &Tables) -> Vec<(CopyId, Due)> {
        if disks::awaited_node(view).is_some() {
            return Vec::new();
        }

        let mut times = BTreeMap::<&CopyId, SystemTime>::new();
        for volume in view.volumes().with_side_copies() {
            for copy in &volume.side_copies {
                let Some(at) = due_at(view, volume, copy) else { continue };
                times.entry(&copy.id).and_modify(|earliest| *earliest = at.min(*earliest)).or_insert(at);
            }
        }

        let due = |at: SystemTime| at.duration_since(self.clock.now()).ok().filter(|left| !left.is_zero());
        times.into_iter().map(|(id, at)| (id.clone(), due(at).map_or(Due::Now, Due::In))).collect()
    }

    fn load(&self, view: &Tables, id: &CopyId) -> Option<Chore> {
        let mut copies = CopySet::by_id(view, id)?;
        copies.volumes.retain(|name| {
            let at = view.volumes().get(name).and_then(|volume| due_at(view, volume, volume.side_copy(id)?));
            at.is_some_and(|at| at <= self.clock.now())
        });

        if copies.volumes.is_empty() {
            None
        } else if view.node(&copies.node).is_none() {
            Some(Chore::Forget(copies))
        } else if let Some(retirement) = Retirement::of(view, &copies.node, &copies.volumes, |it| it == id) {
            let has_returned = copies.records(view).any(side_copies::was_lost_with_swarm);
            Some(if has_returned {
                Chore::ListAndRetire(copies.node, retirement)
            } else {
                Chore::Retire(retirement)
            })
        } else {
            let command = Remove { copies: copies.refs(view) };
            let reason = Reason::of(copies.records(view).next()?);
            Some(Chore::Remove(copies, command, reason))
        }
    }

    async fn attempt(&self, chore: &Chore, progress: &Progress<'_>) -> Result<SetAside, Failure> {
        let result = match chore {
            Chore::Retire(retirement) => retirement.send(&self.link).await,
            Chore::ListAndRetire(node, retirement) => {
                let states = found::list(&self.link, &self.store.view(), node).await.unwrap_or_default();
                progress.save(|tx| found::record(tx, node, &states)).await?;
                retirement.send(&self.link).await
            }
            Chore::Remove(copies, command, reason) => self.remove(copies, command, *reason).await,
            Chore::Forget(copies) => {
                let volumes = volume_names(&copies.volumes);
                tracing::info!(copy = %copies.id, volumes, "forgetting a copy, since its node was removed");
                Ok(SetAside::default())
            }
        };

        if let Err(failure) = &result {
            tracing::warn!(%failure, "cannot clean up a side copy yet");
            let is_lasting = matches!(failure, Failure::Permanent(_));
            tokio::time::sleep(if is_lasting { LONG_RETRY_PAUSE } else { RETRY_PAUSE }).await;
        }
        result
    }

    fn complete(&self, chore: &Chore, answer: &SetAside, tx: &mut Transaction) {
        match chore {
            Chore::Retire(retirement) | Chore::ListAndRetire(_, retirement) => retirement.record(tx, answer),
            Chore::Remove(copies, ..) | Chore::Forget(copies) => forget(tx, copies),
        }
    }

    fn fail(&self, _: &Chore, _: &Failure, _: &mut Transaction) {}
}

impl Janitor {
    async fn remove(&self, copies: &CopySet, command: &Remove, reason: Reason) -> Result<SetAside, Failure> {
        self.link.call(&copies.node, Command::Remove(command.clone())).await?;

        let volumes = volume_names(&copies.volumes);
        let node = node_name(&self.store.view(), &copies.node);
        tracing::info!(copy = %copies.id, volumes, node, %reason, "deleted a copy");
        Ok(SetAside::default())
    }
}

impl Reason {
    fn of(copy: &SideCopy) -> Self {
        match copy.expiry {
            Expiry::At(at) => Self::Expired(copy.purpose, at),
            Expiry::Never | Expiry::Discarded => Self::Discarded(copy.purpose),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Discarded(purpose) => write!(f, "the {purpose} copy was discarded"),
            Self::Expired(purpose, at) => {
                write!(f, "the {purpose} copy has expired at {}", humantime::format_rfc3339_seconds(*at))
            }
        }
    }
}

/// The time at which the copy needs the janitor, unless something has to happen first.
fn due_at(view: &Tables, volume: &Volume, copy: &SideCopy) -> Option<SystemTime> {
    let node = view.node(copy.node());
    let is_away = node.is_some_and(|node| node.status.state != NodeState::Ready || node.owes_inventory);
    if is_away || volume.is_undecided() {
        return None;
    }

    let mut operations = view.volume_operations().by_volume(&volume.id);
    if copy.may_be_live() && node.is_some() {
        // Only a copy that an operation has tried to activate has a generation, and it may try again.
        let may_activate = |state: OperationState| match state {
            OperationState::Queued => copy.generation > 0,
            state => state != OperationState::Switched,
        };
        return (!operations.any(|operation| may_activate(operation.state)))
            .then_some(SystemTime::UNIX_EPOCH);
    }

    let is_needed = operations.any(|operation| operation.state.is_active())
        || view.volume_operations().unfinished().any(|operation| operation.source_copy() == Some(&copy.id));
    let may_be_last =
        copy.purpose.is_kept() && (listing::outage(view, volume).is_some() || !volume.has_data());
    match copy.expiry {
        Expiry::Discarded if !is_needed => Some(SystemTime::UNIX_EPOCH),
        // Without a timeline, the clock decides at the time that is returned.
        Expiry::At(at) if !is_needed && !may_be_last => timeline::has_expired(view, copy, at).then_some(at),
        _ => None,
    }
}

/// Also removes the records of volumes that have stayed only for these copies.
fn forget(tx: &mut Transaction, copies: &CopySet) {
    if copies.has_purpose(tx, CopyPurpose::Checkpoint) {
        side_copies::expire_checkpoints(tx, |_, id| *id == copies.id);
    }
    copies.forget(tx);

    for name in &copies.volumes {
        let is_blank = |volume: &Volume| {
            *volume == Volume { meta: volume.meta, ..Volume::new(name.clone(), volume.kind.clone()) }
        };
        let is_awaited = tx.volume_operations().by_volume(name).next().is_some();
        if !is_awaited && tx.volumes().get(name).is_some_and(|volume| is_blank(volume)) {
            tx.remove(name);
        }
    }
}
