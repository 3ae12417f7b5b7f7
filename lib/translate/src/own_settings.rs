//! Gives a service's tasks swarmd's own settings, and gives the objects in all such settings their names in the swarm.
//! Names that the project does not have stay as they are.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{ContainerSpec, DataKind, PolicyRule, Route, Selector, ServiceSpec};
use settings::service::TaskSettings;

use super::{Context, Service, names};

pub(super) fn apply<'a>(
    context: &mut Context<'a>,
    service: &Service<'a>,
    settings: TaskSettings,
    spec: &mut ServiceSpec,
) {
    let TaskSettings { egress, allow_metadata, pinned_secrets, pinned_configs, privileged, devices } =
        settings;

    spec.inbound.rules.iter_mut().for_each(|rule| name_peer(context, rule));
    spec.routes.iter_mut().for_each(|route| name_route_objects(context, route));

    let task = Arc::make_mut(&mut spec.task);
    task.egress = egress;
    task.allow_metadata = allow_metadata;
    task.container.privileged |= privileged;
    task.container.devices.splice(..0, devices);
    pin(context, service, DataKind::Secret, &pinned_secrets, &mut task.container);
    pin(context, service, DataKind::Config, &pinned_configs, &mut task.container);
}

fn name_peer(context: &Context<'_>, rule: &mut PolicyRule) {
    if let Selector::Service(name) = &mut rule.peer
        && let Some(full_name) = full_service_name(context, name)
    {
        *name = full_name.to_ascii_lowercase();
    }
}

/// A service whose profile is off has its name too, since it may run already.
fn full_service_name(context: &Context<'_>, name: &str) -> Option<String> {
    let active = context.root().entries("services").map(|(key, _)| key);
    let mut keys = active.chain(context.project.inactive_services());
    keys.find(|key| key.eq_ignore_ascii_case(name)).map(|key| context.service_name(key))
}

fn name_route_objects(context: &mut Context<'_>, route: &mut Route) {
    route.rename_data(|kind, name| {
        let section = names::data_section(kind);
        if let Some(declared) = context.project.declared(section, name) {
            let key = std::mem::replace(name, names::object(section, declared));
            context.route_data.insert((kind, key));
        }
    });

    if let Some(auth) = &mut route.access.forward_auth
        && let Some(full_name) = auth.url.service().and_then(|name| full_service_name(context, name))
    {
        auth.url.host = full_name;
    }
}

/// Accepts both the names in the project and those in the swarm.
fn pin(
    context: &mut Context<'_>,
    service: &Service<'_>,
    kind: DataKind,
    names: &BTreeSet<String>,
    container: &mut ContainerSpec,
) {
    let section = names::data_section(kind);

    for name in names {
        let (full_name, _) = context.object(section, name);
        let references = container.data_references.iter_mut().filter(|it| it.kind == kind);
        let pinned = Vec::from_iter(references.filter(|it| it.name == *name || it.name == full_name));

        if pinned.is_empty() {
            let warning = format!("pinning {name:?} has no effect: it is not among the service's {section}");
            (context.warn)(service.node.says(warning));
        }
        pinned.into_iter().for_each(|reference| reference.is_pinned = true);
    }
}
