//! `route maintenance`: begins or ends the maintenance of a route in all its services.

use anyhow::Result;
use clap::Subcommand;
use proto::wire::SetRouteMaintenanceRequest;

use crate::client::{Answer as _, Client};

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
        Ok(try_println!("{} is {state} maintenance", request.route)?)
    }
}
