//! Turns the clues that a node reports after a lost probe into causes. `loss` picks those that fit the place of the loss.
//!
//! Invariant: a cause states only what the node has read from its kernel.

use ethernet::Mac;
use proto::network::{Clues, Facts};

use super::End;

pub struct Cause {
    pub observed: String,
    pub remedy: String,
}

/// The remedy for a loss without an observed cause.
pub fn unknown(places: &str) -> String {
    format!("the cause is unknown; look at {places}")
}

/// One end of the path, with what its node has reported about the way to the other end.
pub struct Report<'a> {
    own: &'a End,
    other: &'a End,
    facts: Option<&'a Facts>,
}

impl<'a> Report<'a> {
    pub fn new(own: &'a End, other: &'a End, facts: &'a Result<Facts, String>) -> Self {
        Self { own, other, facts: facts.as_ref().ok() }
    }

    /// A route or neighbour entry in the task's namespace that misdirects its packets.
    pub fn in_task(&self) -> Option<Cause> {
        if self.own.task == self.other.task {
            return None;
        }
        self.task_route().or_else(|| self.task_neighbour())
    }

    fn task_route(&self) -> Option<Cause> {
        let route = self.clues()?.task_route.as_ref()?;
        let interface = &self.facts?.interface.as_ref()?.name;
        let address = self.other.address;

        let fault = if !route.error.is_empty() {
            format!("has no route to {address}: {}", route.error)
        } else if route.device != *interface {
            format!("routes {address} through {} instead of {interface}", route.device)
        } else if !route.via.is_empty() {
            format!("routes {address} via the gateway {}", route.via)
        } else {
            return None;
        };
        Some(Cause {
            observed: format!("{} on {} {fault}", self.own.name, self.own.node),
            remedy: format!(
                "correct the route in the task's namespace (`ip route get {address}`), or replace the task"
            ),
        })
    }

    fn task_neighbour(&self) -> Option<Cause> {
        let found = Mac(self.clues()?.task_neighbour.as_slice().try_into().ok()?);
        let wanted = Mac(self.other.mac);
        let address = self.other.address;
        let interface = &self.facts?.interface.as_ref()?.name;
        let End { name, node, .. } = self.own;

        (found != wanted).then(|| Cause {
            observed: format!(
                "the neighbour (ARP) table of {name} on {node} has {found} for {address}, not {wanted}"
            ),
            remedy: format!(
                "run `ip neigh del {address} dev {interface}` in the task's namespace, or replace the task"
            ),
        })
    }

    pub fn output_rule(&self, protocol: &str) -> Option<Cause> {
        let rule = present(&self.clues()?.output_rule)?;
        Some(Cause {
            observed: format!("its own packet filter drops {protocol} to {} ({rule})", self.other.vtep?),
            remedy: format!("let {protocol} out on {}: `nft list ruleset`", self.own.node),
        })
    }

    pub fn input_rule(&self, protocol: &str) -> Option<Cause> {
        let rule = present(&self.clues()?.input_rule)?;
        let node = &self.own.node;
        let sender = self.other.vtep?;

        Some(Cause {
            observed: format!("{node}'s packet filter drops {protocol} from {sender} ({rule})"),
            remedy: format!("let {protocol} in from {sender} on {node}: `nft list ruleset`"),
        })
    }

    pub fn rp_filter(&self) -> Option<Cause> {
        let device = present(&self.clues()?.rp_filter_device)?;
        let back = &self.facts?.underlay.as_ref()?.device;
        let node = &self.own.node;
        let sender = self.other.vtep?;

        Some(Cause {
            observed: format!(
                "the strict rp_filter of {node} rejects packets from {sender} on {device}, since its route back \
                 uses {back}"
            ),
            remedy: format!(
                "let both nodes route to each other over the same link (`ip route get {sender}` on {node}), or \
                 run `sysctl net/ipv4/conf/{device}/rp_filter=2` there"
            ),
        })
    }

    pub fn silent_next_hop(&self) -> Option<Cause> {
        let hop = present(&self.clues()?.silent_next_hop)?;
        let device = &self.facts?.underlay.as_ref()?.device;
        let vtep = self.other.vtep?;
        let requests = if vtep.is_ipv4() { "ARP" } else { "neighbour solicitations" };

        Some(Cause {
            observed: format!("its route to {vtep} uses {device}, where {hop} does not answer {requests}"),
            remedy: format!("check that link, and the route on {}: `ip route get {vtep}`", self.own.node),
        })
    }

    /// Describes a route that avoids the device with the tunnel address. That can be intended, so it is no cause.
    pub fn detour(&self) -> Option<String> {
        let expected = present(&self.clues()?.vtep_device)?;
        let device = &self.facts?.underlay.as_ref()?.device;
        let node = &self.own.node;
        let vtep = self.other.vtep?;

        (device != expected).then(|| {
            format!("{node} routes {vtep} through {device}, while its tunnel address is on {expected}")
        })
    }

    fn clues(&self) -> Option<&Clues> {
        self.facts?.clues.as_ref()
    }
}

fn present(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
