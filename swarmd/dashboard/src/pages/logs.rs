//! The output of a service. `log_stream` sends the lines.

use maud::html;

use super::{Page, services};
use crate::address::Address;
use crate::api::Result;
use crate::parts::{empty, link};
use crate::visit::Visit;

pub async fn page(visit: &Visit) -> Result<Page> {
    let [service, task, search] = ["service", "task", "q"].map(|name| visit.address.get(name));
    let mut names = services::names(visit).await?;
    let service = if service.is_empty() {
        names.iter().min().cloned()
    } else {
        Some(visit.service(service).await?.name)
    };
    let Some(service) = service else {
        let body = empty("No logs yet", "The output of services appears here as they write it.");
        return Ok(Page { title: "Logs".into(), tools: html! {}, body });
    };
    names.push(service.clone());
    names.sort_unstable();
    names.dedup();
    let stream = Address::new(&["stream"]).with("service", &service).with("task", task).with("q", search);
    let tools = html! {
        form.tools role="search" data-live {
            @if task.is_empty() {
                select name="service" aria-label="Service" {
                    @for name in &names { option data-key=(name) selected[*name == service] { (name) } }
                }
            } @else {
                span.muted { "One task of " (link("services", &service, &service)) }
                a.button href=(visit.address.with("task", "")) { "All tasks" }
            }
            input type="search" name="q" value=(search) aria-label="Search the output" placeholder="Search the output" maxlength="200" autocomplete="off";
        }
    };
    let nothing =
        if search.is_empty() { "Waiting for output" } else { "No recent line matches. Waiting for new ones" };
    let body = html! {
        div.card.log role="log" aria-live="off" aria-label="Output" tabindex="0" data-key=(stream) data-stream=(stream) data-keep data-empty=(nothing) {}
    };
    Ok(Page { title: "Logs".into(), tools, body })
}
