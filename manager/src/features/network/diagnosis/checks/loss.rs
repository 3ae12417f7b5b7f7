//! Finds out where a lost packet was dropped.
//!
//! The nodes capture each packet and its answer at up to six places. The first place at which one is missing shows
//! where it was dropped. Why it was dropped there is known only if a node has observed a cause.

use std::net::IpAddr;

use proto::network::{Echo, HeardOf, Passage, Probed};

use super::Evidence;
use super::causes::{Cause, Report, unknown};

/// The size of an echo request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Size {
    Small,
    Full,
}

/// The fault and its remedy.
type Finding = (String, String);

pub fn captured_at_task(evidence: &Evidence, size: Size) -> bool {
    let far = evidence.captured.as_ref().and_then(|captured| captured.as_ref().ok());
    far.is_some_and(|far| request(far.task.as_ref(), size))
}

fn request(passage: Option<&Passage>, size: Size) -> bool {
    passage.is_some_and(|passage| match size {
        Size::Small => passage.request,
        Size::Full => passage.full_request,
    })
}

fn reply(passage: Option<&Passage>, size: Size) -> bool {
    passage.is_some_and(|passage| match size {
        Size::Small => passage.reply,
        Size::Full => passage.full_reply,
    })
}

/// Returns where the packet was lost, and the remedy.
pub fn lost(evidence: &Evidence, probed: &Probed, echo: &Echo, size: Size) -> Finding {
    if let Some(cause) = misdirected_by_task(evidence, size) {
        return (cause.observed, cause.remedy);
    }

    let (source, destination) = (&evidence.source, &evidence.destination);
    let here = &source.node;
    let near = probed.heard.unwrap_or_default();
    if !request(near.task.as_ref(), size) {
        let why = if echo.error.is_empty() { "it was dropped there" } else { &echo.error };
        let fault = format!("the packet did not leave {} on {here}: {why}", source.name);
        return (fault, task_namespace(&source.name, here));
    }
    if evidence.is_local() {
        return lost_on_one_node(evidence, &near, size);
    }
    let far = evidence.captured.as_ref().and_then(|captured| captured.as_ref().ok());
    let tunnel = Tunnel::new(evidence);
    let between = tunnel.lost_request(&near, far, size);
    between.or_else(|| tunnel.lost_reply(&near, far?, size)).unwrap_or_else(|| {
        let fault = format!(
            "the answer of {} came back to {} on {here} and was not let in",
            destination.name, source.name
        );
        (fault, task_namespace(&source.name, here))
    })
}

/// The source is blamed only if no reply was sent, and the destination only if the request has reached it.
fn misdirected_by_task(evidence: &Evidence, size: Size) -> Option<Cause> {
    let [source, destination] = reports(evidence);
    let has_replied = matches!(&evidence.captured, Some(Ok(far)) if reply(far.task.as_ref(), size));

    let of_source = source.in_task().filter(|_| !has_replied);
    of_source.or_else(|| destination.in_task().filter(|_| captured_at_task(evidence, size)))
}

fn reports(evidence: &Evidence) -> [Report<'_>; 2] {
    let Evidence { source, destination, near, far, .. } = evidence;
    [Report::new(source, destination, near), Report::new(destination, source, far)]
}

/// Returns whether a packet has left one node and was not captured on the other.
pub fn is_lost_between_nodes(evidence: &Evidence, probed: &Probed, size: Size) -> bool {
    let (Some(near), Some(Ok(far))) = (&probed.heard, &evidence.captured) else { return false };
    let near = near.underlay.as_ref();
    let far = far.underlay.as_ref();

    (request(near, size) && !request(far, size)) || (reply(far, size) && !reply(near, size))
}

fn lost_on_one_node(evidence: &Evidence, near: &HeardOf, size: Size) -> Finding {
    let (source, destination, node) = (&evidence.source, &evidence.destination, &evidence.source.node);
    if !captured_at_task(evidence, size) {
        let fault = format!(
            "the packet left {} and did not reach {} on the same node {node}",
            source.name, destination.name
        );
        return (fault, bridge(&evidence.network, node));
    }
    if !reply(near.task.as_ref(), size) {
        let fault = format!("the packet reached {} on {node}, which did not answer", destination.name);
        return (fault, task_namespace(&destination.name, node));
    }
    let fault = format!("the answer came back to {} on {node} and was not let in", source.name);
    (fault, task_namespace(&source.name, node))
}

/// Returns the remedy for a packet that is lost within a task's namespace.
fn task_namespace(task: &str, node: &str) -> String {
    unknown(&format!("the packet filters and sysctls in the namespace of {task} on {node}"))
}

/// Returns the remedy for a packet that is lost within a network's namespace.
fn bridge(network: &str, node: &str) -> String {
    unknown(&format!("bridge br0 of network {network} on {node}, and run `swarmctl network audit` there"))
}

/// One end of the tunnel between two nodes.
struct TunnelEnd<'a> {
    node: &'a str,
    task: &'a str,
    address: String,
    report: Report<'a>,
}

/// The tunnel between the nodes of two tasks.
struct Tunnel<'a> {
    here: TunnelEnd<'a>,
    there: TunnelEnd<'a>,
    network: &'a str,
    /// The protocol of the packets outside.
    protocol: String,
}

