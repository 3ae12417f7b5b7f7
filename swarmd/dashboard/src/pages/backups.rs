//! The backups with their schedules and targets, and one backup with its volumes.

use maud::{Markup, html};
use proto::backup::Target;
use proto::model::{AccessRole, Backup, BackupPart, BackupSchedule, BackupScope, OperationKind, PartState};
use proto::stats::Severity;

use super::Page;
use crate::actions::backup::{BackUp, Selection, Verify};
use crate::actions::controls;
use crate::api::{Result, missing};
use crate::data;
use crate::parts::list::{paged, search, table};
use crate::parts::{ago, backups, badge, chips, facts, link, operations, section, sentence, size, text};
use crate::visit::Visit;

/// Few enough to leave the schedules in sight.
const ROWS: u32 = 10;

pub async fn list(visit: &Visit) -> Result<Page> {
    let all = data::backups(visit, "").await?;
    let targets = data::targets(visit).await?;
    let mut schedules = data::schedules(visit).await?;
    schedules.retain(|schedule| visit.searches_for(&format!("{} {}", schedule.scope, schedule.spec.target)));
    let is_found =
        |backup: &&Backup| visit.searches_for(&format!("{} {} {}", backup.id, backup.scope, backup.target));
    let found = Vec::from_iter(all.iter().filter(is_found));

    let advice = if targets.is_empty() && visit.user.grant.is_for_whole_swarm() {
        "First say where they go, with `swarmctl backup target add`."
    } else {
        "`swarmctl backup create` makes one, now or on a schedule."
    };
    let listed = backups::list(visit.page_of(&found, ROWS).copied());
    let body = html! {
        (paged(visit, ROWS, found.len() as u32, &listed, ("No backups yet", advice)))
        @if !schedules.is_empty() { (section("Schedules", &schedule_list(&schedules, &all))) }
        @if !targets.is_empty() { (section("Targets", &table(["Target", "Location"], targets.iter().map(target)))) }
    };

    let everything =
        Selection { scope: BackupScope::Everything, targets: data::writable_targets(visit).await? };
    let tools = html! {
        (search(visit, "Search backups"))
        @if visit.user.grant.role == AccessRole::Admin { (controls::<BackUp>(visit, &everything)) }
    };
    Ok(Page { title: "Backups".into(), tools, body })
}

pub fn schedule_list(schedules: &[BackupSchedule], backups: &[Backup]) -> Markup {
    let rows = schedules.iter().map(|BackupSchedule { id, scope, spec, .. }| {
        let last_good = backups.iter().find(|backup| backup.is_from(id) && backup.is_good());
        [
            html! { (text(&scope.to_string())) small { "to " (text(&spec.target)) } },
            html! { (chips([spec.cron.clone()])) small { @if spec.timezone.is_empty() { "UTC" } @else { (text(&spec.timezone)) } } },
            html! { @if let Some(keep) = &spec.keep { (keep.to_string().replace(',', ", ")) } @else { "all" } },
            html! { @if spec.verify_cron.is_some() { (chips(spec.verify_cron.clone())) } @else { span.muted { "never" } } },
            html! { @if let Some(backup) = last_good { (ago(backup.started_at)) } @else { span.muted { "none" } } },
        ]
    });
    table(["Scope", "Schedule", "Keeps", "Verifies", "Last good backup"], rows)
}

fn target(target: &Target) -> [Markup; 2] {
    [
        html! { (text(&target.name)) @if target.is_read_only { " " (badge(Severity::Idle, "read-only")) } },
        chips(target.storage.iter().map(|storage| storage.url.clone())),
    ]
}

pub async fn one(visit: &Visit, id: &str) -> Result<Page> {
    let [backup] =
        <[Backup; 1]>::try_from(data::backups(visit, id).await?).map_err(|_| missing("backup", id))?;
    let mut operations = data::operations(visit).await?;
    operations.retain(|operation| match &operation.stored.kind {
        OperationKind::Backup(id) => *id == backup.id,
        OperationKind::Restore(restore) => restore.backup == backup.id,
        OperationKind::Verify(verify) => verify.backup == backup.id,
        _ => false,
    });

    let verification = html! {
        (backups::verdict(&backup))
        @if let Some(verification) = backup.verdict().and(backup.verification.as_ref()) { " " (ago(verification.at)) p { (sentence(&verification.message)) } }
    };
    let body = html! {
        (facts(&[
            ("Scope", html! { (text(&backup.scope.to_string())) }),
            ("Target", html! { (text(&backup.target)) }),
            ("Started", ago(backup.started_at)),
            ("Error", html! { @if let Some(error) = backup.error.as_ref().or(backup.state_loss.as_ref()) { (sentence(error)) } }),
            ("Verification", verification),
        ]))
        (section("Volumes", &table(["Volume", "State", "Result"], backup.parts.iter().map(part))))
        @if !operations.is_empty() { (section("Operations", &operations::list(&operations))) }
    };
    let tools = html! { (backups::state(&backup)) div.tools { (controls::<Verify>(visit, &backup)) } };
    Ok(Page { title: format!("Backup {}", backup.id.short()), tools, body })
}

fn part(part: &BackupPart) -> [Markup; 3] {
    let volume = link("volumes", part.volume.as_str(), part.kind.host_path().unwrap_or(part.volume.as_str()));
    match &part.state {
        PartState::Pending => [volume, badge(Severity::Changing, "pending"), html! {}],
        PartState::Failed(reason) => {
            [volume, badge(Severity::Critical, "failed"), html! { (sentence(reason)) }]
        }
        PartState::LeftOut(reason) => {
            [volume, badge(Severity::Idle, "left out"), html! { (sentence(reason)) }]
        }
        PartState::Unsavable(reason) => {
            [volume, badge(Severity::Warning, "cannot be saved"), html! { (sentence(reason)) }]
        }
        PartState::Lost(lost) => {
            [volume, badge(Severity::Critical, "lost"), html! { (sentence(&lost.reason)) }]
        }
        PartState::Saved(snapshot) => {
            let result = html! {
                (size(snapshot.size_bytes))
                small { (size(snapshot.added_bytes)) " new" }
            };
            [volume, badge(Severity::Healthy, "saved"), result]
        }
    }
}
