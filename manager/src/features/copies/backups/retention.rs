//! Chooses the backups of a schedule that have expired.
//!
//! Invariant: only a good backup makes a good one expire, and a volume's last data never expires. A lost backup
//! neither counts nor expires, since its storage may come back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use proto::backup::verification::Verdict;
use proto::model::{
    Backup, BackupId, BackupOrigin, BackupScheduleId, BackupScheduleSpec, BackupState, BackupStatus,
};
use raft_store::Tables;

use super::records;

/// A shorter gap in the swarm's time takes no backup to another period of a retention, or only to the next one.
const HARMLESS_GAP: Duration = Duration::from_hours(1);
/// The time in which somebody can correct a clock that has jumped.
const PROBATION: Duration = Duration::from_hours(24);

/// The backups that expire now that `finished` has ended.
pub(super) fn expired_after(view: &Tables, finished: &Backup) -> Vec<BackupId> {
    let BackupOrigin::Schedule(id) = &finished.origin else { return Vec::new() };
    let is_writable =
        view.backup_targets().by_name(&finished.target).is_some_and(|target| !target.is_read_only);
    let Some(schedule) = view.backup_schedules().get(id).filter(|_| is_writable) else { return Vec::new() };
    expired_under(view, id, &schedule.spec)
}

/// The schedule's present backups that `spec` does not keep.
pub fn expired_under(view: &Tables, id: &BackupScheduleId, spec: &BackupScheduleSpec) -> Vec<BackupId> {
    let mut backups = view.backups().newest_first();
    backups.retain(|backup| backup.is_from(id) && backup.state == BackupState::Finished);
    backups.retain(|backup| !backup.is_lost() && !is_on_probation(view, backup));

    let spared = last_with_data(view, &backups);
    let expired = expired(&backups, spec, |backup| records::date(view, backup));
    expired.into_iter().filter(|id| !spared.contains(id)).collect()
}

/// Says why the schedule's backups expire.
pub(super) fn reason(view: &Tables, id: &BackupScheduleId) -> String {
    match view.backup_schedules().get(id).and_then(|schedule| schedule.spec.keep.as_ref()) {
        Some(keep) => format!("it has expired: the schedule {id} keeps {keep}"),
        None => format!("it has expired: it has no data, and the schedule {id} has made a newer one"),
    }
}

/// After a jump of the clock, a backup seems to begin a new day, week and month, and would displace one of each.
fn is_on_probation(view: &Tables, backup: &Backup) -> bool {
    let Some(timeline) = view.timeline() else { return false };
    let mut recent = timeline.gaps.iter().filter(|gap| timeline.age(gap.to) < PROBATION);
    recent.any(|gap| gap.length() > HARMLESS_GAP && backup.started_at > gap.from)
}

/// Says how `new` could make the schedule's present backups expire sooner than they would in `view`.
///
/// Any other times count, since each further backup may displace an old one.
pub fn shortening(view: &Tables, id: &BackupScheduleId, new: &BackupScheduleSpec) -> Option<String> {
    let keep = new.keep.as_ref()?;
    let is_at_stake = |backup: &Backup| {
        backup.is_from(id) && backup.state != BackupState::Removing && backup.saved().next().is_some()
    };
    if !view.backups().iter().any(|backup| is_at_stake(backup)) {
        return None;
    }

    let Some(old) = view.backup_schedules().get(id).map(|schedule| &schedule.spec) else {
        return Some(format!("applying the retention {keep} to the backups of a removed schedule"));
    };
    let times = |spec: &BackupScheduleSpec| format!("{} {}", spec.cron, spec.timezone).trim_end().to_owned();
    match &old.keep {
        None => Some(format!("lowering the retention from all backups to {keep}")),
        Some(kept) if !keep.covers(kept) => Some(format!("lowering the retention from {kept} to {keep}")),
        Some(_) if old.times() != new.times() => Some(format!(
            "changing the times from {:?} to {:?} under the retention {keep}",
            times(old),
            times(new)
        )),
        Some(_) => None,
    }
}

