//! Checks each part of the path between two tasks, in the order in which a packet passes them.
//!
//! Compares the reports of the nodes with the expectations of the managers. Each part becomes a step of the trace. A
//! step that is wrong has a fault and a remedy.
//!
//! Invariant: a step is wrong only on evidence. A step that could not be checked is unknown, and so is a cause
//! that no node has observed.

mod causes;
mod listeners;
mod loss;
pub(crate) mod outside;
pub(crate) mod path;
mod probe;
mod step;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::IpAddr;

use proto::network::{Facts, HeardOf, Probed, Resolved, TraceStep};

pub use listeners::Listeners;
pub use outside::{ExternalProbe, outside};
pub use step::{StepBuilder, first_wrong};

/// The remedy for a kernel configuration that differs from the directory: the node corrects it periodically.
const AUDIT_REMEDY: &str = "the node corrects it within a minute, or at once with `swarmctl network audit` there; if the fault returns, another program causes it";

/// A task at one end of the path, from the managers' store.
#[derive(Debug, Clone)]
pub struct End {
    pub task: String,
    /// The name that is shown.
    pub name: String,
    pub node_id: String,
    /// The host name of the node.
    pub node: String,
    pub address: IpAddr,
    pub mac: [u8; 6],
    pub vtep: Option<IpAddr>,
    /// The name of another node that has the same tunnel address.
    pub shares_vtep_with: Option<String>,
}

/// The virtual address through which the packet goes.
#[derive(Debug, Clone)]
pub struct Service {
    pub virtual_ip: IpAddr,
    /// The ready tasks, which get the connections: their names by address.
    pub ready: BTreeMap<IpAddr, String>,
}

/// A name that was looked up at the name server of the source.
#[derive(Debug, Clone)]
pub struct Name {
    pub query: String,
    pub kind: NameKind,
    /// The answer must have one of these addresses. If there are none, any answer will do.
    pub expected: Vec<IpAddr>,
    pub answer: Result<Resolved, String>,
}

#[derive(Debug, Clone, Copy)]
pub enum NameKind {
    /// A service, a task, an alias or an external host.
    Plain,
    /// The host name of a route, whose DNS record the user has to create.
    Route,
}

/// The reports about the path to one backend, and the expectations of the managers.
#[derive(Debug, Clone)]
pub struct Evidence {
    pub source: End,
    pub destination: End,
    pub network: String,
    pub vni: u32,
    pub udp_port: u32,
    pub encrypted: bool,
    pub service: Option<Service>,
    pub port: Option<u16>,
    /// The answers of the two nodes, or why there are none.
    pub near: Result<Facts, String>,
    pub far: Result<Facts, String>,
    /// None if no probe was sent.
    pub probed: Option<Result<Probed, String>>,
    /// The packets of the probe that the destination's node has captured.
    pub captured: Option<Result<HeardOf, String>>,
}

impl Evidence {
    pub fn is_local(&self) -> bool {
        self.source.node_id == self.destination.node_id
    }

    /// Returns whether the small echo request was answered.
    pub fn is_answered(&self) -> bool {
        matches!(&self.probed, Some(Ok(Probed { small: Some(echo), .. })) if echo.answered)
    }

    fn is_itself(&self) -> bool {
        self.source.task == self.destination.task
    }

    /// The ends whose nodes have answered.
    fn sides(&self) -> Vec<Side<'_>> {
        let near =
            self.near.as_ref().ok().map(|facts| Side { own: &self.source, other: &self.destination, facts });
        let far =
            self.far.as_ref().ok().map(|facts| Side { own: &self.destination, other: &self.source, facts });
        let far = far.filter(|_| !self.is_itself());
        near.into_iter().chain(far).collect()
    }
}

#[derive(Clone, Copy)]
struct Side<'a> {
    own: &'a End,
    other: &'a End,
    facts: &'a Facts,
}

/// Returns the steps of the path from the source to one backend.
pub fn path(evidence: &Evidence) -> Vec<TraceStep> {
    let mut steps = Vec::new();
    steps.extend(evidence.service.as_ref().map(|service| path::service(evidence, service)));
    steps.push(path::nodes(evidence));
    steps.push(path::directory(evidence));
    steps.push(path::interface(evidence));
    if !evidence.is_local() {
        // A device that is down has no neighbours either.
        steps.push(path::tunnel(evidence));
        steps.push(path::neighbour(evidence));
        steps.push(path::forwarding(evidence));
        steps.push(path::underlay(evidence));
        steps.extend(evidence.encrypted.then(|| path::key(evidence)));
    }
    steps.push(probe::small(evidence));
    steps.push(probe::full(evidence));
    steps.extend(evidence.port.map(|port| probe::port(evidence, port)));
    steps.extend(evidence.service.as_ref().map(|service| probe::virtual_address(evidence, service)));
    steps
}

/// Checks the answer of the task's name server.
pub fn name(node: &str, name: &Name) -> TraceStep {
    path::name(node, name)
}
