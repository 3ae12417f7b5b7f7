//! One volume: its standbys, history, operations and backups.

use maud::{Markup, html};
use proto::model::{Backup, BackupScope, Volume};
use proto::stats::{Condition, Severity};
use proto::volume::Listed;

use super::Page;
use crate::actions::backup::{BackUp, Selection};
use crate::actions::controls;
use crate::actions::volume::{Move, Promote};
use crate::api::{Result, model};
use crate::data;
use crate::parts::{backups, callout, facts, link, operations, section, standbys, timeline};
use crate::visit::Visit;

/// The rows of each history. The pages for operations and backups have the rest.
const RECENT: usize = 5;

pub async fn page(visit: &Visit, name: &str) -> Result<Page> {
    let listed = data::volume(visit, name).await?;
    let volume: Volume = model(listed.volume.clone().unwrap_or_default())?;
    let all_standbys = data::standbys(visit).await?;
    let standbys = standbys::of(&all_standbys, &volume.id);
    let targets = data::writable_targets(visit).await?;
    let selection = Selection { scope: BackupScope::Volume(volume.id.clone()), targets };

    let history = data::history(visit, name).await;
    let mut operations = data::operations(visit).await?;
    operations.retain(|operation| operation.stored.volumes.contains(&volume.id));
    let mut backups = data::backups(visit, "").await?;
    backups.retain(|backup| backup.parts.iter().any(|part| part.volume == volume.id));

    let tools = html! {
        div.tools {
            @if visit.sees_nodes() { (controls::<Move>(visit, &volume)) }
            @if volume.has_data() { (controls::<BackUp>(visit, &selection)) }
            @if let Some(freshest) = standbys.first() { (controls::<Promote>(visit, freshest)) }
        }
    };
    let problem = Condition {
        severity: Severity::Warning.into(),
        reason: listed.problem.clone(),
        ..Condition::default()
    };
    let body = html! {
        (callout(Some(&problem)))
        (details(&volume, &listed, &backups))
        @if !operations.is_empty() { (section("Operations", &operations::list(operations.iter().take(RECENT)))) }
        @if !standbys.is_empty() { (section("Standbys", &standbys::list(&standbys))) }
        @if !history.moments.is_empty() { (section("History", &timeline::list(name, &history))) }
        @if !backups.is_empty() { (section("Backups", &backups::list(backups.iter().take(RECENT)))) }
    };
    Ok(Page { title: volume.kind.host_path().unwrap_or(name).into(), tools, body })
}

fn details(volume: &Volume, listed: &Listed, backups: &[Backup]) -> Markup {
    facts(&[
        (
            "Node",
            html! { @if let Some(copy) = &volume.current { (link("nodes", copy.node.as_str(), &copy.hostname)) } },
        ),
        ("Size", html! { @if let Some(size) = listed.size { (size) } }),
        (
            "Owner",
            html! { @if let Some(owner) = &volume.owner { (link("stacks", owner.as_str(), owner.as_str())) } },
        ),
        ("Users", html! { @for user in &listed.users { p { (link("services", user, user)) } } }),
        ("Last good backup", backups::last_good(backups, &volume.id)),
    ])
}
