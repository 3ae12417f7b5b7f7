//! The repository that a stack follows, and whether the stack runs its newest commit.

use maud::{Markup, html};
use proto::model::Source;
use proto::source::{ListRequest, SourceStatus};
use proto::stats::Severity;
use proto::{printable, units};

use crate::actions::controls;
use crate::actions::source::{Action, Subject};
use crate::api::{Result, model};
use crate::parts::list::ROWS;
use crate::parts::{ago, badge, chips, commit, facts, section_with_tools, sentence, text};
use crate::visit::Visit;

pub async fn section(visit: &Visit, stack: &str) -> Result<Markup> {
    let listed =
        visit.api.sources().list(ListRequest { stack: stack.into() }).await?.into_inner().sources.pop();
    let Some(mut status) = listed else { return Ok(html! {}) };
    let source: Source = model(status.source.take().unwrap_or_default())?;

    let facts = describe(&source, &status);
    let subject = Subject { stack: stack.into(), differences: status.differences };
    Ok(section_with_tools("Git", &controls::<Action>(visit, &subject), &facts))
}

fn describe(source: &Source, status: &SourceStatus) -> Markup {
    let spec = &source.spec;
    let severity = match status.reason.as_str() {
        "" if source.is_busy() => Severity::Changing,
        "" => Severity::Healthy,
        _ => Severity::Warning,
    };
    let state = html! {
        (badge(severity, &status.state))
        @if let Some(sync) = &source.last_sync { span.muted { " last sync " } (ago(sync.since)) }
    };
    let differences =
        html! { @for it in status.differences.iter().take(ROWS as usize) { p { (sentence(it)) } } };
    let failure = html! {
        @if let Some(failure) = &source.failure {
            (commit(&failure.commit))
            @for line in failure.reason.lines() { p { (printable::line(line)) } }
        }
    };
    let reason = |reason: &Option<String>| html! { @if let Some(reason) = reason { (sentence(reason)) } };

    facts(&[
        ("State", state),
        ("Commit", commit(&status.deployed_commit)),
        ("Differs from Git", differences),
        ("Failed commit", failure),
        ("Cannot be read", reason(&source.fault)),
        ("Status not sent", reason(&source.forge_error)),
        ("Repository", html! { (text(&spec.url)) }),
        (
            "Follows",
            html! { (sentence(&spec.reference.to_string())) ", checked every " (units::duration(spec.interval)) },
        ),
        ("Folder", html! { (text(&spec.path)) }),
        ("Compose files", chips(spec.files.iter().cloned())),
    ])
}
