//! A stack's services, newer images, repository, sites, volumes, backups and load.

use maud::{Markup, html};
use proto::backup;
use proto::model::{Backup, BackupSchedule, BackupScope};
use proto::stats::Query;
use proto::stats::history_request::Subject;

use super::{newer_images, repository};
use crate::actions::backup::{BackUp, Selection};
use crate::actions::{self, controls};
use crate::api::{Result, model};
use crate::data;
use crate::pages::backups::schedule_list;
use crate::pages::{services, volumes};
use crate::parts::list::ROWS;
use crate::parts::{backups, charts, number, section, section_with_tools, sites, with_commands};
use crate::visit::Visit;

const RECENT_BACKUPS: usize = 3;

pub async fn tab(visit: &Visit, name: &str) -> Result<Markup> {
    let first_rows = Query { stack: name.into(), limit: ROWS, ..Query::default() };
    let services =
        services::list(visit, Query { offset: visit.query(ROWS).offset, ..first_rows.clone() }).await?;
    let images = newer_images::read(visit, name).await?;
    let repository = repository::section(visit, name).await?;
    let sites = sites::list(visit, first_rows.clone()).await?;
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

    let more = html! { @if list.total > ROWS { a href="/volumes" { (number((list.total - ROWS).into())) " more volumes" } } };
    let backups = html! {
        @if made.is_empty() {
            p.card.muted { (with_commands("These volumes have no backup yet. `swarmctl backup create` makes one, now or on a schedule.")) }
        } @else {
            (backups::list(made.iter().take(RECENT_BACKUPS)))
        }
        @if !schedules.is_empty() { (schedule_list(&schedules, &made)) }
    };
    Ok(html! {
        @if list.total > 0 { (section("Volumes", &html! { (volumes) (more) })) }
        (section_with_tools("Backups", &controls::<BackUp>(visit, &selection), &backups))
    })
}
