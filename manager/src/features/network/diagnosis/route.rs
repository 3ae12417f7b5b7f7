//! Follows a URL: to its route, to the programs behind that, and from the source to the address of its host name.

use std::time::SystemTime;

use proto::network::TraceStep;
use proto::stats::Severity;
use tonic::Status;

use super::checks::{NameKind, StepBuilder, first_wrong};
use super::target;
use super::trace::Trace;
use super::url::Url;
use crate::features::network::routes::status::RouteJudge;

impl Trace<'_> {
    pub(super) async fn trace_route(&self, url: &Url, now: SystemTime) -> Result<Vec<TraceStep>, Status> {
        let mut step = StepBuilder::new("route");
        let Some((service, route)) = url.route(&self.view) else {
            step.saw("", "none").wrong(format!("no route matches {url}"), "see `swarmctl route ls`");
            return Ok(vec![step.done()]);
        };
        let condition = RouteJudge::new(&self.view, now).judge(service, route);
        step.saw("", format!("{} of {}: {}", route.redacted(), service.name(), condition.state));
        if condition.severity() >= Severity::Warning {
            step.wrong(format!("{}: {}", condition.state, condition.reason), condition.remedy);
            return Ok(vec![step.done()]);
        }

        let mut steps = vec![step.done()];
        if route.redirect.is_none() {
            let ready = Vec::from_iter(
                self.view.tasks().by_service(&service.id).filter(|task| target::is_ready(task)),
            );
            steps.push(self.programs(ready, url.task_port(route)).await);
        }
        if first_wrong(&steps).is_none() {
            let (Ok((_, to_entry)) | Err(to_entry)) = self.by_name(NameKind::Route).await?;
            steps.extend(to_entry);
        }
        Ok(steps)
    }
}
