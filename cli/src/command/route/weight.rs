//! `route weight`: shifts the requests of a route among the services that split it.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use clap::Args;
use proto::model::Route;
use proto::wire::SetRouteWeightsRequest;
use serde_json::json;

use crate::client::{Answer as _, Client};
use crate::output::format::{Column, ListFormat};

const COLUMNS: [Column; 3] = [("SERVICE", "Service"), ("WEIGHT", "Weight"), ("REQUESTS", "Requests")];

#[derive(Debug, Args)]
pub struct Weight {
    /// The route that the services split
    #[arg(value_name = "HOST[/PATH]")]
    route: String,
    /// The new weights, from 0 to 1000; other services keep theirs
    #[arg(value_name = "SERVICE=WEIGHT", required = true, value_parser = parse_weight)]
    weights: Vec<(String, u32)>,
    #[command(flatten)]
    format: ListFormat,
}

impl Weight {
    pub async fn run(self, client: &Client) -> Result<()> {
        let mut weights = BTreeMap::new();
        for (service, weight) in self.weights {
            ensure!(!weights.contains_key(&service), "service {service} is named twice: give it one weight");
            weights.insert(service, weight);
        }

        let request = SetRouteWeightsRequest { route: self.route, weights };
        let shares = client.control().set_route_weights(request).await.answer()?.shares;

        let rows = shares.into_iter().map(|share| {
            let percent = (share.fraction * 1000.0).round() / 10.0;
            json!({ "Service": share.service_name, "Weight": share.weight, "Requests": format!("{percent}%") })
        });
        self.format.print(&COLUMNS, &Vec::from_iter(rows))
    }
}

fn parse_weight(text: &str) -> Result<(String, u32), String> {
    let parsed =
        text.split_once('=').and_then(|(service, weight)| Some((service.into(), weight.parse().ok()?)));
    parsed.ok_or_else(|| {
        format!("expected a service and a number from 0 to {}, as in green=10", Route::MAX_WEIGHT)
    })
}
