//! Says whether a route works, and if not, what to do. `route ls`, the dashboard and `network trace` all show this.

use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_seconds;
use proto::capabilities::Capability;
use proto::model::{CertificateFailure, Node, NodeState, Route, Service, Tls};
use proto::stats::{Condition, ProblemCode, Severity};
use raft_store::Tables;

use super::{PORTS, acme_directory};
use crate::monitoring::condition::{condition, critical, problem, warning, worst};
use crate::network::directory::is_ready;

/// Nobody renews a secret automatically.
const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 24 * 3600);

pub(crate) struct RouteJudge<'a> {
    tables: &'a Tables,
    now: SystemTime,
    /// It is the same for all routes.
    entry_problem: Option<Condition>,
}

impl<'a> RouteJudge<'a> {
    pub fn new(tables: &'a Tables, now: SystemTime) -> Self {
        Self { tables, now, entry_problem: tables.routed_hosts().next().and_then(|_| entry_problem(tables)) }
    }

    pub fn judge(&self, service: &Service, route: &Route) -> Condition {
        worst(self.problems(service, route)).unwrap_or_else(|| condition(Severity::Healthy, "ready"))
    }

    /// Everything that keeps the route from being ready.
    pub fn problems(&self, service: &Service, route: &Route) -> Vec<Condition> {
        let no_task = (ready_tasks(self.tables, service) == 0).then(|| {
            let remedy = format!("See `swarmctl service ps {}`", service.name());
            warning(ProblemCode::RouteWithoutTasks, "no ready task", "requests get the status 503", &remedy)
        });
        [self.entry_problem.clone(), self.certificate_problem(route), no_task].into_iter().flatten().collect()
    }

    /// The source of the certificate that the route's clients see, and its end.
    pub fn certificate(&self, route: &'a Route) -> (&'a Tls, Option<SystemTime>) {
        let Some(chosen) = self.tables.certifying_route(&route.host).filter(|_| route.tls != Tls::None)
        else {
            return (&route.tls, None);
        };
        (
            &chosen.tls,
            self.tables.host_certificate(&route.host).and_then(|it| Some(it.issued.as_ref()?.not_after)),
        )
    }

    fn certificate_problem(&self, route: &'a Route) -> Option<Condition> {
        let (tls, expiry) = self.certificate(route);
        let remedy = match tls {
            Tls::None => return None,
            Tls::Acme => format!("The CA must reach port 80 of a node at {}", route.host),
            Tls::Internal => "See the leader's log".into(),
            Tls::Secret(name) => format!("Replace the certificate: `swarmctl secret update {name} FILE`"),
        };
        let (code, severity, state) = match expiry {
            None => (ProblemCode::CertificateInvalid, Severity::Critical, "no certificate"),
            Some(end) if end <= self.now => (ProblemCode::CertificateInvalid, Severity::Critical, "expired"),
            Some(_) => (ProblemCode::CertificateExpiring, Severity::Warning, "not renewed"),
        };
        if *tls == Tls::Acme && acme_directory(self.tables).is_none() {
            return Some(problem(
                code,
                severity,
                state,
                "ACME is switched off",
                "Run `swarmctl swarm update --acme-email ADDRESS`",
            ));
        }
        if let Some(failure) = self.tables.host_certificate(&route.host).and_then(|it| it.failure.as_ref()) {
            return Some(problem(code, severity, state, &describe(failure), &remedy));
        }
        let Some(end) = expiry else { return Some(condition(Severity::Changing, "ordering")) };
        let start = self.tables.host_certificate(&route.host)?.issued.as_ref()?.not_before;
        if self.now < start {
            let reason = format!("the certificate is valid only from {} on", format_rfc3339_seconds(start));
            return Some(critical(
                ProblemCode::CertificateInvalid,
                "not yet valid",
                &reason,
                "Check the managers' clocks",
            ));
        }

        let notice = if matches!(tls, Tls::Secret(_)) { EXPIRY_WARNING } else { Duration::ZERO };
        (end <= self.now + notice).then(|| {
            problem(
                code,
                severity,
                state,
                &format!("the certificate is valid until {}", format_rfc3339_seconds(end)),
                &remedy,
            )
        })
    }
}

fn describe(CertificateFailure { reason, retry_at, .. }: &CertificateFailure) -> String {
    retry_at.map_or_else(
        || reason.clone(),
        |at| format!("{reason}; next attempt at {}", format_rfc3339_seconds(at)),
    )
}

pub(crate) fn ready_tasks(tables: &Tables, service: &Service) -> usize {
    let is_up = |node| tables.node(node).is_some_and(|node| node.status.state != NodeState::Down);
    let ready = tables
        .tasks_by_service(&service.id)
        .filter(|task| is_ready(task) && task.node.as_ref().is_some_and(is_up));
    ready.filter(|task| task.endpoint.as_ref().is_some_and(|endpoint| endpoint.ingress.is_some())).count()
}

fn entry_problem(tables: &Tables) -> Option<Condition> {
    let remedy = "Choose the entry nodes: `swarmctl node update --label-add swarm.ingress=true|false NODE`";
    let mut nodes = tables
        .nodes()
        .filter(|node| {
            node.status.state != NodeState::Down
                && node.can(Capability::RoutingMesh)
                && !node.stays_out_of_mesh()
        })
        .peekable();
    if nodes.peek().is_none() {
        return Some(critical(
            ProblemCode::RouteNotServed,
            "no entry node",
            "no node is in the mesh",
            remedy,
        ));
    }
    nodes
        .find_map(|node| obstacle(node))
        .map(|reason| warning(ProblemCode::RouteNotServed, "not on all nodes", &reason, remedy))
}

fn obstacle(node: &Node) -> Option<String> {
    if let Err(reason) = node.require(Capability::Routes) {
        return Some(format!("node {}: {reason}", node.name()));
    }
    node.taken_ports.iter().find(|taken| PORTS.contains(&taken.port)).map(|taken| taken.describe(node.name()))
}
