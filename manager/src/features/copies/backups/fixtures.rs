//! Backups, targets and schedules for tests.

use std::time::{Duration, SystemTime};

use proto::backup::Storage;
use proto::backup::verification::Verdict;
use proto::model::*;

use super::saving;

pub fn day(number: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_hours(24 * (40_000 + number))
}

pub fn shop() -> BackupScope {
    BackupScope::Stack("shop".into())
}

pub fn target() -> BackupTarget {
    BackupTarget {
        id: "t1".into(),
        meta: Meta::default(),
        name: "offsite".into(),
        storage: Storage { url: "/nonexistent".into(), ..Storage::default() },
        secret: None,
        recovery_key: Sensitive::new(restic::RecoveryKey::generate().expose().into()),
        is_read_only: false,
        prune_failure: None,
        check: TargetCheck::default(),
        damaged_repositories: [].into(),
        new_catalogs: 0,
    }
}

/// It runs at midnight, keeps one backup, and has last run on day 1.
pub fn schedule() -> BackupSchedule {
    BackupSchedule {
        id: BackupScheduleId::of(&shop(), "offsite"),
        meta: Meta::default(),
        scope: shop(),
        spec: BackupScheduleSpec {
            target: "offsite".into(),
            cron: "@daily".into(),
            keep: "1".parse().ok(),
            ..BackupScheduleSpec::default()
        },
        owner: None,
        scheduled_until: day(1),
        verified_until: day(1),
    }
}

/// Like [`backup`], but its volumes are empty.
pub fn empty_backup(number: u64, parts: &str) -> Backup {
    let mut backup = backup(number, parts);
    for part in &mut backup.parts {
        if let PartState::Saved(snapshot) = &mut part.state {
            snapshot.size_bytes = 0;
        }
    }
    backup
}

/// Like [`backup`], but it has failed its verification.
pub fn bad_backup(number: u64, parts: &str) -> Backup {
    let failed = Verification { at: day(number), verdict: Verdict::Failed, message: String::new() };
    Backup { verification: Some(failed), ..backup(number, parts) }
}

/// Like [`backup`], but the storage has lost its first volume.
pub fn lost_backup(number: u64, parts: &str) -> Backup {
    let mut backup = backup(number, parts);
    let snapshot = backup.parts[0].recorded_snapshot().expect("the first volume is saved").clone();
    backup.parts[0].state =
        PartState::Lost(LostSnapshot { snapshot, reason: "it is gone".into(), is_corrupt: false });
    backup
}

/// The schedule's backup of one day, whose number is its id. With `Ab`, `shop_a` is saved and `shop_b` has failed.
pub fn backup(number: u64, parts: &str) -> Backup {
    let snapshot = BackupSnapshot {
        id: "0123abcd".into(),
        taken_at: day(number),
        size_bytes: 1,
        files: 1,
        added_bytes: 1,
    };
    let part = |letter: char| BackupPart {
        volume: format!("shop_{}", letter.to_lowercase()).into(),
        stack: Some("shop".into()),
        kind: VolumeKind::Named,
        place: None,
        operation: Some("group".into()),
        state: if letter.is_uppercase() {
            PartState::Saved(snapshot.clone())
        } else {
            PartState::Failed("no luck".into())
        },
        repository: 0,
    };

    Backup {
        origin: BackupOrigin::Schedule(schedule().id),
        state: BackupState::Finished,
        parts: parts.chars().map(part).collect(),
        ..saving::draft(number.to_string().into(), shop(), "offsite", day(number))
    }
}
