//! The preview of a service's rollback: the protections that it loses, the versions of its secrets and configs, and the
//! settings that change.

use maud::{Markup, html};
use proto::model::{DataReference, Service, ServiceSpec};
use proto::stats::RollbackQuery;
use stack_file::{StackFile, Values};

use super::settings::with_network_names;
use crate::api::{Api, Result, missing};
use crate::data_objects;
use crate::parts::{sentence, source};

pub async fn preview(api: &Api, id: &str, values: Values) -> Result<Markup> {
    let service: Service = api.get(id).await?;
    let previous = service.previous_spec.as_ref().ok_or_else(|| missing("rollback of", service.name()))?;

    let current = StackFile::of_service(&with_network_names(api, &service.spec).await?);
    let hunks =
        StackFile::of_service(&with_network_names(api, previous).await?).changes_since(&current, values);
    let versions = changed_versions(api, &service.spec, previous).await;
    let losses = api
        .summaries()
        .preview_rollback(RollbackQuery { service_id: id.into() })
        .await?
        .into_inner()
        .warnings;

    Ok(html! {
        @for warning in losses.iter().chain(&versions) { p.callout.warning { (sentence(warning)) } }
        @if hunks.is_empty() { p.muted { "Its settings stay the same." } } @else { (source::diff(&hunks)) }
    })
}

async fn changed_versions(api: &Api, current: &ServiceSpec, previous: &ServiceSpec) -> Vec<String> {
    let mut changes = Vec::new();
    for restored in &previous.task.container.data_references {
        let used = current.task.container.references_of(restored.kind).find(|it| it.name == restored.name);
        let Some(used) = used.filter(|used| used.id != restored.id) else { continue };

        let change = match number(api, used).await.zip(number(api, restored).await) {
            Some((from, to)) => format!("from version {from} to version {to}"),
            None => "to its previous version".into(),
        };
        changes.push(format!(
            "{} {} goes back {change} in this service.",
            restored.kind.name(),
            restored.name
        ));
    }
    changes.dedup();
    changes
}

/// A stack's token cannot read an external object.
async fn number(api: &Api, reference: &DataReference) -> Option<u64> {
    let version = data_objects::version(api, reference.kind, reference.id.as_str()).await.ok()?;
    Some(version.revision)
}
