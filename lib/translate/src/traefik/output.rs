//! The result of a conversion, as a line for a deploy and as a Compose file.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::setting_labels::ROUTES;
use proto::model::{Route, Tls};
use serde_json::Value;

use super::router::Router;

const COMMAND: &str = "\"swarmctl stack convert-labels\"";

/// The result for one service.
#[derive(Debug, Default)]
pub struct Conversion {
    pub routes: Vec<Route>,
    /// The differences from Traefik, and the steps that are left to the user.
    pub notes: BTreeSet<String>,
    /// The routers that get no route, each with the reason.
    pub left_out: Vec<String>,
}

impl Conversion {
    pub(super) fn add(&mut self, router: Router) {
        match router.result {
            Ok(converted) => {
                self.routes.extend(converted.routes);
                self.routes.sort_by_cached_key(Route::location);
                self.routes.dedup();
                self.notes.extend(converted.notes);
            }
            Err(reason) => self.left_out.push(format!("router {}: {reason}", router.name)),
        }
    }

    /// Names the routes only if they need no explanation, and have no header whose value may be a secret.
    pub(crate) fn advice(&self) -> String {
        if let Some(reason) = self.left_out.first() {
            return format!("{COMMAND} leaves out a part: {reason}");
        }
        if !self.notes.is_empty() || !self.routes.iter().all(Route::is_basic) {
            return format!("{COMMAND} prints routes that replace them");
        }

        let list = Vec::from_iter(self.routes.iter().map(Route::to_string)).join(" ");
        format!(
            "the deploy label \"{ROUTES}={list}\" replaces them, but not the middlewares of its entry points"
        )
    }
}

/// Returns the differences from Traefik that no label causes, as far as they concern these routes.
pub fn common_differences(conversions: &BTreeMap<String, Conversion>) -> Vec<&'static str> {
    let routes = conversions.values().flat_map(|conversion| &conversion.routes);
    let mut differences = Vec::new();

    if routes.clone().any(|route| route.redirect.is_none() && route.tls != Tls::Passthrough) {
        differences.push(
            "a route answers 504 if a response takes a minute to begin, and ends one that pauses for ten, while \
             Traefik by default waits: raise timeout= and idle-timeout= for slow requests",
        );
    }
    if routes.clone().any(|route| route.strips_prefix) {
        differences.push(
            "unlike Traefik, strip-prefix puts the prefix back into a task's Location header, and sends browsers \
             from the bare prefix to the path with a slash",
        );
    }
    if routes.clone().any(|route| route.access.basic_auth.is_some()) {
        differences.push("unlike Traefik, basic-auth limits a client's failed logins");
    }
    if routes.clone().any(|route| route.cors.is_some() && route.is_protected()) {
        differences
            .push("cors answers preflight requests before any login, whatever the order of the middlewares");
    }
    differences
}

/// Returns a Compose file that adds the routes to the project.
pub fn override_file(conversions: &BTreeMap<String, Conversion>) -> String {
    let mut services = Vec::new();
    let mut secrets = BTreeSet::new();

    for (key, Conversion { routes, .. }) in conversions.iter().filter(|(_, it)| !it.routes.is_empty()) {
        services.push(format!("  {key}:\n    x-swarmd:\n      routes:\n"));
        for route in routes {
            // A JSON string is also a YAML string.
            services.push(format!("        - {}\n", Value::from(route.to_string().replace('$', "$$"))));
            secrets.extend(
                route.access.basic_auth.iter().map(|name| format!("  {name}:\n    file: {name}.htpasswd\n")),
            );
        }
    }

    let sections = [("services", services.concat()), ("secrets", String::from_iter(secrets))];
    sections.map(|(name, body)| if body.is_empty() { body } else { format!("{name}:\n{body}") }).concat()
}
