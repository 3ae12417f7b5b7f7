//! A stack's revisions with their authors, and what one of them has changed.

use maud::{Markup, html};
use proto::model::{RevisionStatus, RolloutState, Stack};
use proto::stats::Severity;

use super::revision::{self, read_file};
use crate::address::Address;
use crate::api::Result;
use crate::parts::list::table;
use crate::parts::{NONE, ago, badge, commit, empty, section_with_tools, sentence, source, text};
use crate::visit::Visit;

pub async fn tab(visit: &Visit, stack: Option<&Stack>) -> Result<Markup> {
    let Some(stack) = stack.filter(|stack| !stack.history.is_empty()) else {
        return Ok(empty(
            "No revisions",
            "Docker's client has deployed this stack. `swarmctl stack deploy` takes it over.",
        ));
    };

    let rows = stack.history.iter().rev().map(|status| row(visit, stack, status));
    let table = table(["Revision", "State", "Cause", "Author", "When", "Actions"], rows);
    let changes = changes(visit, stack, revision::chosen(visit, stack)).await?;
    Ok(html! { (table) (changes) })
}

fn row(visit: &Visit, stack: &Stack, status: &RevisionStatus) -> [Markup; 6] {
    let number = status.number.to_string();
    let is_current = status.number == stack.revision();
    let is_chosen = status.number == revision::chosen(visit, stack);
    let state = match status.state {
        RolloutState::Failed => badge(Severity::Critical, "failed"),
        _ if !is_current => badge(Severity::Idle, "replaced"),
        RolloutState::Deployed => badge(Severity::Healthy, "deployed"),
        RolloutState::Deploying | RolloutState::Removing => badge(Severity::Changing, "in progress"),
    };

    let file = Address::new(&["stacks", stack.id.as_str(), "file"]).with("revision", &number);
    let rollback = visit.address.with("action", "rollback").with("value", &number);
    [
        html! { a href=(visit.address.with("revision", &number)) aria-current=[is_chosen.then_some("true")] { "Revision " (number) } },
        state,
        html! {
            (sentence(&status.description))
            @if let Some(id) = &status.commit { " " (commit(id)) }
            @if status.checkpoint.is_some() { small { "has a checkpoint" } }
        },
        html! { @if status.author.is_empty() { span.muted { (NONE) } } @else { (text(&status.author)) } },
        ago(status.created_at),
        html! {
            div.tools {
                a.button href=(file) { "File" }
                @if visit.is_operator() { a.button href=(rollback) { "Roll back to " (number) } }
            }
        },
    ]
}

async fn changes(visit: &Visit, stack: &Stack, number: u64) -> Result<Markup> {
    let name = stack.id.as_str();
    let Some(before) = stack.revision_before(number) else {
        return Ok(empty("Nothing to compare", &format!("The stack keeps no revision before {number}.")));
    };

    let earlier = read_file(&visit.api, name, Some(before)).await?;
    let hunks =
        read_file(&visit.api, name, Some(number)).await?.changes_since(&earlier, source::values(visit));
    let content = match &hunks[..] {
        [] if visit.is_operator() => empty("No differences", "Both revisions have the same file."),
        [] => empty("No visible differences", "Only operators can compare the values of variables."),
        hunks => source::diff(hunks),
    };

    let tools =
        html! { code { "swarmctl stack show --diff " (name) " " (number) } (source::values_switch(visit)) };
    Ok(section_with_tools(&format!("Changes from revision {before} to {number}"), &tools, &content))
}