/// Tells the user what a [`shortening`] costs.
pub fn warning(view: &Tables, id: &BackupScheduleId, new: &BackupScheduleSpec) -> Option<String> {
    let change = shortening(view, id, new)?;
    let effect = match expired_under(view, id, new).len() {
        0 => "may let its backups expire sooner".into(),
        count => format!("deletes at least {count} of its backups after its next run"),
    };
    Some(format!("backup schedule {id}: {change} {effect}"))
}

/// The last backup in which each volume is not empty, preferably one that has failed no verification.
///
/// A volume that was deleted and created again counts as two, since a database fills the new one at once.
fn last_with_data<'a>(view: &Tables, newest_first: &[&'a Backup]) -> BTreeSet<&'a BackupId> {
    let mut best_first = newest_first.to_vec();
    best_first
        .sort_by_key(|backup| backup.verification.as_ref().is_some_and(|it| it.verdict == Verdict::Failed));

    let mut last = BTreeMap::new();
    for backup in best_first {
        for (part, _) in backup.saved().filter(|(_, snapshot)| snapshot.size_bytes > 0) {
            let was_deleted = view
                .volumes()
                .get(&part.volume)
                .is_none_or(|volume| volume.meta.created_at > backup.meta.created_at);
            last.entry((&part.volume, was_deleted)).or_insert(&backup.id);
        }
    }
    last.into_values().collect()
}

fn expired(
    newest_first: &[&Backup],
    spec: &BackupScheduleSpec,
    date: impl Fn(&Backup) -> SystemTime,
) -> Vec<BackupId> {
    let select = |counts: &dyn Fn(&Backup) -> bool| -> Vec<&BackupId> {
        let series = Vec::from_iter(newest_first.iter().copied().filter(|backup| counts(backup)));
        let stamps = Vec::from_iter(series.iter().map(|backup| backup.started_at));
        let dates = Vec::from_iter(series.iter().map(|backup| date(backup)));
        let kept = match &spec.keep {
            // The two differ only after a clock was wrong, and either may be the wrong one.
            Some(keep) => &keep.select(&stamps, &spec.timezone) | &keep.select(&dates, &spec.timezone),
            None => (0..series.len()).collect(),
        };
        kept.into_iter().map(|index| &series[index].id).collect()
    };
    let has_data = |backup: &Backup| backup.status() != BackupStatus::Failed;

    // The newest backup stays even if it has failed, since it says why.
    let mut kept = BTreeSet::from_iter(newest_first.first().map(|backup| &backup.id));
    kept.extend(select(&Backup::is_good));
    kept.extend(select(&has_data));

    // A volume that has left the scope loses its history, but one that merely fails does not.
    let present = newest_first.iter().find(|backup| has_data(backup));
    for part in present.iter().flat_map(|backup| &backup.parts) {
        kept.extend(select(&|backup| backup.snapshot(&part.volume).is_some()));
    }

    newest_first.iter().map(|backup| &backup.id).filter(|id| !kept.contains(id)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::copies::backups::fixtures::backup;

    /// `history` has a word for each day, the oldest first. Returns the days whose backups expire.
    fn expired_days(keep: &str, history: &str) -> String {
        let backups = Vec::from_iter((1..).zip(history.split(' ')).map(|(day, parts)| backup(day, parts)));
        let spec = BackupScheduleSpec { keep: keep.parse().ok(), ..BackupScheduleSpec::default() };
        let expired = expired(&Vec::from_iter(backups.iter().rev()), &spec, |backup| backup.started_at);
        expired.iter().rev().map(BackupId::as_str).collect()
    }

    #[test]
    fn whole_backups_expire_by_the_rules() {
        assert_eq!(expired_days("daily=2", "AB AB AB AB"), "12");
    }

    #[test]
    fn failures_displace_no_good_backup() {
        assert_eq!(expired_days("daily=2", "AB AB ab ab ab"), "34");
        assert_eq!(expired_days("daily=2", "AB AB Ab Ab Ab"), "3");
    }

    #[test]
    fn each_volume_keeps_its_history_while_others_fail() {
        assert_eq!(expired_days("last=1", "AB aB Ab Ab"), "3");
    }

    #[test]
    fn without_rules_only_backups_without_data_expire() {
        assert_eq!(expired_days("", "AB Ab ab AB"), "3");
    }
}
