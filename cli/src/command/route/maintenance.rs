//! `route maintenance`: begins or ends the maintenance of a route in all its services.

use std::collections::BTreeSet;

use access_log::names_route;
use anyhow::Result;
use clap::Subcommand;
use proto::model::Route;
use proto::stats::{Query, RouteSummary};
use proto::wire::SetRouteMaintenanceRequest;

use crate::client::{Answer as _, Client};
use crate::output::warning::note;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Answer the requests of a route with a maintenance page
    On {
        /// The route, as "route ls" shows it
        #[arg(value_name = "HOST[/PATH]")]
        route: String,
        /// Config with the page [default: a built-in page]
        #[arg(long, value_name = "CONFIG")]
        page: Option<String>,
        /// Addresses or subnets that still reach the tasks
        #[arg(long, value_name = "SUBNET", value_delimiter = ',')]
        allow: Vec<String>,
    },
    /// Let the requests of a route reach its tasks again
    Off {
        /// The route, as "route ls" shows it
        #[arg(value_name = "HOST[/PATH]")]
        route: String,
    },
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        let request = match self {
            Self::On { route, page, allow } => {
                let page = page.unwrap_or_default().trim_start_matches("config:").to_owned();
                SetRouteMaintenanceRequest { route, is_on: true, page, allowed: allow }
            }
            Self::Off { route } => SetRouteMaintenanceRequest { route, ..Default::default() },
        };
        client.control().set_route_maintenance(request.clone()).await.answer()?;

        let state = if request.is_on { "in" } else { "out of" };
        try_println!("{} is {state} maintenance", request.route)?;
        note_other_paths(client, &request).await;
        Ok(())
    }
}

/// A host name may be meant as the whole site. The switch is made by now, so a failed lookup must not fail the command.
async fn note_other_paths(client: &Client, request: &SetRouteMaintenanceRequest) {
    let Ok(name) = Route::parse_location(&request.route) else { return };
    let Ok(list) = client.summaries().list_routes(Query::default()).await.answer() else { return };

    let unswitched = list.routes.iter().filter(|route| is_in_maintenance(route) != request.is_on);
    let locations = unswitched.map(RouteSummary::location).filter(|location| names_route(&name, location));
    let state = if request.is_on { "open" } else { "in maintenance" };

    for location in BTreeSet::from_iter(locations) {
        note(format_args!("{location} is a route of its own, and stays {state}"));
    }
}

fn is_in_maintenance(route: &RouteSummary) -> bool {
    route.spec.as_ref().is_some_and(|spec| spec.maintenance.is_some())
}
