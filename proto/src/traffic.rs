//! Reads the summaries of routes, for the clients that show them.

use crate::stats::traffic::Latency;
use crate::stats::{RouteSummary, Traffic};
use crate::units::rounded;

impl Traffic {
    /// Formats the share that `rate` has of all requests, if there are any.
    pub fn percentage(self, rate: f32) -> Option<String> {
        (self.requests > 0.0).then(|| rounded(100.0 * rate / self.requests) + "%")
    }

    /// The 50th, 95th and 99th percentile of the latency, in seconds.
    pub fn percentiles(self) -> [Option<f32>; 3] {
        self.latency.map(|Latency { p50, p95, p99 }| [p50, p95, p99].map(Some)).unwrap_or_default()
    }
}

impl RouteSummary {
    /// The host name and the path.
    pub fn location(&self) -> &str {
        self.url.split_once("://").map_or(&self.url, |(_, location)| location)
    }

    pub fn is_logged(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.log)
    }
}
