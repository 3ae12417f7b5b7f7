//! The routes that `route logs` and `route stats` are about.

use access_log::names_route;
use anyhow::{Result, bail};
use clap::Args;
use proto::model::Service;
use proto::stats::{Query, RouteSummary};
use proto::wire::AccessLogSelector;

use super::location;
use crate::client::{Answer as _, Client, resolve};

#[derive(Debug, Args)]
pub struct Selection {
    /// Only the routes of this stack
    #[arg(long, value_name = "NAME")]
    stack: Option<String>,
    /// Only the routes of this service; repeatable
    #[arg(long = "service", value_name = "NAME")]
    services: Vec<String>,
    /// A host name for all its routes, or a host name with the path of one route [default: all]
    #[arg(value_name = "HOST[/PATH]", value_parser = location::parse)]
    routes: Vec<String>,
}

pub struct Selected {
    pub routes: Vec<RouteSummary>,
    pub selector: AccessLogSelector,
}

impl Selection {
    pub async fn resolve(self, client: &Client) -> Result<Selected> {
        let stack = self.stack.unwrap_or_default();
        let services = resolve::find_all::<Service>(client, &self.services).await?;
        let service_ids = Vec::from_iter(services.iter().map(|service| service.id.to_string()));

        let query = Query { stack: stack.clone(), ids: service_ids.clone(), ..Query::default() };
        let mut routes = client.summaries().list_routes(query).await.answer()?.routes;
        if routes.iter().any(|route| route.spec.is_none()) {
            bail!("this manager runs a version without the logs and figures of routes: upgrade it");
        }

        for name in &self.routes {
            check_exists(name, &routes)?;
        }
        if !self.routes.is_empty() {
            routes.retain(|route| self.routes.iter().any(|name| names_route(name, route.location())));
        }

        let selector =
            AccessLogSelector { stack, service_ids, routes: self.routes, ..AccessLogSelector::default() };
        Ok(Selected { routes, selector })
    }
}

fn check_exists(name: &str, routes: &[RouteSummary]) -> Result<()> {
    if routes.iter().any(|route| names_route(name, route.location())) {
        return Ok(());
    }
    if routes.iter().any(|route| route.service_name == name) {
        bail!("no such route: {name}. For the routes of that service, use --service {name}");
    }
    bail!(location::not_found(name, routes))
}
