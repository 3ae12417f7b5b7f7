//! Follows a URL: to its route, to the programs behind that, and from the source to the address of its host name.

use std::time::SystemTime;

use http::Uri;
use proto::model::{HTTP_PORT, HTTPS_PORT, HostName, Route, Service};
use proto::network::TraceStep;
use proto::stats::Severity;
use raft_store::Tables;
use tonic::Status;

use super::checks::{StepBuilder, first_wrong};
use super::target::{self, HostAndPort};
use super::trace::Trace;
use crate::error::Error;
use crate::network::routes::status::RouteJudge;

pub(super) struct Url(Uri);

impl Url {
    /// `None` for a destination without a scheme.
    pub fn parse(destination: &str) -> Result<Option<Self>, Error> {
        if !destination.contains("://") {
            return Ok(None);
        }
        let is_plain = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https")) && url.port().is_none();
        let invalid = || {
            Error::invalid(
                "destination",
                destination,
                "the URL of a route is needed, such as https://shop.example.com/api",
            )
        };
        Ok(Some(Self(destination.parse().ok().filter(is_plain).ok_or_else(invalid)?)))
    }

    pub fn host_and_port(&self) -> HostAndPort {
        let port = if self.0.scheme_str() == Some("https") { HTTPS_PORT } else { HTTP_PORT };
        HostAndPort { host: self.0.host().unwrap_or_default().to_ascii_lowercase(), port: Some(port) }
    }

    fn route<'a>(&self, tables: &'a Tables) -> Option<(&'a Service, &'a Route)> {
        let host = self.host_and_port().host;
        let matches = |route: &Route| format!("{}/", self.0.path()).starts_with(&format!("{}/", route.path));
        let longest = |host: HostName| {
            tables
                .routes_of(&host)
                .filter(|(_, route)| matches(route))
                .max_by_key(|(_, route)| route.path.len())
        };
        longest(host.as_str().into()).or_else(|| longest(HostName::wildcard_for(&host)?))
    }
}

impl Trace<'_> {
    pub(super) async fn trace_route(&self, url: &Url, now: SystemTime) -> Result<Vec<TraceStep>, Status> {
        let mut step = StepBuilder::new("route");
        let Some((service, route)) = url.route(&self.view) else {
            step.saw("", "none").wrong(format!("no route matches {}", url.0), "see `swarmctl route ls`");
            return Ok(vec![step.done()]);
        };
        let condition = RouteJudge::new(&self.view, now).judge(service, route);
        step.saw("", format!("{route} of {}: {}", service.name(), condition.state));
        if condition.severity() >= Severity::Warning {
            step.wrong(format!("{}: {}", condition.state, condition.reason), condition.remedy);
            return Ok(vec![step.done()]);
        }
        let ready =
            Vec::from_iter(self.view.tasks_by_service(&service.id).filter(|task| target::is_ready(task)));
        let mut steps = vec![step.done(), self.programs(ready, route.port).await];
        if first_wrong(&steps).is_none() {
            let (Ok((_, to_entry)) | Err(to_entry)) = self.by_name().await?;
            steps.extend(to_entry);
        }
        Ok(steps)
    }
}
