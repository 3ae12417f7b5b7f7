//! One stack: its state, its actions and its rollout, above one of four tabs.

mod history;
mod newer_images;
mod overview;
mod repository;
mod revision;
pub mod rollback;
mod variables;

use std::collections::BTreeMap;

use maud::{Markup, html};
use proto::model::{RolloutState, Stack, StepState, Volume, VolumeKind};
use proto::stack::ListStacksRequest;
use proto::stats::{Query, Rest, Severity};

use super::Page;
use crate::actions::controls;
use crate::actions::stack::{Action, Subject};
use crate::address::Address;
use crate::api::{Result, missing, model};
use crate::data;
use crate::parts::list::{ROWS, table};
use crate::parts::{badge, callout, commit, section, sentence, state, text};
use crate::visit::Visit;

const TABS: [(&[&str], &str); 4] =
    [(&[], "Overview"), (&["variables"], "Variables"), (&["file"], "File"), (&["history"], "History")];

/// `tab` is the rest of the address.
pub async fn page(visit: &Visit, name: &str, tab: &[&str]) -> Result<Page> {
    let query = Query { stack: name.into(), ..Query::default() };
    let found = visit.api.summaries().list_stacks(query.clone()).await?.into_inner().stacks.pop();
    let summary = found.ok_or_else(|| missing("stack", name))?;

    let mut listed =
        visit.api.control().list_stacks(ListStacksRequest { name: name.into() }).await?.into_inner();
    let subject = subject(visit, query, listed.stacks.pop().map(model).transpose()?).await?;
    let stack = subject.stored.as_ref();

    let content = match tab {
        [] => Box::pin(overview::tab(visit, name)).await?,
        ["variables"] => Box::pin(variables::tab(visit, name, stack)).await?,
        ["file"] => revision::file_tab(visit, name, stack).await?,
        ["history"] => history::tab(visit, stack).await?,
        _ => return Err(missing("page", &tab.join("/"))),
    };

    let tools = html! {
        (state(summary.condition.as_ref()))
        (commit(&summary.commit))
        div.tools {
            a.button href=(Address::new(&["logs"]).with("stack", name)) { "Logs" }
            (controls::<Action>(visit, &subject))
        }
    };
    let body = html! {
        nav.tabs aria-label="Stack" {
            @for (path, title) in TABS {
                @let address = Address::new(&[&["stacks", name][..], path].concat());
                a href=(address) aria-current=[(path == tab).then_some("page")] { (title) }
            }
        }
        (callout(summary.condition.as_ref()))
        @if let Some(stack) = stack { (rollout(stack, &listed.progress)) }
        (content)
    };
    Ok(Page { title: summary.name, tools, body })
}

/// `query` selects the stack.
async fn subject(visit: &Visit, query: Query, stored: Option<Stack>) -> Result<Subject> {
    let name = query.stack.clone();
    let volumes = match visit.address.get("action") {
        "remove" => deletable_volumes(visit, query.clone()).await?,
        _ => Vec::new(),
    };
    let services = visit.api.summaries().list_services(query).await?.into_inner().services;
    let conditions = || services.iter().filter_map(|service| service.condition.as_ref());

    Ok(Subject {
        name,
        stored,
        volumes,
        can_stop: conditions().any(|it| !matches!(it.rest(), Rest::Stopped | Rest::Completed)),
        can_start: conditions().any(|it| {
            !matches!(it.severity(), Severity::Healthy | Severity::Changing) && it.rest() != Rest::Scheduled
        }),
    })
}

/// Host paths and the copies of a project's folders always stay.
async fn deletable_volumes(visit: &Visit, query: Query) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for listed in data::volumes(visit, query).await?.volumes {
        let volume: Volume = model(listed.volume.unwrap_or_default())?;
        if matches!(volume.kind, VolumeKind::Named | VolumeKind::Unnamed(_)) {
            names.push(volume.id.to_string());
        }
    }
    Ok(names)
}

fn rollout(stack: &Stack, progress: &BTreeMap<String, String>) -> Markup {
    if !matches!(stack.rollout.state, RolloutState::Deploying | RolloutState::Failed) {
        return html! {};
    }
    let mut steps = Vec::from_iter(&stack.rollout.steps);
    steps.sort_by_key(|(_, step)| step.state == StepState::Done);
    let rows = steps.into_iter().take(ROWS as usize).map(|(service, step)| {
        let state = match step.state {
            StepState::Waiting => badge(Severity::Idle, "waiting"),
            StepState::Applied => badge(Severity::Changing, "in progress"),
            StepState::Done => badge(Severity::Healthy, "done"),
            StepState::Failed => badge(Severity::Critical, "failed"),
            StepState::Skipped => badge(Severity::Warning, "skipped"),
        };
        let detail = step.failure.as_ref().map(|failure| &failure.reason).or(progress.get(service));
        [html! { (text(service)) }, state, html! { @if let Some(detail) = detail { (sentence(detail)) } }]
    });
    section(
        &format!("Rollout of revision {}", stack.revision()),
        &table(["Service", "Step", "Progress"], rows),
    )
}
