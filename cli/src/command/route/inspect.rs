//! `route inspect`: shows routes with all their options.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use proto::model::Route;
use proto::stats::{Query, RouteSummary};
use serde_json::{Value, json};

use super::{location, ls};
use crate::client::{Answer as _, Client, resolve};
use crate::output::format::InspectFormat;

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    format: InspectFormat,
    /// The route, or its URL as "route ls" prints it
    #[arg(required = true, value_name = "HOST[/PATH]", value_parser = location::parse)]
    routes: Vec<String>,
}

impl Inspect {
    pub async fn run(self, client: &Client) -> Result<()> {
        let all = client.summaries().list_routes(Query::default()).await.answer()?.routes;

        let mut found = Vec::new();
        let mut failures = Vec::new();
        for location in &self.routes {
            let shares = Vec::from_iter(all.iter().filter(|route| route.location() == location));
            if shares.is_empty() {
                failures.push(location::not_found(location, &all));
            }
            found.extend(shares.into_iter().map(describe));
        }

        self.format.print(&found)?;
        resolve::fail_with(&failures)
    }
}

fn describe(summary: &RouteSummary) -> Value {
    let mut options = BTreeMap::<_, Vec<_>>::new();
    for option in ls::spec(summary).iter().flat_map(Route::options) {
        options.entry(option.name).or_default().push(option.value.unwrap_or_else(|| "true".into()));
    }

    let mut object = ls::row(summary.clone());
    object["Options"] = json!(options);
    object
}
