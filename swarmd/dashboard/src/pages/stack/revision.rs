//! Reads a revision, and shows it as a Compose file.

use maud::{Markup, html};
use proto::model::Stack;
use proto::stack::{GetRevisionRequest, GetRevisionResponse};
use stack_file::StackFile;
use swarm_client::shell_word;
use tonic::Status;

use crate::api::{Api, Result};
use crate::parts::list::ROWS;
use crate::parts::{section_with_tools, sentence, source, text};
use crate::visit::Visit;

/// Without a number, it reads the current revision.
pub async fn read(api: &Api, name: &str, number: Option<u64>) -> Result<GetRevisionResponse> {
    let request = GetRevisionRequest { name: name.into(), revision: number.unwrap_or_default() };
    Ok(api.control().get_stack_revision(request).await?.into_inner())
}

pub async fn read_file(api: &Api, name: &str, number: Option<u64>) -> Result<StackFile> {
    as_file(name, &read(api, name, number).await?)
}

fn as_file(name: &str, revision: &GetRevisionResponse) -> Result<StackFile> {
    StackFile::new(name, revision).map_err(|error| Status::internal(error.to_string()))
}

/// The revision that the address asks for, or else the current one.
pub fn chosen(visit: &Visit, stack: &Stack) -> u64 {
    visit.address.get("revision").parse().unwrap_or(stack.revision())
}

pub async fn file_tab(visit: &Visit, name: &str, stack: Option<&Stack>) -> Result<Markup> {
    let number = stack.map(|stack| chosen(visit, stack));
    let revision = read(&visit.api, name, number).await?;
    let yaml = as_file(name, &revision)?.to_yaml(source::values(visit));

    let title = number.map_or_else(|| "The running services".into(), |number| format!("Revision {number}"));
    let tools = html! {
        code { "swarmctl stack show " (text(&shell_word(name))) @if let Some(number) = number { " " (number) } }
        (source::values_switch(visit))
    };
    Ok(html! { (hand_changes(&revision)) (section_with_tools(&title, &tools, &source::yaml(&yaml))) })
}

pub fn hand_changes(revision: &GetRevisionResponse) -> Markup {
    html! {
        @if !revision.hand_changes.is_empty() {
            div.callout.changing data-key="hand-changes" {
                strong { "Changed by hand since the current revision" }
                ul { @for change in revision.hand_changes.iter().take(ROWS as usize) { li { (sentence(change)) } } }
            }
        }
    }
}
