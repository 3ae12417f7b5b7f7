//! Backups, with the results of their verification.

use maud::{Markup, html};
use proto::backup::verification::Verdict;
use proto::model::{Backup, BackupStatus, VolumeName};
use proto::stats::Severity;

use super::list::table;
use super::{NONE, ago, badge, link, size, text};

pub fn list<'a>(backups: impl IntoIterator<Item = &'a Backup>) -> Markup {
    let rows = backups.into_iter().map(|backup| {
        [
            html! { (link("backups", backup.id.as_str(), backup.id.short())) small { (text(&backup.scope.to_string())) } },
            state(backup),
            html! { (text(&backup.target)) },
            html! { (size(backup.size_bytes())) },
            verdict(backup),
            ago(backup.started_at),
        ]
    });
    table(["Backup", "State", "Target", "Size", "Verification", "When"], rows)
}

pub fn state(backup: &Backup) -> Markup {
    let status = backup.status();
    let severity = match status {
        BackupStatus::Running => Severity::Changing,
        BackupStatus::Complete => Severity::Healthy,
        BackupStatus::Incomplete => Severity::Warning,
        BackupStatus::Failed | BackupStatus::Lost => Severity::Critical,
        BackupStatus::Removing => Severity::Idle,
    };
    badge(severity, &status.to_string())
}

pub fn verdict(backup: &Backup) -> Markup {
    let Some(verdict) = backup.verdict() else { return html! { span.muted { (NONE) } } };
    let severity = match verdict {
        Verdict::Unchecked => Severity::Idle,
        Verdict::Passed => Severity::Healthy,
        Verdict::Failed => Severity::Critical,
    };
    badge(severity, verdict.name())
}

/// The age of the volume's data in the first good one of `backups`.
pub fn last_good(backups: &[Backup], volume: &VolumeName) -> Markup {
    let snapshot = backups.iter().find_map(|backup| backup.snapshot(volume).filter(|_| backup.is_good()));
    snapshot.map_or_else(|| html! { span.muted { "none" } }, |snapshot| ago(snapshot.taken_at))
}
