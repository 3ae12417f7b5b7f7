//! Puts all earlier states of a volume on one timeline, and finds the one for a revert to a time.
//!
//! The points of a history are not in the store, so this asks the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use proto::copy::Point;
use proto::model::{BackupState, CopyId, CopyPurpose, NodeId, SideCopy, Volume, VolumeName};
use proto::operation::{HistoryResponse, Moment};
use raft_store::Tables;
use tokio::time::timeout;

use super::describe::{node_name, volume_names};
use super::failure::Failure;
use super::link::Link;
use super::reverting;
use crate::error::Error;
use crate::features::copies::state::side_copies::CopySet;
use crate::features::copies::state::standbys::retention;
use crate::rules::timeline;
use crate::rules::volumes::disks;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Moments {
    /// The oldest first.
    moments: Vec<Moment>,
    /// Says which histories are missing from it.
    gaps: Vec<String>,
}

impl Moments {
    /// Has only what a revert can bring back.
    pub async fn of_copies(link: &Link, view: &Tables, volume: &Volume) -> Self {
        let mut copies = Vec::from_iter(volume.side_copies.iter().filter(|copy| is_listed(view, copy)));
        // The standby comes first, so that it stands for the points which its duplicate has too.
        copies.sort_by_key(|copy| copy.purpose != CopyPurpose::Standby);
        let answers = join_all(copies.iter().map(|copy| points(link, view, &volume.id, copy))).await;

        let mut found = Self { moments: Vec::new(), gaps: Vec::new() };
        let mut seen = BTreeSet::new();
        for (copy, answer) in copies.into_iter().zip(answers) {
            let whole = of_copy(view, copy);
            match answer {
                Ok(points) if points.is_empty() => found.moments.push(whole),
                Ok(mut points) => {
                    points.retain(|point| seen.insert((copy.node(), point.number)));
                    found.moments.extend(points.iter().map(|point| of_point(view, &whole, point)));
                }
                Err(failure) => {
                    found.gaps.push(format!("the history on {} is left out: {failure}", whole.place));
                    found.moments.push(whole);
                }
            }
        }
        found.sort();
        found
    }

    /// Adds the backups, and the sizes that the nodes have to measure.
    pub async fn into_listing(mut self, link: &Link, view: &Tables, volume: &Volume) -> HistoryResponse {
        let is_unmeasured =
            |copy: &&SideCopy| self.moments.iter().any(|it| it.id == copy.id.as_str() && it.point == 0);
        let nodes = BTreeSet::from_iter(volume.side_copies.iter().filter(is_unmeasured).map(SideCopy::node));
        let answers = join_all(nodes.into_iter().map(|node| sizes(link, node, &volume.id))).await;

        let sizes = BTreeMap::from_iter(answers.into_iter().flatten());
        for moment in self.moments.iter_mut().filter(|moment| moment.point == 0) {
            moment.size_bytes = sizes.get(&moment.id).copied();
        }

        self.moments.extend(backups(view, &volume.id));
        self.sort();
        self.round_times();

        let mut previous = None;
        for moment in &mut self.moments {
            let Some(size) = moment.size_bytes.map(u64::cast_signed) else { continue };
            moment.growth_bytes = previous.replace(size).map(|previous| size.saturating_sub(previous));
        }
        HistoryResponse { moments: self.moments, warnings: self.gaps, plan: String::new() }
    }

    /// Answers with the latest moment that is not after `time`, and with what a revert to it would do.
    pub async fn choose(
        mut self,
        link: &Link,
        view: &Tables,
        name: &VolumeName,
        time: SystemTime,
    ) -> Result<HistoryResponse, Error> {
        let index = self.position(name, time)?;
        let chosen = &self.moments[index];

        let selection = select(link, view, name, &chosen.id.as_str().into(), chosen.point).await?;
        let plan = describe(chosen, self.moments.get(index + 1), &selection);
        Ok(HistoryResponse { moments: vec![chosen.clone()], warnings: self.gaps, plan })
    }

    /// Returns the latest moment that is not after `time`, and warnings about the histories that were not seen.
    pub fn up_to(mut self, name: &VolumeName, time: SystemTime) -> Result<(Moment, Vec<String>), Error> {
        let index = self.position(name, time)?;
        Ok((self.moments.swap_remove(index), self.gaps))
    }

