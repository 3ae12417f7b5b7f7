//! The environment variables, secrets and configs of a stack.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use proto::model::{DataKind, Stack, StackSpec};
use proto::stats::Query;
use stack_file::{HIDDEN, Values};

use super::revision;
use crate::actions::controls;
use crate::actions::variable::{Action, Subject, as_typed};
use crate::api::{Result, model};
use crate::data_objects;
use crate::pages::data_objects::rows;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{section, section_with_tools, service_links, source, text};
use crate::visit::Visit;

pub async fn tab(visit: &Visit, name: &str, stack: Option<&Stack>) -> Result<Markup> {
    let mut revision = revision::read(&visit.api, name, None).await?;
    let spec: StackSpec = model(revision.spec.take().unwrap_or_default())?;
    let secrets = used_objects(visit, &spec, DataKind::Secret).await?;
    let configs = used_objects(visit, &spec, DataKind::Config).await?;

    Ok(html! { (revision::hand_changes(&revision)) (environment(visit, &spec, stack)) (secrets) (configs) })
}

/// Services that agree on a variable's value share a row.
fn environment(visit: &Visit, spec: &StackSpec, stack: Option<&Stack>) -> Markup {
    let mut variables = BTreeMap::<_, Vec<_>>::new();
    for service in &spec.services {
        for entry in &service.spec.task.container.env {
            variables.entry(entry.split_once('=').unwrap_or((entry, ""))).or_default().push(service.name());
        }
    }
    let found = Vec::from_iter(variables.into_iter().filter(|((name, _), _)| visit.searches_for(name)));

    let rows = visit.page_of(&found, ROWS).map(|((name, value), services)| {
        let dialog = visit.address.with("action", "set").with("name", name).with("services", &services.join(", "));
        [
            html! { (text(name)) },
            html! { @if source::values(visit) == Values::Shown { (shown(value)) } @else { span.muted { (HIDDEN) } } },
            service_links(services.iter().copied()),
            html! { @if visit.is_operator() && stack.is_some() { div.tools { a.button href=(dialog) { "Change" } } } },
        ]
    });
    let table = table(["Variable", "Value", "Services", "Actions"], rows);

    let edited = found.iter().find(|((name, _), services)| {
        *name == visit.address.get("name") && services.join(", ") == visit.address.get("services")
    });
    let value =
        edited.filter(|_| source::values(visit) == Values::Shown).map_or("", |((_, value), _)| *value);
    let subject = stack.map(|stack| Subject { stack: stack.id.to_string(), value: value.into() });

    let tools = html! {
        (search(visit, "Search variables"))
        (source::values_switch(visit))
        @if let Some(subject) = &subject { (controls::<Action>(visit, subject)) }
    };
    let nothing = ("No variables", "No service of this stack sets an environment variable.");
    section_with_tools("Environment", &tools, &paged(visit, ROWS, found.len() as u32, &table, nothing))
}

fn shown(stored: &str) -> Markup {
    match as_typed(stored) {
        Some(typed) => html! { code { (text(&typed)) } },
        None => html! { code { (text(stored)) } small { "filled in for each task" } },
    }
}

/// Includes the external objects, as far as the user may see them.
async fn used_objects(visit: &Visit, spec: &StackSpec, kind: DataKind) -> Result<Markup> {
    let mut names = BTreeSet::new();
    for service in spec.services.iter().map(|service| &service.spec) {
        let of_routes = service.routes.iter().flat_map(|route| route.data_names());
        names.extend(of_routes.filter(|(other, _)| *other == kind).map(|(_, name)| name.to_owned()));
        names.extend(service.task.container.references_of(kind).map(|reference| reference.name.clone()));
    }
    if names.is_empty() || !visit.is_operator() {
        return Ok(html! {});
    }

    let query = Query { ids: names.into_iter().collect(), ..visit.scope() };
    let objects = data_objects::list(&visit.api, kind, query).await?.objects;
    let title = docker_json::capitalized(data_objects::section(kind));
    Ok(if objects.is_empty() {
        html! {}
    } else {
        section(&title, &rows(visit, kind, objects).await?)
    })
}
