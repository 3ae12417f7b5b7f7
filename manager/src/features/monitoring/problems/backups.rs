//! Judges each *series*: the backups of one scope in one target, whether scheduled or not.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use proto::model::{
    Backup, BackupOrigin, BackupPart, BackupSchedule, BackupScheduleId, BackupScope, BackupState,
    BackupStatus, BackupTarget,
};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::features::copies::backups::lapses::{Emptied, Unscheduled};
use crate::features::copies::backups::{coverage, losses, records};
use crate::features::copies::state::per_node;
use crate::rules::condition::{critical, warning};

/// The least and the most time that a scheduled backup may take. Between them, it has until the next one is due.
const MIN_GRACE: Duration = Duration::from_mins(15);
const MAX_GRACE: Duration = Duration::from_hours(24);
/// Fewer failures are usual when a node restarts.
const PRUNE_ATTEMPTS: u32 = 3;

pub(super) struct Series<'a> {
    pub scope: &'a BackupScope,
    target: &'a str,
    schedule: Option<&'a BackupSchedule>,
    newest_first: Vec<&'a Backup>,
}

pub(super) fn series(view: &Tables) -> BTreeMap<BackupScheduleId, Series<'_>> {
    let mut all = BTreeMap::new();
    for schedule in view.backup_schedules().iter() {
        let series =
            Series { schedule: Some(schedule), ..Series::new(&schedule.scope, &schedule.spec.target) };
        all.insert(schedule.id.clone(), series);
    }

    for backup in view.backups().newest_first() {
        if backup.state == BackupState::Finished && backup.origin != BackupOrigin::Imported {
            let entry = all.entry(BackupScheduleId::of(&backup.scope, &backup.target));
            entry.or_insert_with(|| Series::new(&backup.scope, &backup.target)).newest_first.push(backup);
        }
    }
    all
}

impl<'a> Series<'a> {
    const fn new(scope: &'a BackupScope, target: &'a str) -> Self {
        Self { scope, target, schedule: None, newest_first: Vec::new() }
    }

    pub fn problems(&self, view: &Tables, now: SystemTime) -> Vec<Condition> {
        let problems = Vec::from_iter(self.last_failure(view).into_iter().chain(self.too_old(view, now)));
        if problems.is_empty() || !coverage::is_gone(view, self.scope) {
            return problems;
        }
        Vec::from_iter(self.schedule.map(orphaned))
    }

    /// A later backup of everything makes up for a failure, unless a schedule may repeat that.
    fn is_made_up_for(&self, view: &Tables, failed: &Backup) -> bool {
        let mut later = view.backups().iter().filter(|it| {
            it.target == self.target
                && it.started_at > failed.started_at
                && it.origin != BackupOrigin::Imported
        });
        self.schedule.is_none() && later.any(|it| it.scope == BackupScope::Everything && it.is_good())
    }

    fn last_failure(&self, view: &Tables) -> Option<Condition> {
        let backup = self.newest_first.first()?;
        let gaps = backup.parts.iter().filter(|part| !per_node::is_excluded(view, &part.volume));
        let gaps = gaps.filter_map(BackupPart::gap);
        let reason = backup.failures().chain(gaps).next().filter(|_| !self.is_made_up_for(view, backup))?;
        let remedy = format!(
            "See `swarmctl backup ls {}`, fix the cause, and run `{}`.",
            backup.id.short(),
            self.command()
        );

        Some(match backup.status() {
            BackupStatus::Incomplete => {
                warning(ProblemCode::BackupIncomplete, "incomplete", &reason, &remedy)
            }
            _ => warning(ProblemCode::BackupFailed, "failed", &reason, &remedy),
        })
    }

    fn too_old(&self, view: &Tables, now: SystemTime) -> Option<Condition> {
        let schedule = self.schedule?;
        let last_good = self.newest_first.iter().find(|backup| backup.is_good());
        let since = last_good
            .map_or(SystemTime::UNIX_EPOCH, |backup| backup.started_at)
            .max(schedule.meta.created_at);
        if deadline(schedule, since).is_some_and(|deadline| now < deadline) {
            return None;
        }

        let reason = match last_good.map(|backup| records::date(view, backup)) {
            Some(time) => format!("the last good backup is from {}", humantime::format_rfc3339_seconds(time)),
            None => "the schedule has made no good backup".into(),
        };
        let remedy = format!("Run `{}`, which shows the cause.", self.command());
        Some(critical(ProblemCode::BackupTooOld, "too old", &reason, &remedy))
    }