    /// Also rounds the times, as they are listed.
    fn position(&mut self, name: &VolumeName, time: SystemTime) -> Result<usize, Error> {
        let index = self.moments.iter().rposition(|moment| instant(moment).is_some_and(|at| at <= time));
        self.round_times();

        let chosen = index.map(|index| &self.moments[index]);
        // An unseen point may be much closer than any other kind of copy.
        if let Some(gap) = self.gaps.first().filter(|_| chosen.is_none_or(|moment| moment.point == 0)) {
            return Err(Error::Precondition(format!("cannot tell which moment comes closest, since {gap}")));
        }
        index.ok_or_else(|| self.too_early(name, time))
    }

    fn too_early(&self, name: &VolumeName, time: SystemTime) -> Error {
        let oldest = match self.moments.iter().find_map(|moment| moment.taken_at) {
            Some(oldest) => format!("its oldest copy is from {oldest}"),
            None => "it has no standby or other copy".into(),
        };
        Error::Precondition(format!(
            "volume {name} cannot return to {}, since {oldest}: \"swarmctl volume history {name}\" also lists its \
             backups",
            humantime::format_rfc3339_seconds(time)
        ))
    }

    fn sort(&mut self) {
        self.moments.sort_by_key(instant);
    }

    /// Rounds each time up to a second, or less if it would otherwise reach the next moment.
    fn round_times(&mut self) {
        let mut next = None;
        for moment in self.moments.iter_mut().rev() {
            let Some(exact) = instant(moment) else { continue };
            let mut rounded = [Duration::from_secs(1), Duration::from_millis(1)]
                .into_iter()
                .map(|unit| round_up(exact, unit));
            let shown = rounded.find(|time| next.is_none_or(|next| *time < next)).unwrap_or(exact);

            moment.taken_at = Some(shown.into());
            next = Some(exact);
        }
    }
}

/// The latest state of one copy.
pub fn latest_of(view: &Tables, volume: &Volume, id: &CopyId) -> Result<Moment, Error> {
    volume.side_copy(id).map(|copy| of_copy(view, copy)).ok_or_else(|| Error::not_found("copy", id))
}

/// The volumes that a revert to a copy concerns.
pub struct Selection {
    pub copies: CopySet,
    /// Those that must change nodes with the others, but that the point lacks. They get the copy's latest state.
    absent: Vec<VolumeName>,
}

/// `point` is 0 for the latest state of the copy.
pub async fn select(
    link: &Link,
    view: &Tables,
    name: &VolumeName,
    id: &CopyId,
    point: u64,
) -> Result<Selection, Error> {
    let mut copies = with_history(view, name, id)?;
    if point == 0 {
        let mut copies = reverting::made_with(view, name, id)?;
        if copies.has_purpose(view, CopyPurpose::History) {
            copies.volumes.retain(|other| !reverting::serves_others(view, name, other));
        }
        return Ok(Selection { copies, absent: Vec::new() });
    }

    let points = link.points(&copies).await.map_err(|failure| Error::Precondition(failure.to_string()))?;
    let point = points.iter().find(|it| it.number == point).ok_or_else(|| {
        Error::Precondition(format!(
            "that point has just left the history: see \"swarmctl volume history {name}\""
        ))
    })?;

    let lacking = point.absent.iter().filter_map(|index| copies.volumes.get(*index as usize).cloned());
    let (absent, staying): (Vec<_>, Vec<_>) =
        lacking.partition(|other| reverting::moves_with(view, name, other, &copies.node));
    copies.volumes.retain(|other| !staying.contains(other) && !reverting::serves_others(view, name, other));
    copies.volumes.sort();
    Ok(Selection { copies, absent })
}

/// All volumes that have the copy, and `first` before the others.
fn with_history(view: &Tables, first: &VolumeName, id: &CopyId) -> Result<CopySet, Error> {
    let mut copies = CopySet::by_id(view, id).ok_or_else(|| Error::not_found("copy", id))?;
    copies.volumes.retain(|name| {
        let record = view.volumes().get(name).and_then(|volume| volume.side_copy(id));
        name != first && record.is_some_and(|copy| !copy.is_discarded())
    });
    copies.volumes.insert(0, first.clone());
    Ok(copies)
}

