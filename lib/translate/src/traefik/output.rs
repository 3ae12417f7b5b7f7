//! The result of a conversion, as a line for a deploy and as a Compose file.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::Route;
use proto::model::setting_labels::ROUTES;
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
