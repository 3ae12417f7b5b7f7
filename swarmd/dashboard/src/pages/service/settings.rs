//! All settings of a service, under the keys that a Compose file has for them.

use std::sync::Arc;

use maud::{Markup, html};
use proto::model::{DataKind, Network, PortConfig, Service, ServiceSpec};
use proto::stats::{Query, Severity};
use stack_file::Setting;
use swarm_client::Object as _;

use crate::api::{Api, Result, model};
use crate::data_objects;
use crate::parts::{ago, badge, chips, facts, link, section_with_tools, sentence, source, text};
use crate::visit::Visit;

pub async fn section(visit: &Visit, service: &Service) -> Result<Markup> {
    let spec = with_network_names(&visit.api, &service.spec).await?;
    let settings = stack_file::settings_of(&spec, source::values(visit));
    let (deployment, container): (Vec<_>, Vec<_>) =
        settings.iter().partition(|it| it.key.starts_with("deploy."));

    let assigned = assigned(visit, service).await?;
    let content = html! { (card(&container)) (card(&deployment)) (assigned) };
    Ok(section_with_tools("Settings", &source::values_switch(visit), &content))
}

pub(super) async fn with_network_names(api: &Api, spec: &ServiceSpec) -> Result<ServiceSpec> {
    let mut spec = spec.clone();
    for attachment in &mut Arc::make_mut(&mut spec.task).networks {
        if let Some(found) = Network::request_one(api.control(), attachment.network.to_string()).await? {
            let network: Network = model(found)?;
            attachment.network = network.name().into();
        }
    }
    Ok(spec)
}

fn card(settings: &[&Setting]) -> Markup {
    let rows = settings.iter().map(|Setting { key, values }| {
        (key.as_str(), html! { div.values { @for value in values { code { (text(value)) } } } })
    });
    facts(&Vec::from_iter(rows))
}

/// The values that the swarm has chosen, and links to the objects around the service.
async fn assigned(visit: &Visit, service: &Service) -> Result<Markup> {
    let secrets = data_links(visit, service, DataKind::Secret).await?;
    let configs = data_links(visit, service, DataKind::Config).await?;
    let port = |config: &PortConfig| {
        format!("{} → {}", config.port().map_or_else(|| "any".into(), |it| it.to_string()), config.target)
    };

    Ok(facts(&[
        (
            "Stack",
            html! { @if let Some(stack) = service.spec.annotations.stack() { (link("stacks", stack, stack)) } },
        ),
        ("Secrets", secrets),
        ("Configs", configs),
        ("Published ports", chips(service.endpoint.ports.iter().map(port))),
        ("Virtual IPs", chips(service.endpoint.virtual_ips.iter().map(|vip| vip.addr.addr().to_string()))),
        (
            "Last update",
            html! { @if let Some(status) = &service.update_status { (sentence(&status.message)) } },
        ),
        ("Created", ago(service.meta.created_at)),
        ("ID", chips([service.id.to_string()])),
    ]))
}

async fn data_links(visit: &Visit, service: &Service, kind: DataKind) -> Result<Markup> {
    let references = Vec::from_iter(service.spec.task.container.references_of(kind));
    if references.is_empty() || !visit.is_operator() {
        return Ok(html! {});
    }

    let query = Query { ids: references.iter().map(|it| it.name.clone()).collect(), ..visit.scope() };
    let current = data_objects::list(&visit.api, kind, query).await?.objects;
    Ok(html! {
        @for reference in references {
            @let is_outdated = current.iter().any(|it| it.name == reference.name && it.id != reference.id.as_str());
            p {
                (link(data_objects::section(kind), &reference.name, &reference.name))
                @if is_outdated { " " (badge(Severity::Warning, "outdated")) }
            }
        }
    })
}
