//! Says whether a route works, and if not, what to do.
//!
//! A route needs entry nodes, a certificate and a ready task. `route ls`, the dashboard and `network trace`
//! all show this one verdict.

mod certificate;

use std::time::SystemTime;

use identity::web::Bundle;
use proto::capabilities::Capability;
use proto::model::{NodeState, Route, Service, Tls};
use proto::stats::{Condition, ProblemCode, Severity};
use raft_store::Tables;

use self::certificate::Served;
use crate::features::network::directory::is_ready;
use crate::features::network::remedy::start_command;
use crate::rules::condition::{condition, critical, warning, worst};
use crate::rules::routes::entry_nodes::{is_entry_node, obstacle};
use crate::rules::routes::shares::fraction;
use crate::rules::routes::{default_certificate, options};

pub(crate) struct RouteJudge<'a> {
    tables: &'a Tables,
    now: SystemTime,
    /// It is the same for all routes.
    entry_problem: Option<Condition>,
    /// Each concerns the routes that need this capability.
    old_proxies: Vec<(Capability, Condition)>,
    /// The name of the secret, and its certificate.
    default_certificate: Option<(&'a str, Bundle)>,
}

impl<'a> RouteJudge<'a> {
    pub fn new(tables: &'a Tables, now: SystemTime) -> Self {
        // A swarm without routes is spared the pass over its nodes.
        let has_routes = tables.routes().hosts().next().is_some();
        let entry_problem = if has_routes { entry_problem(tables) } else { None };
        let old_proxies = if has_routes { old_proxies(tables) } else { Vec::new() };
        let default_certificate = default_certificate::find(tables);
        Self { tables, now, entry_problem, old_proxies, default_certificate }
    }

    pub fn judge(&self, service: &Service, route: &Route) -> Condition {
        worst(self.problems(service, route)).unwrap_or_else(|| healthy(route))
    }

    /// Everything that keeps the route from being ready.
    pub fn problems(&self, service: &Service, route: &Route) -> Vec<Condition> {
        let entry = self.entry_problem.clone();
        let certificate = Served::find(self.tables, route).and_then(|served| served.problem(self.now));
        let old_proxy = self.old_proxies.iter().find(|(needed, _)| route.needed_capability() == *needed);
        let old_proxy = old_proxy.map(|(_, problem)| problem.clone());
        let needs_tasks = route.redirect.is_none() && route.maintenance.is_none();
        let tasks = self.share_problem(service, route).filter(|_| needs_tasks);

        let problems =
            [entry, old_proxy, certificate, self.default_problem(route), tasks, self.auth_problem(route)];
        problems.into_iter().flatten().chain(options::problems(self.tables, route)).collect()
    }

    /// The idle side of a split route may be scaled to 0.
    fn share_problem(&self, service: &Service, route: &Route) -> Option<Condition> {
        let mut problem =
            task_problem(self.tables, service).filter(|_| fraction(self.tables, route) > 0.0)?;
        if is_served(self.tables, &route.location()) {
            problem.reason = "its requests go to the other services of the route".into();
        }
        Some(problem)
    }

    fn auth_problem(&self, route: &Route) -> Option<Condition> {
        let server = self.tables.services().by_name(route.auth_service()?)?;
        let reason = format!("forward-auth asks {}, which has no ready task", server.name());
        Some(Condition { state: "no auth server".into(), reason, ..task_problem(self.tables, server)? })
    }

    fn default_problem(&self, route: &Route) -> Option<Condition> {
        let (secret, bundle) = self.default_certificate.as_ref().filter(|_| route.tls == Tls::Default)?;
        certificate::default_problem(secret, bundle, self.now)
    }

    /// The source and the expiry of the certificate that the route's clients see.
    pub fn certificate(&self, route: &'a Route) -> (&'a Tls, Option<SystemTime>) {
        match Served::find(self.tables, route) {
            Some(served) => (served.tls, served.issued.map(|issued| issued.not_after)),
            None if route.tls == Tls::Default => {
                (&route.tls, self.default_certificate.as_ref().map(|(_, bundle)| bundle.not_after))
            }
            None => (&route.tls, None),
        }
    }
}

/// The state of a route without a problem.
pub(crate) fn healthy(route: &Route) -> Condition {
    condition(Severity::Healthy, if route.maintenance.is_some() { "maintenance" } else { "ready" })
}

fn task_problem(tables: &Tables, service: &Service) -> Option<Condition> {
    if ready_tasks(tables, service) > 0 {
        return None;
    }
    let remedy = match start_command(service) {
        Some(command) => format!("The service is stopped; start it: `{command}`"),
        None => format!("See `swarmctl service ps {}`", service.name()),
    };
    Some(warning(ProblemCode::RouteWithoutTasks, "no ready task", "requests get the status 503", &remedy))
}

/// Returns whether a service that gets requests for the location has a ready task.
pub(crate) fn is_served(tables: &Tables, location: &str) -> bool {
    let mut shares = tables.routes().at(location);
    shares.any(|(service, route)| fraction(tables, route) > 0.0 && ready_tasks(tables, service) > 0)
}

pub(crate) fn ready_tasks(tables: &Tables, service: &Service) -> usize {
    let is_up = |node| tables.node(node).is_some_and(|node| node.status.state != NodeState::Down);
    let ready = tables
        .tasks()
        .by_service(&service.id)
        .filter(|task| is_ready(task) && task.node.as_ref().is_some_and(is_up));
    ready.filter(|task| task.endpoint.as_ref().is_some_and(|endpoint| endpoint.ingress.is_some())).count()
}

fn entry_problem(tables: &Tables) -> Option<Condition> {
    let remedy = "Choose the entry nodes: `swarmctl node update --label-add swarm.ingress=true|false NODE`";

    let mut nodes = tables.nodes().iter().filter(|node| is_entry_node(node)).peekable();
    if nodes.peek().is_none() {
        let reason = "no node is in the mesh";
        return Some(critical(ProblemCode::RouteNotServed, "no entry node", reason, remedy));
    }

    let reason = nodes.find_map(|node| obstacle(node))?;
    Some(warning(ProblemCode::RouteNotServed, "not on all nodes", &reason, remedy))
}

fn old_proxies(tables: &Tables) -> Vec<(Capability, Condition)> {
    let capabilities = [Capability::RouteOptions, Capability::RouteCors];
    capabilities.into_iter().filter_map(|needed| Some((needed, old_proxy(tables, needed)?))).collect()
}

fn old_proxy(tables: &Tables, needed: Capability) -> Option<Condition> {
    let node = tables.nodes().iter().find(|node| is_entry_node(node) && !node.can(needed))?;
    let name = node.name();

    let reason = format!("node {name} does not know all options of this route");
    let remedy =
        format!("Upgrade it, or take it out: `swarmctl node update --label-add swarm.ingress=false {name}`");
    Some(warning(ProblemCode::RouteNotServed, "not on all nodes", &reason, &remedy))
}
