//! Names the nodes that a task's multicast and broadcast packets reach. No probe is sent, since nobody has to answer it.

use std::net::IpAddr;

use proto::network::TraceStep;

use super::checks::StepBuilder;
use super::trace::Trace;
use crate::error::enumerate;

impl Trace<'_> {
    pub(super) fn multicast(&self, group: IpAddr) -> TraceStep {
        let (mut step, view) = (StepBuilder::new("multicast"), &self.view);
        let mut networks =
            self.source.requested_attachments().filter_map(|of| view.networks().get(&of.network));
        match networks.find(|network| network.spec.has_multicast()) {
            Some(network) => {
                let nodes = view.network_usage().nodes_on(&network.id).filter_map(|id| view.node(id));
                let mut names = Vec::from_iter(nodes.map(|node| node.name().to_owned()));
                names.sort_unstable();
                step.saw("", format!("{} carries {group} to {}", network.name(), enumerate(&names)))
            }
            None => step.saw("", format!("packets to {group} stay on {}", self.source_node)).wrong(
                format!("no overlay network of {} carries multicast", self.source_name),
                "attach one that does: `swarmctl network create --opt multicast …`",
            ),
        };
        step.done()
    }
}
