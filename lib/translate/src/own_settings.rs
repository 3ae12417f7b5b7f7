//! Gives a service swarmd's own settings, and gives the objects in them their names in the swarm. Names that
//! the project does not have stay as they are.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{ContainerSpec, DataKind, PolicyRule, Route, Selector, ServiceSpec, Tls};
use settings::ServiceSettings;

use super::{Context, Service, names};

pub(super) fn apply<'a>(
    context: &mut Context<'a>,
    service: &Service<'a>,
    settings: ServiceSettings,
    spec: &mut ServiceSpec,
) {
    let ServiceSettings {
        schedule,
        autoscale,
        rebalance_on_join,
        at_most_one,
        routes,
        inbound,
        egress,
        pinned_secrets,
        pinned_configs,
        privileged,
        devices,
    } = settings;

    spec.schedule = schedule.map(Box::new);
    spec.autoscale = autoscale.map(Box::new);
    spec.rebalance_on_join = rebalance_on_join;
    spec.at_most_one = at_most_one;

    spec.inbound = inbound;
    spec.inbound.rules.iter_mut().for_each(|rule| name_peer(context, rule));

    spec.routes = routes;
    spec.routes.iter_mut().for_each(|route| name_certificate(context, route));

    let task = Arc::make_mut(&mut spec.task);
    task.egress = egress;
    task.container.privileged |= privileged;
    task.container.devices.splice(..0, devices);
    pin(context, service, DataKind::Secret, &pinned_secrets, &mut task.container);
    pin(context, service, DataKind::Config, &pinned_configs, &mut task.container);
}

/// A client whose profile is off has its name too, since it may run already.
fn name_peer(context: &Context<'_>, rule: &mut PolicyRule) {
    let Selector::Service(name) = &mut rule.peer else { return };

    let active = context.root().entries("services").map(|(key, _)| key);
    let mut keys = active.chain(context.project.inactive_services());
    if let Some(key) = keys.find(|key| key.eq_ignore_ascii_case(name)) {
        *name = context.service_name(key).to_ascii_lowercase();
    }
}

fn name_certificate(context: &mut Context<'_>, route: &mut Route) {
    if let Tls::Secret(name) = &mut route.tls
        && let Some(secret) = context.project.declared("secrets", name)
    {
        let key = std::mem::replace(name, names::object("secrets", secret));
        context.certificates.insert(key);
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
    let section = format!("{}s", kind.name());

    for name in names {
        let (full_name, _) = context.object(&section, name);
        let references = container.data_references.iter_mut().filter(|it| it.kind == kind);
        let pinned = Vec::from_iter(references.filter(|it| it.name == *name || it.name == full_name));

        if pinned.is_empty() {
            let warning = format!("pinning {name:?} has no effect: it is not among the service's {section}");
            (context.warn)(service.node.says(warning));
        }
        pinned.into_iter().for_each(|reference| reference.is_pinned = true);
    }
}