    fn command(&self) -> String {
        match self.scope {
            BackupScope::Everything => format!("swarmctl backup create --target {}", self.target),
            scope => format!("swarmctl backup create --target {} --{scope}", self.target),
        }
    }
}

fn orphaned(schedule: &BackupSchedule) -> Condition {
    let reason = format!("{} no longer exists", schedule.scope);
    let remedy = format!(
        "If it is gone for good, run `swarmctl backup schedule rm {}`, which keeps its backups.",
        schedule.id
    );
    warning(ProblemCode::BackupFailed, "failed", &reason, &remedy)
}

/// The time by which the first backup after `since` should be there. `None` if no time of the schedule will come.
fn deadline(schedule: &BackupSchedule, since: SystemTime) -> Option<SystemTime> {
    let times = schedule.spec.times();
    let due = times.next_after(since).ok()?;
    Some(times.next_after(due).unwrap_or(due).clamp(due + MIN_GRACE, due + MAX_GRACE))
}

/// Has one entry for each series with lost backups, with the newest of them. Imported backups count too.
pub(super) fn lost(view: &Tables) -> Vec<(BackupScheduleId, &Backup, Condition)> {
    let mut all = BTreeMap::<_, Vec<&Backup>>::new();
    for backup in view.backups().newest_first().into_iter().filter(|it| it.status() == BackupStatus::Lost) {
        all.entry(BackupScheduleId::of(&backup.scope, &backup.target)).or_default().push(backup);
    }
    all.into_iter().map(|(series, lost)| (series, lost[0], loss(view, lost[0], lost.len() - 1))).collect()
}

/// A loss is critical unless a later backup has the same volumes.
fn loss(view: &Tables, newest: &Backup, older: usize) -> Condition {
    let Backup { id, target, scope, .. } = newest;
    let cause = newest.losses().next().unwrap_or_default();
    let reason = match older {
        0 => format!("backup {} is lost: {cause}", id.short()),
        _ => format!("backup {} and {older} older ones are lost: {cause}", id.short()),
    };
    let remedy = format!(
        "If you can bring the storage's files back, do so, and run `swarmctl backup target check {target}`. Otherwise \
         give up what is lost with `swarmctl backup target reset {target}`, and make a new backup."
    );

    let mut others =
        losses::finished(view, target).filter(|it| it.scope == *scope || it.scope == BackupScope::Everything);
    let is_replaced = others.any(|it| it.started_at > newest.started_at && it.is_good());
    let condition = if is_replaced { warning } else { critical };
    condition(ProblemCode::BackupLost, "lost", &reason, &remedy)
}

pub(super) fn lost_storage(target: &BackupTarget) -> Option<Condition> {
    let (reason, remedy) = losses::storage_loss(target)?;
    Some(critical(ProblemCode::BackupStorageLost, "storage lost", &reason, &remedy))
}

pub(super) fn unchecked(target: &BackupTarget) -> Option<Condition> {
    let reason =
        format!("nobody knows whether its backups are still there: {}", target.check.failure.as_ref()?);
    let remedy = format!("Fix the cause, and run `swarmctl backup target check {}`.", target.name);
    Some(warning(ProblemCode::BackupsUnchecked, "unchecked", &reason, &remedy))
}

pub(super) fn empty(emptied: &Emptied<'_>) -> Condition {
    let Emptied { volume, last_with_data: backup } = emptied;
    let remedy = format!(
        "If that is a mistake, run `swarmctl backup restore --volume {volume} {}`. The next `swarmctl backup create \
         --target {} --volume {volume}` ends this warning.",
        backup.id.short(),
        backup.target
    );
    warning(ProblemCode::BackupEmpty, "empty backup", &emptied.fact(), &remedy)
}

pub(super) fn unscheduled(left: &Unscheduled<'_>) -> Condition {
    let remedy = format!(
        "Run `{}`. If the old schedule is no longer needed, `swarmctl backup schedule rm {}` keeps its backups.",
        left.command(),
        left.schedule.id
    );
    warning(ProblemCode::BackupUnscheduled, "no more backups", &left.fact(), &remedy)
}