impl<'a> Tunnel<'a> {
    fn new(evidence: &'a Evidence) -> Self {
        let [near, far] = reports(evidence);
        let [here, there] =
            [(&evidence.source, near), (&evidence.destination, far)].map(|(end, report)| TunnelEnd {
                report,
                node: &end.node,
                task: &end.name,
                address: end.vtep.as_ref().map(IpAddr::to_string).unwrap_or_default(),
            });
        let protocol = match evidence.encrypted {
            true => "ESP (IP protocol 50)".to_owned(),
            false => format!("UDP {}", evidence.udp_port),
        };
        Self { here, there, network: &evidence.network, protocol }
    }

    /// Finds the first place at which the request is missing. `far` is `None` if the other node has not answered.
    fn lost_request(&self, near: &HeardOf, far: Option<&HeardOf>, size: Size) -> Option<Finding> {
        let (Self { here, there, protocol, .. }, captured) = (self, |passage| request(passage, size));
        if !captured(near.tunnel.as_ref()) {
            let fault = format!("it left {} and did not reach the VXLAN device on {}", here.task, here.node);
            return Some((fault, bridge(self.network, here.node)));
        }
        if !captured(near.underlay.as_ref()) {
            return Some(self.not_sent(here, there));
        }
        let Some(far) = far else {
            let fault = format!(
                "it left {} ({}); whether it arrived at {} ({}) is not known, since that node does not answer",
                here.node, here.address, there.node, there.address
            );
            return Some((
                fault,
                unknown(&format!("whether {protocol} passes between {} and {}", here.address, there.address)),
            ));
        };
        if captured(far.task.as_ref()) {
            return None;
        }
        if captured(far.tunnel.as_ref()) {
            let fault = format!("it reached the VXLAN device on {} and not {}", there.node, there.task);
            return Some((fault, bridge(self.network, there.node)));
        }
        Some(match captured(far.underlay.as_ref()) {
            true => self.not_let_in(there),
            false => self.lost_on_the_way(here, there),
        })
    }

    /// Finds the first place at which the reply is missing, for a request that has reached the task.
    fn lost_reply(&self, near: &HeardOf, far: &HeardOf, size: Size) -> Option<Finding> {
        let (Self { here, there, .. }, captured) = (self, |passage| reply(passage, size));
        if !captured(far.task.as_ref()) {
            let fault = format!("it reached {} on {}, which did not answer", there.task, there.node);
            return Some((fault, task_namespace(there.task, there.node)));
        }
        if !captured(far.tunnel.as_ref()) {
            let fault = format!(
                "the answer left {} and did not reach the VXLAN device on {}",
                there.task, there.node
            );
            return Some((fault, bridge(self.network, there.node)));
        }
        if !captured(far.underlay.as_ref()) {
            return Some(self.not_sent(there, here));
        }
        if !captured(near.tunnel.as_ref()) {
            let (fault, remedy) = match captured(near.underlay.as_ref()) {
                true => self.not_let_in(here),
                false => self.lost_on_the_way(there, here),
            };
            return Some((format!("the answer is lost: {fault}"), remedy));
        }
        let fault = || format!("the answer reached the VXLAN device on {} and not {}", here.node, here.task);
        (!captured(near.task.as_ref())).then(|| (fault(), bridge(self.network, here.node)))
    }

    fn not_sent(&self, from: &TunnelEnd<'_>, to: &TunnelEnd<'_>) -> Finding {
        // A node does not answer the ARP requests of a sender that its `rp_filter` rejects.
        let unresolved = from.report.silent_next_hop().map(|silent| match to.report.rp_filter() {
            Some(filter) => Cause { observed: format!("{}; {}", silent.observed, filter.observed), ..filter },
            None => silent,
        });
        let cause = from.report.output_rule(&self.protocol).or(unresolved);

        from.explain(format!("{} does not send it", from.node), cause)
    }

    fn lost_on_the_way(&self, from: &TunnelEnd<'_>, to: &TunnelEnd<'_>) -> Finding {
        let protocol = &self.protocol;
        let place = format!(
            "it left {} ({}) and never arrived at {} ({})",
            from.node, from.address, to.node, to.address
        );

        if let Some(detour) = from.report.detour() {
            let remedy =
                unknown(&format!("that route first: `ip route get {}` on {}", to.address, from.node));
            return (format!("{place}; {detour}"), remedy);
        }
        let remedy = unknown(&format!(
            "the routers, firewalls and security groups between the nodes, which must let {protocol} pass from {} to {}",
            from.address, to.address
        ));
        (format!("{place}: {protocol} is dropped on the way"), remedy)
    }

    fn not_let_in(&self, to: &TunnelEnd<'_>) -> Finding {
        let cause = to.report.rp_filter().or_else(|| to.report.input_rule(&self.protocol));
        to.explain(format!("it arrived at {} and not at its VXLAN device", to.node), cause)
    }
}

impl TunnelEnd<'_> {
    /// Describes a loss on this end's host.
    fn explain(&self, place: String, cause: Option<Cause>) -> Finding {
        if let Some(Cause { observed, remedy }) = cause {
            return (format!("{place}: {observed}"), remedy);
        }

        let remedy = unknown(&format!("the routes, packet filters and IPsec policies of {}", self.node));
        match self.report.detour() {
            Some(detour) => (format!("{place}; {detour}"), remedy),
            None => (place, remedy),
        }
    }
}
