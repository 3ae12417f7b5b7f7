//! The running and recent operations on volumes, and one of them.

use maud::html;

use super::Page;
use crate::actions::{controls, operation::Cancel};
use crate::api::{Result, missing};
use crate::data;
use crate::parts::list::{ROWS, paged, search};
use crate::parts::{ago, chips, facts, link, operations, sentence};
use crate::visit::Visit;

pub async fn list(visit: &Visit) -> Result<Page> {
    let mut found = data::operations(visit).await?;
    found.retain(|operation| visit.searches_for(&operation.title));

    let table = operations::list(visit.page_of(&found, ROWS));
    let nothing = (
        "No operations yet",
        "Moves, backups and restores of volumes appear here, such as `swarmctl volume move`.",
    );
    Ok(Page {
        title: "Operations".into(),
        tools: search(visit, "Search operations"),
        body: paged(visit, ROWS, found.len() as u32, &table, nothing),
    })
}

pub async fn one(visit: &Visit, id: &str) -> Result<Page> {
    let found =
        data::operations(visit).await?.into_iter().find(|operation| operation.stored.id.as_str() == id);
    let operation = found.ok_or_else(|| missing("operation", id))?;
    let stored = &operation.stored;

    let body = facts(&[
        (if stored.state.has_ended() { "Result" } else { "Progress" }, operations::progress(&operation)),
        (
            "Volumes",
            html! { @for name in &stored.volumes { p { (link("volumes", name.as_str(), name.as_str())) } } },
        ),
        ("Failed attempts", html! { @if stored.failures > 0 { (stored.failures) } }),
        ("Started", ago(stored.meta.created_at)),
        ("Ended", html! { @if stored.state.has_ended() { (ago(stored.meta.updated_at)) } }),
        ("ID", chips([id.into()])),
    ]);
    let tools = html! { (operations::state(stored)) div.tools { (controls::<Cancel>(visit, &operation)) } };
    Ok(Page { title: sentence(&operation.title), tools, body })
}
