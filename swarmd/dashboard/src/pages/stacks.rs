//! The list of stacks, and one stack with its rollout, services and revisions.

use std::collections::BTreeMap;

use maud::{Markup, html};
use proto::model::{RolloutState, Stack, StepState};
use proto::stack::ListStacksRequest;
use proto::stats::history_request::Subject;
use proto::stats::{Query, Severity, StackSummary};

use super::{Page, services};
use crate::actions::{self, stack::Action};
use crate::api::{Result, missing, model};
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{ago, badge, callout, charts, count, link, section, sentence, state, text};
use crate::visit::Visit;

pub async fn list(visit: &Visit) -> Result<Page> {
    let list = visit.api.summaries().list_stacks(visit.query(ROWS)).await?.into_inner();
    let table =
        table(["Stack", "State", "Healthy services", "Tasks", "CPUs", "Memory"], list.stacks.iter().map(row));
    let body = paged(
        visit,
        ROWS,
        list.total,
        &table,
        ("No stacks yet", "Deploy a Compose project with `swarmctl stack deploy`."),
    );
    Ok(Page { title: "Stacks".into(), tools: search(visit, "Search stacks"), body })
}

fn row(stack: &StackSummary) -> [Markup; 6] {
    let [cpus, memory] = services::usage(stack.usage);
    [
        link("stacks", &stack.name, &stack.name),
        state(stack.condition.as_ref()),
        count(stack.services),
        count(stack.tasks),
        cpus,
        memory,
    ]
}

pub async fn one(visit: &Visit, name: &str) -> Result<Page> {
    let found = visit
        .api
        .summaries()
        .list_stacks(Query { stack: name.into(), ..Query::default() })
        .await?
        .into_inner()
        .stacks
        .pop();
    let summary = found.ok_or_else(|| missing("stack", name))?;
    // A stack that Docker's client has deployed has no revisions.
    let mut stored =
        visit.api.control().list_stacks(ListStacksRequest { name: name.into() }).await?.into_inner();
    let stack: Option<Stack> = stored.stacks.pop().map(model).transpose()?;
    let charts = charts::section(visit, Subject::Stack(name.into()), &[]).await?;
    let services =
        services::list(visit, Query { stack: name.into(), more_stacks: Vec::new(), ..visit.query(ROWS) })
            .await?;
    let tools = html! {
        (state(summary.condition.as_ref()))
        @if let Some(stack) = &stack { div.tools { (actions::controls::<Action>(visit, stack)) } }
    };
    let body = html! {
        (callout(summary.condition.as_ref()))
        @if let Some(stack) = &stack { (rollout(stack, &stored.progress)) }
        (section("Services", &services))
        (charts)
        @if let Some(stack) = &stack { (revisions(stack)) }
    };
    Ok(Page { title: summary.name, tools, body })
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

fn revisions(stack: &Stack) -> Markup {
    let rows = stack.history.iter().rev().map(|revision| {
        let is_current = revision.number == stack.revision();
        let state = match revision.state {
            RolloutState::Failed => badge(Severity::Critical, "failed"),
            _ if !is_current => badge(Severity::Idle, "replaced"),
            RolloutState::Deployed => badge(Severity::Healthy, "deployed"),
            RolloutState::Deploying | RolloutState::Removing => badge(Severity::Changing, "in progress"),
        };
        [
            html! { "Revision " (revision.number) },
            state,
            html! { (sentence(&revision.description)) },
            ago(revision.created_at),
        ]
    });
    section("History", &table(["Revision", "State", "Cause", "When"], rows))
}
