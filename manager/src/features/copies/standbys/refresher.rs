//! Refreshes the standbys on the leader, and checks that their nodes could take over.
//!
//! 1. Record side copies for the volumes that have joined the group.
//! 2. Copy one instant of the data. If the tasks must stop for that, `stopped_refresh` does it.
//! 3. Thin out the standby's history.
//! 4. Check that nothing on its node is in the way of a promotion, and pull the images there.
//! 5. Record the new generation, unless the volumes have switched meanwhile.
//!
//! Invariant: unless the group has changed or its tasks must stop, a refresh writes only the standby, once.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::copy::Copied;
use proto::copy::copy_group::Mode;
use proto::model::{
    CopyId, CopyOptions, CopyPurpose, Expiry, History, OperationKind, OperationState, SideCopy, Standby,
    Volume, VolumeName,
};
use raft_store::{Kind, Store, Tables, Transaction};
use tokio::time::timeout;

use super::stopped_refresh;
use crate::features::copies::operations::describe::node_name;
use crate::features::copies::operations::failure::Failure;
use crate::features::copies::operations::link::Link;
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::features::copies::state::standbys::{records, retention};
use crate::infra::operation::{self, Due, Executor, Progress};
use crate::infra::reconcile::LeaderContext;

const RETRY_DELAY: Duration = Duration::from_secs(10);
/// A lasting failure, such as too long a pause, may disturb the tasks each time.
const LONG_RETRY_DELAY: Duration = Duration::from_mins(5);
/// A registry that hangs must not end the refreshes.
const PULL_TIMEOUT: Duration = Duration::from_mins(10);

pub async fn run(context: LeaderContext, link: Link) {
    let refresher = Refresher { store: context.store.clone(), link, pulled: Mutex::default() };
    operation::run(context, refresher).await;
}

struct Refresher {
    store: Store,
    link: Link,
    /// The images that each standby's node has pulled in this term. Registries limit their requests.
    pulled: Mutex<HashMap<CopyId, Vec<String>>>,
}

struct Refreshed {
    /// `None` if an operation has already recorded it.
    generation: Option<Generation>,
    history: Option<Box<History>>,
    /// The reason why the services could not start on the standby's node.
    obstacle: Option<Failure>,
}

struct Setback {
    failure: Failure,
    missing_volume: Option<VolumeName>,
}

impl From<Failure> for Setback {
    fn from(failure: Failure) -> Self {
        Self { failure, missing_volume: None }
    }
}

struct Generation {
    copies: CopySet,
    copied: Copied,
    as_of: SystemTime,
}

impl Executor for Refresher {
    const NAME: &'static str = "refreshes";
    const MAX_CONCURRENT: usize = 64;
    const WATCHES: &'static [Kind] = &[Kind::Standby, Kind::Volume, Kind::VolumeOperation];

    type Id = CopyId;
    type State = Arc<Standby>;
    type Output = Refreshed;
    type Error = Setback;

    fn list(&self, view: &Tables) -> Vec<(CopyId, Due)> {
        self.pulled.lock().retain(|id, _| view.standbys().get(id).is_some());

        let mut standbys = Vec::from_iter(view.standbys().iter().filter(|it| may_refresh(view, it)));
        standbys.sort_by_key(|standby| standby.meta.updated_at);

        let now = self.store.clock().now();
        standbys.iter().map(|standby| (standby.id.clone(), due(view, standby, now))).collect()
    }

    fn load(&self, view: &Tables, id: &CopyId) -> Option<Arc<Standby>> {
        view.standbys().get(id).filter(|standby| may_refresh(view, standby)).cloned()
    }

    async fn attempt(&self, standby: &Arc<Standby>, progress: &Progress<'_>) -> Result<Refreshed, Setback> {
        let group = group::of_volume(&self.store.view(), &standby.anchor).map_err(Failure::from)?;
        let copies =
            CopySet { id: standby.id.clone(), node: standby.node.clone(), volumes: group.volumes.clone() };
        self.record_new_members(&group, &copies, progress).await?;

        let refreshed = self.refresh(&group, &copies, progress).await;
        // After a failure too, since the history may take the room that the refresh needs.
        let history = self.thin(standby, &copies).await;

        match refreshed {
            Ok(generation) => Ok(Refreshed {
                generation,
                history,
                obstacle: self.prepare_node(standby, &group).await.err(),
            }),
            Err(failure) => Err(Setback { failure, missing_volume: self.missing_volume(&group).await }),
        }
    }

