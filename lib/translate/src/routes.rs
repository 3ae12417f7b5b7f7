//! Gives the secrets of routes their names in the swarm, and offers routes in place of Traefik's labels.
//!
//! A route that cannot be read stays as it is, so that the manager refuses it.

use std::collections::BTreeMap;

use docker_json::labels::split;
use proto::model::setting_labels::ROUTES;
use proto::model::{Route, Tls};

use super::{Context, Service, traefik};

pub(super) fn translate(
    context: &mut Context<'_>,
    service: &Service<'_>,
    labels: &mut BTreeMap<String, String>,
) {
    let Some(list) = labels.get_mut(ROUTES) else { return offer(context, service, labels) };
    let with_secret_name = |text: &str| {
        let route: Route = text.parse().ok()?;
        Some(Route { tls: Tls::Secret(context.object("secrets", route.secret()?).0), ..route }.to_string())
    };
    *list =
        Vec::from_iter(split(list).into_iter().map(|text| with_secret_name(&text).unwrap_or(text))).join(" ");
}

fn offer(context: &mut Context<'_>, service: &Service<'_>, labels: &BTreeMap<String, String>) {
    let all = service.node.pairs_of("labels").into_iter().chain(labels.clone());
    if let Some(routes) = traefik::routes(all) {
        let list = Vec::from_iter(routes.iter().map(Route::to_string)).join(" ");
        let alternative = format!("the deploy label \"{ROUTES}={list}\" does the same without it");
        context.decide(service.key, "its labels need a running Traefik", &alternative);
    }
}
