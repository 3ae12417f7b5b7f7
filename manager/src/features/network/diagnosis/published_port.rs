//! Follows a connection to a published port of a node: through the mesh, or to the node's own task in host mode. Pure.
//!
//! The store says whether the node takes the connection and where it sends it, and the tasks' nodes whether a program listens
//! there. One real connection shows whether that works.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use proto::model::{
    INGRESS_LABEL, Node, NodeState, Port, PortConfig, Protocol, Service, Task, address_or_subnet,
};
use proto::network::connection::State;
use proto::network::{Probed, TraceStep};
use raft_store::Tables;

use super::checks::StepBuilder;
use super::target;
use crate::features::network::remedy;

/// The number of tasks that a step names.
const MAX_NAMED: usize = 4;

/// A TCP port of a node that leads to the tasks of a service.
pub struct PublishedPort<'a> {
    tables: &'a Tables,
    to: SocketAddr,
    node: &'a Node,
    service: &'a Service,
    config: &'a PortConfig,
    /// The tasks that have not ended. In host mode, only those of the node.
    tasks: Vec<&'a Arc<Task>>,
}

/// Finds the node that has the address.
pub fn node_with(tables: &Tables, address: IpAddr) -> Option<&Arc<Node>> {
    let has_address =
        |node: &&Arc<Node>| node.data_path_addr() == Some(address) || node.status.addr.parse() == Ok(address);
    tables.nodes().iter().filter(has_address).min_by_key(|node| node.status.state == NodeState::Down)
}

impl<'a> PublishedPort<'a> {
    /// Of several services with the port, it is the one that the node prefers.
    pub fn find(tables: &'a Tables, node: &'a Node, to: SocketAddr) -> Option<Self> {
        let port = Port { protocol: Protocol::Tcp, number: to.port() };
        let placed = || tables.tasks().by_node(&node.id).filter(|task| task.is_placed());
        // Only a task knows the port that was chosen for it.
        let of_tasks =
            placed().filter_map(|task| Some((&**tables.service(&task.service)?, task.endpoint.as_ref()?)));
        let of_tasks = of_tasks
            .flat_map(|(service, endpoint)| endpoint.host_ports().map(move |config| (service, config)));
        let of_services = tables
            .services()
            .by_port(port)
            .flat_map(|service| service.endpoint.ports.iter().map(move |config| (service, config)));
        let (service, config) = of_tasks
            .chain(of_services)
            .filter(|(_, config)| config.port() == Some(port))
            .min_by_key(|(_, config)| !config.is_on(Some(to.ip().into())))?;
        let tasks = tables.tasks().by_service(&service.id).filter(|task| task.is_placed());
        let tasks =
            tasks.filter(|task| config.is_in_mesh() || task.node.as_ref() == Some(&node.id)).collect();
        Some(Self { tables, to, node, service, config, tasks })
    }

    /// The steps before the probe. `client` is the address of the node from which the connection comes.
    pub fn steps(&self, client: Option<IpAddr>) -> [TraceStep; 2] {
        [self.entry(client), self.destination()]
    }

    fn entry(&self, client: Option<IpAddr>) -> TraceStep {
        let Self { to, node, config, .. } = self;
        let (name, service, port) = (node.name(), self.service.name(), to.port());
        let mut step = StepBuilder::new("published port");
        let way = if config.is_in_mesh() { "in the mesh" } else { "in host mode" };
        step.saw("", format!("{service} publishes port {port} {way}, for its port {}", config.target));
        let change = format!("change the port: `swarmctl service update --publish-add … {service}`");
        if node.status.state == NodeState::Down {
            step.wrong(format!("node {name} is down"), "check the node: `swarmctl node ls`");
        }
        if config.is_in_mesh() && node.stays_out_of_mesh() {
            let remedy =
                format!("use another node, or `swarmctl node update --label-rm {INGRESS_LABEL} {name}`");
            step.wrong(format!("{name} stays out of the mesh"), remedy);
        }
        if let Some(only) = config.host_ip.filter(|_| !config.is_on(Some(to.ip().into()))) {
            step.wrong(format!("port {port} is published only on {}", address_or_subnet(&only)), &change);
        }
        let is_allowed =
            |client: &IpAddr| config.allow.is_empty() || config.allow.iter().any(|net| net.contains(client));
        if let Some(client) = client.filter(|client| !is_allowed(client)) {
            step.wrong(
                format!("port {port} does not allow {client}, the address of the task's node"),
                change,
            );
        }
        let mut taken = node.taken_ports.iter().filter(|taken| Some(taken.port) == config.port());
        if let Some(taken) = taken.find(|taken| taken.address.is_none_or(|address| address == to.ip())) {
            step.wrong(taken.describe(name), "stop the program, or publish another port");
        }
        step.done()
    }

    fn destination(&self) -> TraceStep {
        let (mut step, service) = (StepBuilder::new("destination"), self.service.name());
        let ready = self.ready().count();
        let named = if ready == 0 { String::new() } else { format!(": {}", self.ready_names()) };
        step.saw("", format!("{service}, {ready} of {} tasks ready{named}", self.tasks.len()));
        if ready == 0 {
            let place =
                if self.config.is_in_mesh() { String::new() } else { format!(" on {}", self.node.name()) };
            let why = self.tasks.iter().find_map(|task| target::unready_reason(self.tables, task));
            let why = why.unwrap_or_else(|| "it has none".to_owned());
            step.wrong(
                format!("no task of {service} is ready{place}: {why}"),
                remedy::no_ready_task(self.service),
            );
        }
        step.done()
    }

    /// The port of the tasks.
    pub const fn target(&self) -> u16 {
        self.config.target
    }

    /// Checks the answer to a connection from the source.
    pub fn connection(&self, probed: &Result<Probed, String>) -> TraceStep {
        let (mut step, to, node) = (StepBuilder::new("port"), self.to, self.node.name());
        let connection = match probed {
            Ok(probed) => probed.connection.clone().unwrap_or_default(),
            Err(why) => return step.unknown(format!("nothing was sent: {why}")),
        };
        let (service, target) = (self.service.name(), self.config.target);
        match connection.state() {
            State::Connected => step.saw("", format!("TCP {to}: connected")),
            State::Refused => step.saw("", format!("TCP {to}: refused")).wrong(
                format!("a task of {service} does not listen on its TCP port {target}, or {node} rejects the connection"),
                format!("let the program listen on 0.0.0.0:{target}; `swarmctl info` on {node} names a rule that closes the port"),
            ),
            State::Silent => step.saw("", format!("TCP {to}: no answer")).wrong(
                format!("the connection is lost on its way through {node} to {}", self.ready_names()),
                format!("`swarmctl info` on {node} and on the nodes of the tasks names the rules that drop its packets"),
            ),
            State::Failed => step.saw("", format!("TCP {to}: {}", connection.error)).wrong(
                format!("cannot connect to {to}: {}", connection.error),
                format!("look at the routes of the source's node: `ip route get {}`", to.ip()),
            ),
        };
        step.done()
    }

    pub fn ready(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter().copied().filter(|task| target::unready_reason(self.tables, task).is_none())
    }

    fn ready_names(&self) -> String {
        let more = if self.ready().nth(MAX_NAMED).is_some() { " and others" } else { "" };
        Vec::from_iter(self.ready().take(MAX_NAMED).map(|task| self.name(task))).join(", ") + more
    }

    fn name(&self, task: &Task) -> String {
        format!("{} on {}", target::display_name(self.tables, task), target::node_of(self.tables, task))
    }
}