    fn complete(&self, standby: &Arc<Standby>, refreshed: &Refreshed, tx: &mut Transaction) {
        // After a switch in between, the generation shows data that is no longer current.
        let has_switched = tx.standbys().get(&standby.id).is_some_and(|it| it.volumes != standby.volumes);
        if let Some(Generation { copies, copied, as_of }) = &refreshed.generation {
            if has_switched {
                return;
            }
            records::record_refresh(tx, copies, copied, *as_of);
        }

        records::edit(tx, &standby.id, |standby| {
            standby.failure = refreshed.obstacle.as_ref().map(ToString::to_string);
            standby.missing_volume = None;
            standby.due_at = None;
            standby.history.clone_from(&refreshed.history);
        });
    }

    fn fail(&self, standby: &Arc<Standby>, setback: &Setback, tx: &mut Transaction) {
        let Setback { failure, missing_volume } = setback;
        let delay = match failure {
            Failure::Transient(_) => RETRY_DELAY,
            Failure::Permanent(_) => LONG_RETRY_DELAY,
        };
        let due_at = tx.now() + delay;

        records::edit(tx, &standby.id, |standby| {
            standby.failure = Some(failure.to_string());
            standby.missing_volume.clone_from(missing_volume);
            standby.due_at = Some(due_at);
        });
    }
}

impl Refresher {
    async fn record_new_members(
        &self,
        group: &Group,
        copies: &CopySet,
        progress: &Progress<'_>,
    ) -> Result<(), Failure> {
        let recorded = copies.records(&self.store.view()).filter(|copy| copy.expiry == Expiry::Never).count();
        if recorded == copies.volumes.len() {
            return Ok(());
        }

        let record = |tx: &mut Transaction| {
            group.pin(tx);
            copies.record(tx, CopyPurpose::Standby);
            // A volume that returns to the group continues its history.
            copies.edit(tx, |copy| {
                *copy = SideCopy::at(copy.id.clone(), copy.place.clone(), CopyPurpose::Standby);
            });
        };
        Ok(progress.save(record).await?)
    }

    async fn refresh(
        &self,
        group: &Group,
        copies: &CopySet,
        progress: &Progress<'_>,
    ) -> Result<Option<Generation>, Failure> {
        let options = side_copies::options(&self.store.view(), &group.volumes)?;
        match options {
            CopyOptions::Freeze(_) => self.copy(group, copies.clone()).await.map(Some),
            CopyOptions::Stop => {
                stopped_refresh::request(&self.store, progress, group, &copies.id).await.map(|()| None)
            }
        }
    }

    /// Returns `None` if the standby keeps no history.
    async fn thin(&self, standby: &Standby, copies: &CopySet) -> Option<Box<History>> {
        let policy = retention::of(&self.store.view(), standby)?;
        let state = self.link.thin(copies, policy).await;

        let was_cut_short = standby.history.as_ref().is_some_and(|history| history.is_cut_short());
        let history = History { policy, state: state.map_err(|failure| failure.to_string()) };
        if history.is_cut_short() && !was_cut_short {
            tracing::warn!(volume = %standby.anchor, "the history of a standby has reached its limit, and drops points early");
        }
        Some(Box::new(history))
    }

    async fn missing_volume(&self, group: &Group) -> Option<VolumeName> {
        let inspected = self.link.inspect(&group.node, &group.volumes).await.ok()?;
        let is_missing = |live: &proto::copy::LiveData| !live.exists && live.copy_refusal.is_empty();
        group
            .volumes
            .iter()
            .zip(&inspected.volumes)
            .find(|(_, live)| is_missing(live))
            .map(|(name, _)| name.clone())
    }

    async fn copy(&self, group: &Group, copies: CopySet) -> Result<Generation, Failure> {
        let start = self.store.clock().now();
        let copied = Box::pin(self.link.copy(&group.node, &copies, Mode::Frozen)).await?;
        let end = self.store.clock().now();

        // A source with a wrong clock must not make the standby look fresher than it is.
        let reported = copied.taken_at.and_then(|time| SystemTime::try_from(time).ok());
        // In a shutdown, even a small error could pass an earlier refresh off as the last one.
        let is_shutting_down =
            self.store.view().node(&group.node).is_some_and(|node| node.is_shutting_down());
        let as_of =
            reported.filter(|time| !is_shutting_down && (start..=end).contains(time)).unwrap_or(start);
        Ok(Generation { copies, copied, as_of })
    }

