//! The volumes that the managers know, with the nodes that have their data and the copies that protect it.

use maud::{Markup, html};
use proto::model::{Backup, Volume};
use proto::standby;
use proto::volume::Listed;

use super::Page;
use crate::api::{Result, model};
use crate::data;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{NONE, backups, link, operations, section, sentence, standbys};
use crate::visit::Visit;

const MAX_OPERATIONS: usize = 5;

pub async fn page(visit: &Visit) -> Result<Page> {
    let list = data::volumes(visit, visit.query(ROWS)).await?;
    let standbys = data::standbys(visit).await?;
    let backups = data::backups(visit, "").await?;
    let mut running = data::operations(visit).await?;
    running.retain(|operation| operation.stored.state.is_active());

    let table = rows(&list.volumes, &standbys, &backups)?;
    let nothing = ("No volumes yet", "The volumes of a stack appear here after `swarmctl stack deploy`.");
    let body = html! {
        (paged(visit, ROWS, list.total, &table, nothing))
        @if !running.is_empty() { (section("Under way", &operations::list(running.iter().take(MAX_OPERATIONS)))) }
    };
    Ok(Page { title: "Volumes".into(), tools: search(visit, "Search volumes"), body })
}

pub fn rows(volumes: &[Listed], standbys: &[standby::Listed], backups: &[Backup]) -> Result<Markup> {
    let rows = volumes.iter().map(|listed| row(listed, standbys, backups)).collect::<Result<Vec<_>>>()?;
    Ok(table(["Volume", "Owner", "Node", "Size", "Users", "Standby", "Last good backup"], rows))
}

fn row(listed: &Listed, standbys: &[standby::Listed], backups: &[Backup]) -> Result<[Markup; 7]> {
    let volume: Volume = model(listed.volume.clone().unwrap_or_default())?;
    let name = volume.kind.host_path().unwrap_or(volume.id.as_str());
    let standbys = standbys::of(standbys, &volume.id);
    let copies = match volume.side_copies.len() {
        0 => String::new(),
        1 => " · 1 other copy".into(),
        count => format!(" · {count} other copies"),
    };

    Ok([
        html! { (link("volumes", volume.id.as_str(), name)) small { (volume.kind.name()) (copies) } },
        html! { @if let Some(owner) = &volume.owner { (link("stacks", owner.as_str(), owner.as_str())) } },
        html! {
            @if let Some(copy) = &volume.current { (link("nodes", copy.node.as_str(), &copy.hostname)) }
            @if !listed.problem.is_empty() { small { (sentence(&listed.problem)) } }
        },
        html! { @if let Some(size) = listed.size { (size) } },
        html! { @for user in &listed.users { div { (link("services", user, user)) } } },
        html! {
            @for standby in &standbys { (standbys::summary(standby)) }
            @if standbys.is_empty() { span.muted { (NONE) } }
        },
        backups::last_good(backups, &volume.id),
    ])
}
