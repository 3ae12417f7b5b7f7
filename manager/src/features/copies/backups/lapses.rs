//! Finds the volumes whose backups protect less than they did: those that were emptied, or have left their schedule.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use proto::model::{
    Backup, BackupOrigin, BackupSchedule, BackupScheduleSpec, BackupState, Volume, VolumeName,
};
use proto::units::rounded_bytes;
use raft_store::Tables;

use super::coverage;
use crate::features::copies::state::group;

/// A volume that stays empty for this long is meant to be.
const EMPTY_NOTICE: Duration = Duration::from_hours(7 * 24);

/// A volume that is empty in its newest backup.
pub struct Emptied<'a> {
    pub volume: &'a VolumeName,
    pub last_with_data: &'a Backup,
}

/// A volume that a schedule has saved, and that none saves any more.
pub struct Unscheduled<'a> {
    pub volume: &'a Volume,
    pub schedule: &'a BackupSchedule,
}

/// A manual backup after the first empty one confirms that the volume should be empty.
pub fn emptied(view: &Tables, now: SystemTime) -> Vec<Emptied<'_>> {
    let mut histories = BTreeMap::<&VolumeName, Vec<(&Backup, bool)>>::new();
    for backup in own(view) {
        for (part, snapshot) in backup.saved() {
            let history = histories.entry(&part.volume).or_default();
            if history.last().is_none_or(|(_, is_empty)| *is_empty) {
                history.push((backup, snapshot.size_bytes == 0));
            }
        }
    }

    let emptied = histories.into_iter().filter_map(|(volume, newest_first)| {
        let [later @ .., (first_empty, _), (last_with_data, false)] = &newest_first[..] else { return None };
        let is_confirmed = later.iter().any(|(backup, _)| backup.origin == BackupOrigin::Manual);
        let is_news = now < first_empty.started_at + EMPTY_NOTICE;
        let exists = view.volumes().get(volume).is_some_and(|volume| volume.has_data());
        (is_news && exists && !is_confirmed).then_some(Emptied { volume, last_with_data })
    });
    emptied.collect()
}

/// Returns the volume's newest backup if that has data, for a new backup in which the volume is empty.
pub(super) fn newly_emptied<'a>(view: &'a Tables, volume: &'a VolumeName) -> Option<Emptied<'a>> {
    let (backup, snapshot) = own(view).find_map(|backup| Some((backup, backup.snapshot(volume)?)))?;
    (snapshot.size_bytes > 0).then_some(Emptied { volume, last_with_data: backup })
}

/// Removing a schedule is a decision, so only those that still exist count.
pub fn unscheduled(view: &Tables) -> Vec<Unscheduled<'_>> {
    let schedules = view.backup_schedules();
    if schedules.is_empty() {
        return Vec::new();
    }

    let covered = coverage::scheduled(view);
    let by_series = BTreeMap::from_iter(schedules.iter().map(|it| ((&it.scope, &it.spec.target), &**it)));

    let mut left = BTreeMap::new();
    for backup in own(view) {
        let Some(schedule) = by_series.get(&(&backup.scope, &backup.target)) else { continue };
        for (part, _) in backup.saved().filter(|(part, _)| !covered.contains(&part.volume)) {
            left.entry(&part.volume).or_insert(*schedule);
        }
    }

    let is_saved_with_others = |name| {
        group::of_volume(view, name).is_ok_and(|group| group.volumes.iter().any(|it| covered.contains(it)))
    };
    let unscheduled = left.into_iter().filter_map(|(name, schedule)| {
        let volume = view
            .volumes()
            .get(name)
            .filter(|it| it.has_data() && !it.is_excluded && !is_saved_with_others(name))?;
        Some(Unscheduled { volume, schedule })
    });
    unscheduled.collect()
}

/// This swarm's finished backups, the newest first.
fn own(view: &Tables) -> impl Iterator<Item = &Backup> {
    let backups = view.backups().newest_first().into_iter();
    backups.filter(|backup| backup.state == BackupState::Finished && backup.origin != BackupOrigin::Imported)
}

impl Emptied<'_> {
    pub fn fact(&self) -> String {
        let size = self.last_with_data.snapshot(self.volume).map_or(0, |snapshot| snapshot.size_bytes);
        format!(
            "{} is empty in its newest backup, but backup {} has {} of it",
            self.volume,
            self.last_with_data.id.short(),
            rounded_bytes(size as f32)
        )
    }
}

impl Unscheduled<'_> {
    pub fn fact(&self) -> String {
        format!(
            "volume {} has left the backup schedule {}, and no other one saves it",
            self.volume.id, self.schedule.id
        )
    }

    /// The command that gives the volume the same schedule again.
    pub fn command(&self) -> String {
        let scope = match &self.volume.owner {
            Some(stack) => format!("--stack {stack}"),
            None => format!("--volume {}", self.volume.id),
        };
        format!("swarmctl backup create {scope} {}", flags(&self.schedule.spec))
    }
}

/// The flags of `backup create` that make such a schedule.
pub fn flags(spec: &BackupScheduleSpec) -> String {
    let mut flags = format!("--target {} --schedule '{}'", spec.target, spec.cron);
    flags.extend((!spec.timezone.is_empty()).then(|| format!(" --schedule-timezone {}", spec.timezone)));
    flags.extend(spec.keep.as_ref().map(|keep| format!(" --keep {keep}")));
    flags.extend(spec.verify_cron.as_ref().map(|cron| format!(" --verify '{cron}'")));
    flags
}
