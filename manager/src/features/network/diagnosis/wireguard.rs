//! Shows the path between two nodes of the WireGuard underlay, as they have reported it.

use std::sync::Arc;

use ethernet::wireguard::PORT;
use proto::model::{Task, TunnelNames};
use proto::network::TraceStep;

use super::checks::{Evidence, StepBuilder};
use super::trace::Trace;

impl Trace<'_> {
    pub(super) fn wireguard_path(&self, backend: &Task, evidence: &Evidence) -> Option<TraceStep> {
        let (near, far) =
            (self.view.node(self.source.node.as_ref()?)?, self.view.node(backend.node.as_ref()?)?);
        let (near, far) = ((near, near.wireguard.as_ref()?), (far, far.wireguard.as_ref()?));
        let (mut step, names) =
            (StepBuilder::new("wireguard"), TunnelNames::new(self.view.nodes().iter().map(Arc::as_ref)));
        for ((node, own), (other, peer)) in [(near, far), (far, near)] {
            let (from, to, problem) = (node.name(), other.name(), &own.report.problem);
            let nat = node.nat_addr().map(|addr| format!(", from behind NAT at {addr}")).unwrap_or_default();
            match own.report.detours.get(&peer.address) {
                _ if !problem.is_empty() => step.saw(from, problem).wrong(
                    format!("the WireGuard device of {from} does not work: {problem}"),
                    "remove the cause; the node tries again by itself",
                ),
                None => step.saw(from, format!("direct to {to}{nat}")),
                // Allowed IPs drop both directions unless the two nodes use the same path.
                Some(Some(relay))
                    if !evidence.is_answered() && !peer.report.detours.contains_key(&own.address) =>
                {
                    step.saw(from, format!("to {to} via {}{nat}", names.get(*relay))).wrong(
                        format!("{to} does not answer the pings of {from}, so only {from} uses a relay"),
                        format!("allow pings on the device swarm_wg of {to}"),
                    )
                }
                Some(Some(relay)) => step.saw(from, format!("to {to} via {}{nat}", names.get(*relay))),
                Some(None) => step.saw(from, format!("no path to {to}{nat}")).wrong(
                    format!("{from} reaches {to} neither directly nor through a manager"),
                    format!("open {PORT}/udp on the managers, and allow pings on the device swarm_wg"),
                ),
            };
        }
        Some(step.done())
    }
}
