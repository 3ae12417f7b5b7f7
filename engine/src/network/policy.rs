//! Turns rules, which name services, into the tags and ports that `netdriver` enforces. Pure.
//!
//! A changed endpoint costs one match against the rules of each protected service on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use netdriver::{AllowedPorts, Egress, Guard, Member, NetworkPolicy, SandboxKey, Tag, Transport};
use proto::model::{DefaultPolicy, NodeId, Party, Policy, PolicyRule, Selector, ServiceId, TaskId};
use proto::network::NetworkDifference;

use super::published_ports::transport;
use crate::endpoints::{Endpoint, EndpointChange, NetworkEndpoints};

const DNS_PORT: u16 = 53;

/// The policy of one network.
#[derive(Debug, Default)]
pub(super) struct PolicyDirectory {
    default: Option<Policy>,
    services: BTreeMap<ServiceId, Policy>,
    /// The entries in `services` that are kept only for their last tasks.
    removed: BTreeSet<ServiceId>,
    /// The fields below follow from these endpoints.
    endpoints: NetworkEndpoints,
    local: BTreeMap<TaskId, (Tag, Arc<Endpoint>)>,
    /// For the protected services that have a task on this node.
    guards: BTreeMap<ServiceId, Guard>,
    desired: Option<NetworkPolicy>,
}

impl PolicyDirectory {
    /// `None` if the network has no policy.
    pub fn desired(&self) -> Option<&NetworkPolicy> {
        self.desired.as_ref()
    }

    /// An unreadable policy allows nothing.
    pub fn change(&mut self, difference: &NetworkDifference) {
        if let Some(default) = difference.default_policy {
            self.default = DefaultPolicy::try_from(default).unwrap_or(DefaultPolicy::Deny).policy();
            self.guards.clear();
        }
        self.removed.extend(difference.removed_policies.iter().map(|id| id.as_str().into()));
        for entry in &difference.set_policies {
            let service = ServiceId::from(entry.service_id.as_str());
            let policy = Policy::try_from(entry.policy.clone())
                .inspect_err(|error| tracing::warn!(%service, %error, "cannot read a policy"));
            self.guards.remove(&service);
            match policy.ok().or(DefaultPolicy::Deny.policy()).filter(Policy::is_set) {
                Some(policy) => self.services.insert(service, policy),
                None => self.services.remove(&service),
            };
        }
    }

    /// Brings [`desired`](Self::desired) up to date.
    pub fn update(&mut self, endpoints: &NetworkEndpoints, own: &NodeId) {
        for ended in self.removed.extract_if(.., |service| endpoints.of_service(service).next().is_none()) {
            self.services.remove(&ended);
        }
        if self.default.is_none() && self.services.is_empty() {
            *self = Self::default();
            return;
        }
        let policy_of = |service: &ServiceId| self.services.get(service).or(self.default.as_ref());
        let before = std::mem::replace(&mut self.endpoints, endpoints.clone());
        for EndpointChange { task, old, new } in endpoints.changes_since(&before) {
            self.local.remove(task);
            self.local.extend(
                new.filter(|it| it.node == *own).map(|it| (task.clone(), (tag(task, it), it.clone()))),
            );
            for (service, guard) in &mut self.guards {
                old.inspect(|old| _ = guard.clients.remove(&tag(task, old)));
                guard.clients.extend(new.and_then(|new| client(policy_of(service)?, task, new)));
            }
        }
        let mut earlier = std::mem::take(&mut self.guards);
        for service in BTreeSet::from_iter(self.local.values().map(|(_, endpoint)| &endpoint.service)) {
            let guard = earlier.remove(service).or_else(|| Some(guard(policy_of(service)?, endpoints)));
            self.guards.extend(guard.map(|guard| (service.clone(), guard)));
        }
        let members = self.local.iter().map(|(task, (tag, endpoint))| {
            let guard = self.guards.get(&endpoint.service).cloned();
            (
                SandboxKey::new(task.as_str()),
                Member { tag: *tag, addresses: endpoint.peer.addresses.clone(), guard },
            )
        });
        self.desired = Some(members.collect());
    }
}

/// Other tasks can learn a task's id from DNS, but not the id of its service.
fn tag(task: &TaskId, endpoint: &Endpoint) -> Tag {
    Tag::of(&format!("{task} {}", endpoint.service))
}

fn guard(policy: &Policy, endpoints: &NetworkEndpoints) -> Guard {
    Guard {
        clients: endpoints.iter().filter_map(|(task, endpoint)| client(policy, task, endpoint)).collect(),
        is_audit: policy.is_audit,
    }
}

fn client(policy: &Policy, task: &TaskId, endpoint: &Endpoint) -> Option<(Tag, Arc<AllowedPorts>)> {
    let party = Party {
        service: &endpoint.service_name,
        stack: &endpoint.stack,
        addresses: &endpoint.peer.addresses,
    };
    let rules = Vec::from_iter(policy.rules_for(party));
    (!rules.is_empty()).then(|| (tag(task, endpoint), Arc::new(ports(&rules))))
}

fn ports(rules: &[&PolicyRule]) -> AllowedPorts {
    let ranges =
        rules.iter().map(|rule| rule.ports.map(|range| (transport(range.protocol), range.first, range.last)));
    ranges.collect::<Option<_>>().map_or(AllowedPorts::All, AllowedPorts::Only)
}

/// The task's own `nameservers` are queried from its namespace, so they stay reachable.
pub fn egress(policy: &Policy, nameservers: &[IpAddr]) -> Egress {
    let mut by_peer = BTreeMap::<_, Vec<_>>::new();
    policy.rules.iter().for_each(|rule| by_peer.entry(&rule.peer).or_default().push(rule));
    let dns = AllowedPorts::Only([Transport::Tcp, Transport::Udp].map(|it| (it, DNS_PORT, DNS_PORT)).into());
    let mut allowed = BTreeMap::from([(dns, Vec::from_iter(nameservers.iter().copied().map(IpNet::from)))]);
    for (peer, rules) in by_peer {
        allowed.entry(ports(&rules)).or_default().extend(match peer {
            Selector::Subnet(net) => vec![*net],
            Selector::Any => vec![IpNet::V4(Default::default()), IpNet::V6(Default::default())],
            Selector::None | Selector::Service(_) | Selector::Stack(_) => Vec::new(),
        });
    }
    allowed.retain(|_, subnets| !subnets.is_empty());
    Egress { allowed, is_audit: policy.is_audit }
}
