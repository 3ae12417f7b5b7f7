//! Writes the settings for a stack's data: copies, standbys, backups and checkpoints.

use proto::model::{
    BackupScheduleSpec, CopyOptions, CopySettings, FreezeOptions, HistoryPolicy, Hook, StandbyPolicy,
    StorageSpec, VolumeSettings,
};
use proto::units;
use serde_json::{Value, json};

use crate::declarations::Declarations;
use crate::values::{bytes, duration, if_set, merged};

/// Gives the volumes their `x-swarmd` sections, and returns the stack's section.
pub fn write(spec: &StorageSpec, declarations: &mut Declarations<'_>) -> Value {
    let StorageSpec {
        volumes,
        stack_standby,
        stack_backup,
        volume_backups,
        takes_checkpoints,
        checkpoint_keep,
    } = spec;

    for name in volumes.keys().chain(volume_backups.keys()) {
        let VolumeSettings { copies, standby, is_excluded } = volumes.get(name).cloned().unwrap_or_default();
        let parts = [
            copies.map(|settings| copy_keys(&settings, declarations)),
            standby.as_ref().map(standby_keys),
            is_excluded.map(|is_excluded| json!({ "exclude": is_excluded })),
            volume_backups.get(name).map(backup_keys),
        ];
        declarations.entry("volumes", name)["x-swarmd"] = merged(parts.into_iter().flatten());
    }

    let checkpoints =
        json!({ "checkpoint": if_set(takes_checkpoints), "checkpoint-keep": duration(checkpoint_keep) });
    let standby = stack_standby.iter().map(standby_keys);
    merged(standby.chain(stack_backup.iter().map(backup_keys)).chain([checkpoints]))
}

fn backup_keys(
    BackupScheduleSpec { cron, timezone, target, keep, verify_cron }: &BackupScheduleSpec,
) -> Value {
    json!({
        "backup-schedule": cron,
        "backup-timezone": timezone,
        "backup-target": target,
        "backup-keep": keep.as_ref().map(ToString::to_string),
        "backup-verify": verify_cron,
    })
}

fn standby_keys(StandbyPolicy { count, interval, nodes, failover, history }: &StandbyPolicy) -> Value {
    let HistoryPolicy { keep, limit_bytes } = *history;
    json!({
        "standby": count,
        "every": units::duration(*interval),
        "standby-node": nodes,
        "keep-history": (keep != HistoryPolicy::DEFAULT_KEEP).then(|| units::duration(keep)),
        "history-limit": limit_bytes,
        "failover": failover.map(|_| "auto"),
        "max-age": failover.map(|failover| units::duration(failover.max_age)),
        "lease": failover.map(|failover| units::duration(failover.lease)),
    })
}

fn copy_keys(settings: &CopySettings, declarations: &Declarations<'_>) -> Value {
    let CopySettings { options, keep, bytes_per_second } = settings;
    let FreezeOptions { max_pause, before, after } = options.as_freeze().cloned().unwrap_or_default();
    let line = |hook: &Hook| {
        let command = hook.command.join(" ");
        let script = command.strip_prefix("/bin/sh -c ").unwrap_or(&command);
        format!("{}:{script}", declarations.short_name(&hook.service))
    };

    json!({
        "copy-mode": if *options == CopyOptions::Stop { "stop" } else { "freeze" },
        "max-pause": duration(&max_pause),
        "before-copy": Value::from_iter(before.iter().map(line)),
        "after-copy": Value::from_iter(after.iter().map(line)),
        "hook-timeout": duration(&options.hooks().find_map(|hook| hook.timeout)),
        "rate-limit": if_set(bytes_per_second).map(bytes),
        "keep": duration(keep),
    })
}
