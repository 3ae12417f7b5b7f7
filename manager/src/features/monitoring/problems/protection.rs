//! Reports data that has neither a standby nor a backup, or less protection than the volume that it has replaced.

use proto::model::BackupScope;
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::features::copies::protection::{Means, Protection, Unprotected, Weakened};
use crate::rules::condition::warning;

pub(super) fn unprotected(view: &Tables, data: &Unprotected<'_>) -> Condition {
    let name = shell_word::quote(data.name.as_str());
    let exclude = format!("`swarmctl volume update --exclude {name}`");

    let backup = match view.backup_targets().iter().find(|target| !target.is_read_only) {
        Some(target) => format!(
            "Back it up: `swarmctl backup create --volume {name} --target {} --schedule @daily`",
            target.name
        ),
        None => format!(
            "Add a target with `swarmctl backup target add`, and run `swarmctl backup create --volume {name} --schedule @daily`"
        ),
    };
    let remedy = match data.means {
        Means::BackupOrStandby => format!(
            "{backup}. Or keep a standby: `swarmctl volume update --standby 1 {name}`. If it needs neither: {exclude}"
        ),
        Means::Backup => format!("{backup}. If it needs no backup: {exclude}"),
        Means::Neither => format!(
            "It is on a file server, on a device or with a plugin. Protect it with that storage's tools, and run {exclude}"
        ),
    };

    let reason = format!("{} has neither a backup nor a standby", data.subject);
    warning(ProblemCode::DataUnprotected, "unprotected", &reason, &remedy)
}

pub(super) fn weakened(view: &Tables, Weakened { volume, predecessor, lacks }: &Weakened<'_>) -> Condition {
    let scope = BackupScope::Volume(predecessor.id.clone());
    let schedule =
        view.backup_schedules().iter().find(|it| *lacks == Protection::Schedule && it.scope == scope);
    let ending = match schedule {
        Some(schedule) => format!("swarmctl backup schedule rm {}", schedule.id),
        None => format!("swarmctl volume update --standby 0 {}", shell_word::quote(predecessor.id.as_str())),
    };

    let what = lacks.name();
    let reason =
        format!("it has no {what}, while {}, which no service uses any more, still has one", predecessor.id);
    let remedy = format!(
        "Give it one too: `{}`. Or end the old one: `{ending}`",
        lacks.command(view, &volume.id, predecessor)
    );
    warning(ProblemCode::ProtectionLeftBehind, &format!("no {what}"), &reason, &remedy)
}