fn describe(moment: &Moment, next: Option<&Moment>, Selection { copies, absent }: &Selection) -> String {
    let time = |moment: &Moment| moment.taken_at.unwrap_or_default();
    let mut plan = format!(
        "The data of {} returns to {}, from the {} copy on {}. Any tasks restart there, and the present data is kept \
         as a copy.",
        volume_names(&copies.volumes),
        time(moment),
        moment.kind,
        moment.place
    );
    if !absent.is_empty() {
        let names = volume_names(absent);
        plan += &format!(
            " The standby did not have {names} at that time, so that returns only to its last refresh."
        );
    }
    if let Some(next) = next {
        plan +=
            &format!(" The next kept moment is {}, in the {} copy on {}.", time(next), next.kind, next.place);
    }
    plan
}

fn is_listed(view: &Tables, copy: &SideCopy) -> bool {
    match view.standbys().get(&copy.id).filter(|_| copy.purpose == CopyPurpose::Standby) {
        Some(standby) => standby.as_of.is_some(),
        None => copy.purpose.is_kept() && !copy.is_discarded(),
    }
}

async fn points(
    link: &Link,
    view: &Tables,
    name: &VolumeName,
    copy: &SideCopy,
) -> Result<Vec<Point>, Failure> {
    // The data that a lost node still has was live, and has no history.
    let may_have_history = copy.purpose.may_have_history() && !copy.place.has_data;
    if !may_have_history || retention::check_supported(view, copy.node()).is_err() {
        return Ok(Vec::new());
    }

    let copies = with_history(view, name, &copy.id)?;
    let answer = timeout(ANSWER_TIMEOUT, link.points(&copies)).await;
    answer.unwrap_or_else(|_| {
        Err(Failure::Transient(format!("node {} does not answer", node_name(view, copy.node()))))
    })
}

/// By the ids of the copies. A node that cannot answer in time leaves them unknown.
async fn sizes(link: &Link, node: &NodeId, name: &VolumeName) -> Vec<(String, u64)> {
    let answer = timeout(ANSWER_TIMEOUT, link.measure(node, std::slice::from_ref(name))).await;
    let states = answer.into_iter().flatten().flat_map(|inspected| inspected.side_copies);
    states.filter_map(|state| Some((state.copy?.id, state.size_bytes))).collect()
}

fn of_copy(view: &Tables, copy: &SideCopy) -> Moment {
    let taken_at = copy.taken_at.or_else(|| view.standbys().get(&copy.id)?.as_of);
    let purpose = if copy.purpose == CopyPurpose::History { CopyPurpose::Standby } else { copy.purpose };
    Moment {
        kind: purpose.to_string(),
        id: copy.id.to_string(),
        place: disks::hostname(view, &copy.place).into(),
        taken_at: taken_at.map(|stamp| date(view, stamp)),
        expires_at: timeline::expiry(view, copy).map(|stamp| date(view, stamp)),
        ..Moment::default()
    }
}

fn of_point(view: &Tables, copy: &Moment, point: &Point) -> Moment {
    let stamp = point.taken_at.and_then(|stamp| SystemTime::try_from(stamp).ok());
    Moment {
        point: point.number,
        taken_at: stamp.map(|stamp| date(view, stamp)),
        size_bytes: point.size_bytes,
        written_bytes: point.written_bytes,
        ..copy.clone()
    }
}

fn backups(view: &Tables, name: &VolumeName) -> impl Iterator<Item = Moment> {
    let finished = view.backups().iter().filter(|backup| backup.state == BackupState::Finished);
    finished.filter_map(move |backup| {
        let snapshot = backup.snapshot(name)?;
        Some(Moment {
            kind: "backup".into(),
            id: backup.id.to_string(),
            place: backup.target.clone(),
            taken_at: Some(snapshot.taken_at.into()),
            size_bytes: Some(snapshot.size_bytes),
            written_bytes: snapshot.added_bytes,
            ..Moment::default()
        })
    })
}

fn date(view: &Tables, stamp: SystemTime) -> prost_types::Timestamp {
    timeline::date(view, stamp).into()
}

fn round_up(time: SystemTime, unit: Duration) -> SystemTime {
    let nanos = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
    time + Duration::from_nanos((nanos.next_multiple_of(unit.as_nanos()) - nanos) as u64)
}

fn instant(moment: &Moment) -> Option<SystemTime> {
    moment.taken_at?.try_into().ok()
}
