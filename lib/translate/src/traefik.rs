//! Converts Traefik's labels into routes. See `docs/reference/traefik-labels.md`.
//!
//! `router` converts one router: its `rule`, its `backend`, and its `middlewares`, which `setup` looks up. `overlap`
//! then compares the routers of each host name. Beforehand, `version1` rewrites the labels of Traefik 1, and
//! `default_rule` adds the missing rules.
//!
//! Invariant: if a router is not fully understood, its host names get no route, since it may be the one that asks
//! for a password.

mod backend;
mod constraints;
mod cors;
mod default_rule;
mod draft;
mod headers;
mod middlewares;
mod output;
mod overlap;
mod pattern;
mod port;
mod redirect;
mod router;
mod rule;
mod setup;
#[cfg(test)]
mod tests;
mod values;
mod version1;

use std::collections::BTreeMap;

use compose::{Node, Project};

use self::default_rule::Subject;
pub use self::output::{Conversion, common_differences, override_file};
use self::router::Router;
pub use self::setup::Setup;
use self::values::Values;
use crate::extension;

/// Returns a conversion for each service that Traefik serves and that has no routes, by its key in the project.
pub fn convert(project: &Project, mut setup: Setup) -> BTreeMap<String, Conversion> {
    setup.add_project(project);

    let mut conversions = BTreeMap::new();
    let mut routers = Vec::new();
    for (key, node) in project.root().entries("services") {
        let mut labels = version1::upgrade(key, Values::of_service(node));
        if !setup.serves(&labels) {
            continue;
        }
        if let Some(template) = setup.default_rule() {
            let subject = Subject::new(project.root().text_of("name").unwrap_or_default(), key, node);
            default_rule::apply(template, &subject, key, &mut labels);
        }

        routers.extend(Router::all(&setup, key, node, &labels));
        if extension::of_service(node).is_ok_and(|(settings, _)| settings.spec.routes.is_empty()) {
            conversions.insert(key.clone(), Conversion::default());
        }
    }

    overlap::resolve(&mut routers);
    for router in routers {
        if let Some(conversion) = conversions.get_mut(&router.service) {
            conversion.add(router);
        }
    }

    for (key, node) in project.root().entries("services") {
        let Some(conversion) = conversions.get_mut(key) else { continue };
        if !conversion.routes.is_empty() {
            conversion.notes.extend(frozen_variables(node));
        } else if conversion.left_out.is_empty() {
            conversion.left_out.push(why_no_router(&Values::of_service(node)).into());
        }
    }
    conversions
}

/// Names only the labels, because their values may be secrets.
fn frozen_variables(service: &Node) -> Option<String> {
    let labels =
        std::iter::once(service).chain(service.get("deploy")).flat_map(|owner| owner.entries("labels"));
    let keys = labels.filter(|(_, value)| value.had_variable()).map(|(key, _)| key.as_str());
    let list = Vec::from_iter(keys.filter(|key| key.to_lowercase().starts_with("traefik."))).join(", ");

    (!list.is_empty()).then(|| {
        format!("the routes have the present values of the variables in {list}: put back any variable that may change")
    })
}

fn why_no_router(labels: &Values) -> &'static str {
    if labels.enables("http.routers") || labels.get("frontend.rule").is_some() {
        "its routers are only for plain HTTP, which a route redirects to HTTPS"
    } else {
        "no label has a router's rule, so the host name is unknown"
    }
}
