//! Lists the nodes that serve metrics, for Prometheus' `http_sd_configs`.

use http::StatusCode;
use serde_json::{Value, json};

use crate::membership::Membership;
use crate::plain_http::{self, Page, text};

/// Nodes that are down stay listed, so that Prometheus reports them.
pub(super) fn page(membership: &Membership) -> Page {
    // After an error Prometheus keeps its targets, whereas an empty list would remove them.
    let view = membership.store().ok().map(|store| store.view());
    let Some(view) = view.filter(|view| view.cluster().is_some()) else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "no manager runs on this node: ask a manager");
    };
    let targets = view.nodes().iter().filter_map(|node| {
        Some(json!({ "targets": [node.metrics_addr()?], "labels": { "node": node.hostname() } }))
    });
    plain_http::page("application/json", Value::from_iter(targets).to_string())
}
