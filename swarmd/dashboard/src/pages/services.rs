//! The list of services.

use maud::{Markup, html};
use proto::stats::{Query, ServiceSummary, Usage};
use proto::units::rounded_bytes;

use super::Page;
use crate::api::Result;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{NONE, count, image, link, state};
use crate::visit::Visit;

/// The number of names that a field for a service suggests.
const SUGGESTIONS: u32 = 200;

pub async fn page(visit: &Visit) -> Result<Page> {
    Ok(Page {
        title: "Services".into(),
        tools: search(visit, "Search services"),
        body: list(visit, visit.query(ROWS)).await?,
    })
}

pub async fn list(visit: &Visit, query: Query) -> Result<Markup> {
    let list = visit.api.summaries().list_services(query).await?.into_inner();
    let table =
        table(["Service", "State", "Tasks", "Image", "CPUs", "Memory"], list.services.iter().map(row));
    Ok(paged(
        visit,
        ROWS,
        list.total,
        &table,
        ("No services yet", "Create one with `swarmctl service create` or `swarmctl stack deploy`."),
    ))
}

fn row(service: &ServiceSummary) -> [Markup; 6] {
    let [cpus, memory] = usage(service.usage);
    [
        link("services", &service.name, &service.name),
        state(service.condition.as_ref()),
        html! { span { (count(service.tasks)) @if !service.autoscaling.is_empty() { " " mark title=(service.autoscaling) { "auto" } } } },
        image(&service.image),
        cpus,
        memory,
    ]
}

pub fn usage(usage: Option<Usage>) -> [Markup; 2] {
    let figures = [usage.map(|it| format!("{:.2}", it.cpus)), usage.map(|it| rounded_bytes(it.memory_bytes))];
    figures.map(|figure| html! { (figure.as_deref().unwrap_or(NONE)) })
}

pub async fn names(visit: &Visit) -> Result<Vec<String>> {
    let list = visit
        .api
        .summaries()
        .list_services(Query { limit: SUGGESTIONS, ..visit.scope() })
        .await?
        .into_inner();
    Ok(list.services.into_iter().map(|service| service.name).collect())
}

/// For the attribute `list="services"`.
pub fn suggestions(names: &[String]) -> Markup {
    html! { datalist #services { @for name in names { option value=(name) {} } } }
}
