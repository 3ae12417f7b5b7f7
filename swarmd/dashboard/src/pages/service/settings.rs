//! All settings of a service, under the keys that a Compose file has for them.

use std::sync::Arc;

use maud::{Markup, html};
use proto::model::{DataKind, Network, PortConfig, Service, ServiceSpec};
use stack_file::Setting;
use swarm_client::Object as _;

use crate::api::{Result, model};
use crate::data_objects;
use crate::parts::{ago, chips, facts, link, section_with_tools, sentence, source, text};
use crate::visit::Visit;

pub async fn section(visit: &Visit, service: &Service) -> Result<Markup> {
    let spec = with_network_names(visit, &service.spec).await?;
    let settings = stack_file::settings_of(&spec, source::values(visit));
    let (deployment, container): (Vec<_>, Vec<_>) =
        settings.iter().partition(|it| it.key.starts_with("deploy."));

    let content = html! { (card(&container)) (card(&deployment)) (assigned(visit, service)) };
    Ok(section_with_tools("Settings", &source::values_switch(visit), &content))
}

async fn with_network_names(visit: &Visit, spec: &ServiceSpec) -> Result<ServiceSpec> {
    let mut spec = spec.clone();
    for attachment in &mut Arc::make_mut(&mut spec.task).networks {
        if let Some(found) = Network::request_one(visit.api.control(), attachment.network.to_string()).await?
        {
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
fn assigned(visit: &Visit, service: &Service) -> Markup {
    let port = |config: &PortConfig| {
        format!("{} → {}", config.port().map_or_else(|| "any".into(), |it| it.to_string()), config.target)
    };
    let data = |kind| {
        let references = service.spec.task.container.references_of(kind).filter(|_| visit.is_operator());
        html! { @for reference in references { p { (link(data_objects::section(kind), &reference.name, &reference.name)) } } }
    };

    facts(&[
        (
            "Stack",
            html! { @if let Some(stack) = service.spec.annotations.stack() { (link("stacks", stack, stack)) } },
        ),
        ("Secrets", data(DataKind::Secret)),
        ("Configs", data(DataKind::Config)),
        ("Published ports", chips(service.endpoint.ports.iter().map(port))),
        ("Virtual IPs", chips(service.endpoint.virtual_ips.iter().map(|vip| vip.addr.addr().to_string()))),
        (
            "Last update",
            html! { @if let Some(status) = &service.update_status { (sentence(&status.message)) } },
        ),
        ("Created", ago(service.meta.created_at)),
        ("ID", chips([service.id.to_string()])),
    ])
}
