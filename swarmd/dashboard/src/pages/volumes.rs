//! The volumes that the managers know, with the nodes that have their data.

use maud::{Markup, html};
use proto::model::Volume;
use proto::volume::{ListRequest, Listed};

use super::Page;
use crate::api::{Result, model};
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{link, sentence, text};
use crate::visit::Visit;

pub async fn page(visit: &Visit, name: Option<&str>) -> Result<Page> {
    let query = visit.query(ROWS);
    let request = ListRequest {
        stack: query.stack,
        more_stacks: query.more_stacks,
        search: name.map_or(query.search, Into::into),
        offset: query.offset,
        limit: query.limit,
        measure: true,
    };
    let list = visit.api.volumes().list(request).await?.into_inner();

    let rows = list.volumes.iter().map(row).collect::<Result<Vec<_>>>()?;
    let table = table(["Volume", "Owner", "Node", "Size", "Users"], rows);
    let nothing = ("No volumes yet", "The volumes of a stack appear here after `swarmctl stack deploy`.");
    Ok(Page {
        title: name.unwrap_or("Volumes").into(),
        tools: search(visit, "Search volumes"),
        body: paged(visit, ROWS, list.total, &table, nothing),
    })
}

fn row(listed: &Listed) -> Result<[Markup; 5]> {
    let volume: Volume = model(listed.volume.clone().unwrap_or_default())?;
    let name = volume.kind.host_path().unwrap_or(volume.id.as_str());
    Ok([
        html! { (text(name)) small { (volume.kind.name()) } },
        html! { @if let Some(owner) = &volume.owner { (link("stacks", owner.as_str(), owner.as_str())) } },
        html! {
            @if let Some(copy) = &volume.current { (link("nodes", copy.node.as_str(), &copy.hostname)) }
            @if !listed.problem.is_empty() { small { (sentence(&listed.problem)) } }
        },
        html! { @if let Some(size) = listed.size { (size) } },
        html! { @for user in &listed.users { div { (link("services", user, user)) } } },
    ])
}