/// A rehearsal must never write to the original's target.
pub(super) fn paused(view: &Tables, target: &BackupTarget) -> Option<Condition> {
    let is_rehearsal = view.cluster().is_some_and(|cluster| cluster.is_rehearsal());
    let has_schedule = view.backup_schedules().iter().any(|schedule| schedule.spec.target == target.name);
    if !target.is_read_only || !has_schedule || is_rehearsal {
        return None;
    }

    let reason = "the target is read-only, so its schedules make no backups";
    let remedy = format!(
        "Once no other swarm writes to it, run `swarmctl backup target update {} --read-only=false`.",
        target.name
    );
    Some(warning(ProblemCode::BackupsPaused, "paused", reason, &remedy))
}

pub(super) fn failed_prune(target: &BackupTarget) -> Option<Condition> {
    let failure = target.prune_failure.as_ref().filter(|failure| failure.attempts >= PRUNE_ATTEMPTS)?;
    let remedy =
        format!("Fix the cause, and try again with `swarmctl backup target update {}`.", target.name);
    Some(warning(ProblemCode::PruneFailed, "not pruned", &failure.reason, &remedy))
}

#[cfg(test)]
mod tests {
    use proto::model::{Volume, VolumeKind};
    use proto::stats::Severity;
    use raft_store::Store;

    use super::*;
    use crate::features::copies::backups::fixtures::{backup, day, lost_backup, schedule, target};
    use crate::fixtures::{node, put, remove, store};

    async fn store_with_shop() -> Store {
        let store = store().await;
        let mut volume =
            Volume { owner: Some("shop".into()), ..Volume::new("shop_a".into(), VolumeKind::Named) };
        volume.find_on(&node(1));
        put(&store, [node(1)]).await;
        put(&store, [volume]).await;
        store
    }

    fn problems(store: &Store, today: u64) -> Vec<Condition> {
        series(&store.view())[&schedule().id].problems(&store.view(), day(today))
    }

    #[tokio::test]
    async fn the_age_counts_from_the_last_good_backup() {
        let store = store_with_shop().await;
        put(&store, [schedule()]).await;

        for (today, parts, expected) in
            [(1, "AB", ""), (2, "Ab", "incomplete"), (3, "ab", "failed, too old"), (4, "AB", "")]
        {
            put(&store, [backup(today, parts)]).await;
            let problems = problems(&store, today);
            assert_eq!(Vec::from_iter(problems.into_iter().map(|it| it.state)).join(", "), expected);
        }
    }

    #[tokio::test]
    async fn a_loss_is_critical_until_a_later_backup_is_good_and_a_problem_until_it_is_given_up() {
        let store = store_with_shop().await;
        put(&store, [schedule()]).await;
        let severities = || Vec::from_iter(lost(&store.view()).iter().map(|(_, _, it)| it.severity()));

        put(&store, [backup(1, "A"), lost_backup(2, "A"), lost_backup(3, "A")]).await;
        assert_eq!(severities(), [Severity::Critical]);
        assert!(matches!(&problems(&store, 3)[..], [only] if only.state == "too old"));

        put(&store, [backup(4, "A")]).await;
        assert_eq!(severities(), [Severity::Warning]);
    }

    #[tokio::test]
    async fn a_read_only_target_is_a_problem_only_with_a_schedule() {
        let store = store().await;
        let read_only = BackupTarget { is_read_only: true, ..target() };
        assert!(paused(&store.view(), &read_only).is_none());

        put(&store, [schedule()]).await;
        assert!(paused(&store.view(), &read_only).is_some());
        assert!(paused(&store.view(), &target()).is_none());
    }

    #[tokio::test]
    async fn the_failures_of_a_removed_stack_end_with_its_schedule() {
        let store = store().await;
        put(&store, [schedule()]).await;
        put(&store, [backup(1, "a")]).await;
        assert!(
            matches!(&problems(&store, 9)[..], [only] if only.remedy.contains("schedule rm stack/shop@"))
        );

        remove(&store, schedule().id).await;
        assert!(problems(&store, 9).is_empty());
    }

    #[tokio::test]
    async fn a_backup_of_everything_makes_up_for_a_failure() {
        let store = store_with_shop().await;
        put(&store, [backup(1, "a")]).await;
        assert_eq!(problems(&store, 1).len(), 1);

        put(&store, [Backup { scope: BackupScope::Everything, ..backup(2, "A") }]).await;
        assert!(problems(&store, 2).is_empty());
    }
}
