//! A stack's services, newer images, repository, sites, volumes, backups and load.

use maud::{Markup, html};
use proto::backup;
use proto::model::{Backup, BackupSchedule, BackupScope};
use proto::stats::history_request::Subject;
use proto::stats::{Query, RouteSummary};

use super::{newer_images, repository};
use crate::actions::backup::{BackUp, Selection};
use crate::actions::{self, controls};
use crate::api::{Result, model};
use crate::data;
use crate::pages::backups::schedule_list;
use crate::pages::{services, volumes};
use crate::parts::list::{ROWS, table};
use crate::parts::{
    backups, charts, link, number, section, section_with_tools, sentence, state, with_commands,
};
use crate::visit::Visit;

const RECENT_BACKUPS: usize = 3;

pub async fn tab(visit: &Visit, name: &str) -> Result<Markup> {
    let first_rows = Query { stack: name.into(), limit: ROWS, ..Query::default() };
    let services =
        services::list(visit, Query { offset: visit.query(ROWS).offset, ..first_rows.clone() }).await?;
    let images = newer_images::read(visit, name).await?;
    let repository = repository::section(visit, name).await?;
    let sites = sites(visit, first_rows.clone()).await?;
    let storage = storage(visit, name, first_rows).await?;
    let charts = charts::section(visit, Subject::Stack(name.into()), &[]).await?;

    Ok(html! {
        (section_with_tools("Services", &controls::<actions::newer_images::Action>(visit, &images), &services))
        (newer_images::section(&images.outdated))
        (repository)
        (sites)
        (storage)
        (charts)
    })
}

async fn sites(visit: &Visit, query: Query) -> Result<Markup> {
    let list = visit.api.summaries().list_routes(query).await?.into_inner();
    let table = table(["Site", "State", "Service", "Certificate", "Actions"], list.routes.iter().map(site));
    Ok(html! { @if list.total > 0 { (section("Sites", &html! { (table) (more("routes", list.total)) })) } })
}

fn site(route: &RouteSummary) -> [Markup; 5] {
    let condition = route.condition.as_ref();
    let host = route.url.split('/').nth(2).unwrap_or_default();
    [
        html! { (link("routes", host, &route.url)) small { (sentence(condition.map_or("", |it| &it.reason))) } },
        state(condition),
        link("services", &route.service_name, &route.service_name),
        html! { (route.tls) },
        html! { @if !host.contains('*') { div.tools { a.button href=(route.url) target="_blank" rel="noreferrer" { "Open" } } } },
    ]
}

async fn storage(visit: &Visit, name: &str, query: Query) -> Result<Markup> {
    let list = data::volumes(visit, query).await?;
    let request = backup::ListRequest { stack: name.into(), ..backup::ListRequest::default() };
    let made = visit.api.backups().list(request.clone()).await?.into_inner().backups;
    let made: Vec<Backup> = made.into_iter().map(model).collect::<Result<_>>()?;
    if list.total == 0 && made.is_empty() {
        return Ok(html! {});
    }

    let schedules = visit.api.backups().list_schedules(request).await?.into_inner().schedules;
    let schedules: Vec<BackupSchedule> = schedules.into_iter().map(model).collect::<Result<_>>()?;
    let volumes = volumes::rows(&list.volumes, &data::standbys(visit).await?, &made)?;
    let selection =
        Selection { scope: BackupScope::Stack(name.into()), targets: data::writable_targets(visit).await? };

    let backups = html! {
        @if made.is_empty() {
            p.card.muted { (with_commands("These volumes have no backup yet. `swarmctl backup create` makes one, now or on a schedule.")) }
        } @else {
            (backups::list(made.iter().take(RECENT_BACKUPS)))
        }
        @if !schedules.is_empty() { (schedule_list(&schedules, &made)) }
    };
    Ok(html! {
        @if list.total > 0 { (section("Volumes", &html! { (volumes) (more("volumes", list.total)) })) }
        (section_with_tools("Backups", &controls::<BackUp>(visit, &selection), &backups))
    })
}

/// Leads to the complete list if the table lacks rows.
fn more(section: &str, total: u32) -> Markup {
    html! { @if total > ROWS { a href={ "/" (section) } { (number((total - ROWS).into())) " more " (section) } } }
}