    /// Finds out now, and not in an emergency, what would keep the services from starting there.
    async fn prepare_node(&self, standby: &Standby, group: &Group) -> Result<(), Failure> {
        let inspected = self.link.inspect(&standby.node, &group.volumes).await?;
        let obstacle = inspected.volumes.iter().find_map(|live| obstacle(&self.store.view(), standby, live));
        if let Some(obstacle) = obstacle {
            return Err(Failure::Permanent(obstacle));
        }

        let images = images(&self.store.view(), group);
        if self.pulled.lock().get(&standby.id) != Some(&images) {
            let pulled = timeout(PULL_TIMEOUT, self.link.pull_images(&standby.node, &group.services)).await;
            pulled.map_err(|_| Failure::Transient("the images were not pulled in time".into()))??;
            self.pulled.lock().insert(standby.id.clone(), images);
        }
        Ok(())
    }
}

fn may_refresh(view: &Tables, standby: &Standby) -> bool {
    let is_held = view.volumes().get(&standby.anchor).is_some_and(|volume| volume.hold.is_some());
    let operation = view.volume_operations().active_on(&standby.anchor);
    let is_busy = operation.is_some_and(|operation| match &operation.kind {
        OperationKind::Refresh(_) => false,
        // The move itself may write to this standby.
        OperationKind::Move(order) if order.to.as_ref().is_none_or(|to| *to == standby.node) => {
            operation.state != OperationState::Switched
        }
        _ => is_held,
    });
    // A refresh would cancel the command that reads this standby.
    let mut active = view.volume_operations().unfinished().filter(|operation| operation.state.is_active());
    let is_busy = is_busy || active.any(|operation| operation.source_copy() == Some(&standby.id));

    let may_be_live = records::side_copy(view, standby).is_some_and(|copy| copy.may_be_live());
    let is_undecided =
        standby.volumes.keys().any(|it| view.volumes().get(it).is_some_and(|it| it.is_undecided()));
    // A copy within one node would not keep the history.
    let is_on_source = view.volumes().get(&standby.anchor).and_then(|it| it.node()) == Some(&standby.node);
    records::has_source(view, standby) && !is_undecided && !is_busy && !may_be_live && !is_on_source
}

fn due(view: &Tables, standby: &Standby, now: SystemTime) -> Due {
    let members = standby.volumes.keys().chain([&standby.anchor]);
    let intervals = members.filter_map(|name| Some(view.volumes().get(name)?.standby.as_ref()?.interval));
    let interval = intervals.min().unwrap_or(LONG_RETRY_DELAY);

    // An attempt would only add its failure to the log.
    if !records::is_reachable(view, &standby.anchor) || !records::is_ready(view, &standby.node) {
        return Due::In(interval.min(RETRY_DELAY));
    }

    let regular = standby.meta.updated_at + interval;
    let due_at = standby.due_at.map_or(regular, |early| early.min(regular));
    due_at.duration_since(now).ok().filter(|left| !left.is_zero()).map_or(Due::Now, Due::In)
}

/// Says why the standby's node would refuse to activate the copy of this volume.
fn obstacle(view: &Tables, standby: &Standby, live: &proto::copy::LiveData) -> Option<String> {
    let name = live.name.as_str();
    let node = node_name(view, &standby.node);
    let is_known = |volume: &Volume| {
        let retiring = volume.side_copies.iter().filter(|copy| copy.may_be_live());
        volume.copies().chain(retiring.map(|copy| &copy.place)).any(|copy| copy.node == standby.node)
    };

    let volume = view.volumes().get(&name.into())?;
    if !live.swap_refusal.is_empty() {
        return Some(format!("node {node}: {}", proto::printable::abridged(&live.swap_refusal)));
    }
    let is_in_the_way = live.exists && !live.is_empty && !is_known(volume);
    is_in_the_way.then(|| format!("node {node} has other data as {name}, which is in the way of a promotion"))
}

fn images(view: &Tables, group: &Group) -> Vec<String> {
    let containers =
        group.services.iter().filter_map(|id| view.service(id)).map(|it| &it.spec.task.container);
    containers.flat_map(|it| it.files_images().chain([it.image.as_str()])).map(String::from).collect()
}
