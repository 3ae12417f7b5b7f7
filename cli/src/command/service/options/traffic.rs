//! The options that say who reaches a service.

use anyhow::{Result, ensure};
use clap::Args;
use proto::model::Route;
use proto::wire;

use crate::input::list_changes::change_by_key;

#[derive(Debug, Args)]
pub struct Traffic {
    /// Serve the service over HTTPS on every node: HOST[/PATH]:PORT[,OPTION...]; an update replaces all routes. Options:
    /// tls=acme|internal|secret:NAME|none, sticky, strip-prefix, h2c, log, timeout=1m, idle-timeout=10m, trust=SUBNET
    #[arg(long, value_name = "ROUTE")]
    route: Vec<Route>,
}

impl Traffic {
    pub fn apply(&self, spec: &mut wire::ServiceSpec) {
        replace(&mut spec.routes, &self.route);
    }
}

#[derive(Debug, Args)]
pub struct TrafficChanges {
    /// Add a route, or replace the one with the same host name and path
    #[arg(long, value_name = "ROUTE", conflicts_with = "route")]
    route_add: Vec<Route>,
    /// Remove a route
    #[arg(long, value_name = "HOST[/PATH]", value_parser = Route::parse_location, conflicts_with = "route")]
    route_rm: Vec<String>,
}

impl TrafficChanges {
    pub fn change(&self, spec: &mut wire::ServiceSpec) -> Result<()> {
        let location = |route: &String| Route::parse_location(route).unwrap_or_default();
        for removed in &self.route_rm {
            let count = spec.routes.extract_if(.., |route| location(route) == *removed).count();
            ensure!(
                count > 0,
                "--route-rm {removed}: the service has no such route; \"swarmctl route ls\" lists them"
            );
        }
        change_by_key(&mut spec.routes, self.route_add.iter().map(ToString::to_string), location);
        Ok(())
    }
}

fn replace(list: &mut Vec<String>, given: &[impl ToString]) {
    if !given.is_empty() {
        *list = given.iter().map(ToString::to_string).collect();
    }
}
