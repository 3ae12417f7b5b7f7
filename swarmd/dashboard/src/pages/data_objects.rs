//! The lists of secrets and configs, and one of them with its users.

use std::collections::BTreeSet;

use maud::{Markup, html};
use proto::model::{DataKind, DataObject, STACK_LABEL};
use proto::stats::data_summary::User;
use proto::stats::{DataSummary, Severity};

use super::Page;
use crate::actions::data_object::{Action, Create, Subject};
use crate::actions::{controls, row_controls};
use crate::api::Result;
use crate::data_objects;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{NONE, ago, badge, chips, empty, facts, link, section, service_links, size, source, text};
use crate::visit::Visit;

/// A page is rendered every two seconds, so it leaves out larger content.
const MAX_SHOWN_BYTES: usize = 128 << 10;

pub async fn list(visit: &Visit, kind: DataKind) -> Result<Page> {
    let plural = data_objects::section(kind);
    let list = data_objects::list(&visit.api, kind, visit.query(ROWS)).await?;
    let table = rows(visit, kind, list.objects).await?;
    let advice = format!("Create one here, or with `swarmctl {} create`.", kind.name());

    Ok(Page {
        title: docker_json::capitalized(plural),
        tools: html! { (search(visit, &format!("Search {plural}"))) (controls::<Create>(visit, &kind)) },
        body: paged(visit, ROWS, list.total, &table, (&format!("No {plural} yet"), &advice)),
    })
}

pub async fn rows(visit: &Visit, kind: DataKind, objects: Vec<DataSummary>) -> Result<Markup> {
    let mut rows = Vec::new();
    for summary in objects {
        let has_editor = kind == DataKind::Config && visit.address.get("on") == summary.name;
        let content = if has_editor {
            editable_text(&data_objects::version(&visit.api, kind, &summary.id).await?)
        } else {
            String::new()
        };

        rows.push([
            html! { (link(data_objects::section(kind), &summary.name, &summary.name)) small { (text(&summary.project_path)) } },
            html! { (summary.version) },
            used_by(&summary),
            ago(summary.updated_at.unwrap_or_default()),
            row_controls::<Action>(visit, &Subject { kind, summary, text: content }),
        ]);
    }
    Ok(table(["Name", "Version", "Used by", "Changed", "Actions"], rows))
}

fn used_by(summary: &DataSummary) -> Markup {
    let services = summary.users.iter().filter(|user| !user.service.is_empty());
    let (current, outdated): (BTreeSet<_>, BTreeSet<_>) = services
        .map(|user| (user.service.as_str(), user.version))
        .partition(|(_, version)| *version == summary.version);
    let others = summary.users.iter().filter(|user| user.service.is_empty());

    html! {
        @for (name, version) in outdated {
            div { (link("services", name, name)) " " (badge(Severity::Warning, &format!("has version {version}"))) }
        }
        (service_links(current.into_iter().map(|(name, _)| name)))
        @for user in others { div { (text(&user.purpose)) } }
        @if summary.total_users == 0 { span.muted { "unused" } }
    }
}

pub async fn one(visit: &Visit, kind: DataKind, name: &str) -> Result<Page> {
    let summary = data_objects::summary(visit, kind, name).await?;
    let object = data_objects::version(&visit.api, kind, &summary.id).await?;

    let users = summary.users.iter().map(|user| user_row(user, summary.version));
    let content = match readable_text(&object) {
        Some(text) => source::plain(text),
        None => empty("This config is binary or large", "`swarmctl config inspect --pretty` prints it."),
    };
    let body = html! {
        (details(&summary, &object))
        @if summary.total_users > 0 { (section("Users", &table(["Service", "Used as", "Version"], users))) }
        @if kind == DataKind::Config { (section("Content", &content)) }
    };

    let text = editable_text(&object);
    let tools = html! { div.tools { (controls::<Action>(visit, &Subject { kind, summary, text })) } };
    Ok(Page { title: object.name().into(), tools, body })
}

/// A text area would drop carriage returns.
fn editable_text(object: &DataObject) -> String {
    readable_text(object).filter(|text| !text.contains('\r')).unwrap_or_default().into()
}

fn readable_text(object: &DataObject) -> Option<&str> {
    let text = str::from_utf8(object.spec.data.expose()).ok()?;
    (text.len() <= MAX_SHOWN_BYTES && !text.contains('\0')).then_some(text)
}

fn details(summary: &DataSummary, object: &DataObject) -> Markup {
    let spec = &object.spec;
    let labels = spec.annotations.labels.iter().filter(|(key, _)| *key != STACK_LABEL);

    facts(&[
        ("Kind", html! { (spec.kind.name()) @if spec.is_template { ", a template" } }),
        ("Version", html! { (summary.version) }),
        ("Changed", ago(object.meta.updated_at)),
        (
            "Stack",
            html! { @if let Some(stack) = spec.annotations.stack() { (link("stacks", stack, stack)) } },
        ),
        ("Size", html! { @if spec.kind == DataKind::Config { (size(spec.data.expose().len() as u64)) } }),
        ("Uses", html! { (summary.total_users) }),
        ("Labels", chips(labels.map(|(key, value)| format!("{key}={value}")))),
        ("ID", chips([summary.id.clone()])),
    ])
}

fn user_row(user: &User, current_version: u64) -> [Markup; 3] {
    [
        html! { @if user.service.is_empty() { (NONE) } @else { (link("services", &user.service, &user.service)) } },
        html! { (text(&user.purpose)) },
        html! {
            (user.version)
            @if user.is_pinned { " " (badge(Severity::Idle, "pinned")) }
            @if user.version != current_version { " " (badge(Severity::Warning, "outdated")) }
        },
    ]
}
