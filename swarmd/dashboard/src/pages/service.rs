//! One service: its rollout, load, scaling decisions, tasks, history and settings.

pub mod rollback;
mod settings;

use maud::{Markup, html};
use proto::model::{ScaleTarget, Service, UpdateState};
use proto::stats::history_request::Subject;
use proto::stats::{ServiceSummary, Severity};

use super::{Page, events};
use crate::actions::{self, service::Action};
use crate::address::Address;
use crate::api::Result;
use crate::parts::list::table;
use crate::parts::{
    ago, callout, charts, chips, count, image, meter, number, section, sentence, state, tasks,
};
use crate::visit::Visit;

pub async fn page(visit: &Visit, name: &str) -> Result<Page> {
    let summary = visit.service(name).await?;
    let service: Service = visit.api.get(&summary.id).await?;
    let bounds = [("reserved", summary.reserved), ("limit", summary.limit)];
    let charts = charts::section(visit, Subject::ServiceId(summary.id.clone()), &bounds).await?;
    let tasks = tasks::list(visit, &summary.id).await?;
    let history = events::of_object(visit, &summary.id).await?;
    let settings = settings::section(visit, &service).await?;

    let tools = html! {
        (state(summary.condition.as_ref()))
        span { (count(summary.tasks)) span.muted { " tasks" } }
        div.tools {
            a.button href=(Address::new(&["logs"]).with("service", service.name())) { "Logs" }
            (actions::controls::<Action>(visit, &service))
        }
    };
    let body = html! {
        (callout(summary.condition.as_ref()))
        (rollout(&service, tasks.up_to_date, summary.tasks.unwrap_or_default().total))
        (charts)
        (autoscaling(&service, &summary))
        (tasks::render(visit, &tasks))
        (history)
        (settings)
    };
    Ok(Page { title: summary.name, tools, body })
}

fn rollout(service: &Service, done: u64, total: u64) -> Markup {
    let Some(status) = &service.update_status else { return html! {} };
    let (title, severity) = match status.state {
        UpdateState::Updating => ("Rolling out", Severity::Changing),
        UpdateState::RollbackStarted => ("Rolling back to", Severity::Changing),
        UpdateState::Paused | UpdateState::RollbackPaused => ("Paused on the way to", Severity::Warning),
        UpdateState::Completed | UpdateState::RollbackCompleted | UpdateState::Unknown => return html! {},
    };
    html! {
        section.card.rollout data-key="rollout" {
            div.heading {
                h2 { (title) " " (image(&service.spec.task.container.image)) }
                span.tools.muted { (number(done)) " of " (number(total)) " tasks replaced" }
            }
            (meter(done as f32 / total as f32, severity))
        }
    }
}

fn autoscaling(service: &Service, summary: &ServiceSummary) -> Markup {
    let Some(settings) = &service.spec.autoscale else { return html! {} };
    let rows = service
        .scalings
        .iter()
        .rev()
        .map(|it| [html! { (it.from) " → " (it.to) }, html! { (it.reason) }, ago(it.at)]);
    let content = html! {
        p {
            "Between " (settings.replicas.min) " and " (settings.replicas.max) " replicas, on "
            (chips(settings.targets.iter().map(ScaleTarget::to_string)))
            span.muted { "· " (sentence(&summary.autoscaling)) }
        }
        @if !service.scalings.is_empty() { (table(["Replicas", "Reason", "When"], rows)) }
    };
    section("Autoscaling", &content)
}
