//! Collects the new backends of services for a moment, on a node with many tasks.
//!
//! Each task has its own load balancer, so *n* tasks that become ready one by one would cost *n*² transactions. Only a further
//! backend may wait: the service already answers without it.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::model::NetworkId;
use proto::network::network_update::Kind;
use proto::network::{NetworkDifference, NetworkUpdate};
use tokio::time::Instant;

use super::Reconciler;
use crate::endpoints::{Endpoint, EndpointChange, NetworkEndpoints};

/// With fewer sandboxes on a network, an update is too cheap to delay.
const MIN_SANDBOXES: usize = 10;
const DELAY: Duration = Duration::from_millis(500);

/// The networks whose new backends are not in the kernel yet.
pub(super) struct Deferred {
    pub(super) until: Instant,
    networks: BTreeSet<NetworkId>,
}

impl Reconciler {
    /// Returns whether the network's last update, which has only set endpoints, is applied later.
    pub(super) fn defer_new_backends(&mut self, network: &NetworkId, before: &NetworkEndpoints) -> bool {
        let can_wait =
            self.desired.directory.endpoints(network).is_some_and(|after| only_adds_backends(before, after))
                && self.desired.load_balancers_on(network) >= MIN_SANDBOXES;
        if can_wait {
            let new = || Deferred { until: Instant::now() + DELAY, networks: BTreeSet::new() };
            self.deferred.get_or_insert_with(new).networks.insert(network.clone());
        }
        can_wait
    }

    pub(super) fn release_new_backends(&mut self) {
        let networks = self.deferred.take().into_iter().flat_map(|deferred| deferred.networks);
        self.dirty.networks.extend(networks.filter(|network| self.desired.is_used(network)));
    }
}

/// Returns whether the update continues the current stream, needs no confirmation, and contains nothing but endpoints.
pub(super) fn only_sets_endpoints(update: &NetworkUpdate) -> bool {
    let Some(Kind::Difference(difference)) = &update.kind else { return false };
    let NetworkDifference {
        set_endpoints: _,
        removed_endpoints,
        set_virtual_ips,
        removed_virtual_ips,
        encryption: None,
        since: 0,
        set_nodes,
        removed_nodes,
        network: None,
        set_ports,
        removed_ports,
        set_policies,
        removed_policies,
        default_policy: None,
        proxy_settings: None,
    } = difference
    else {
        return false;
    };
    let removals = [removed_endpoints, removed_virtual_ips, removed_nodes, removed_ports, removed_policies];
    !update.confirm
        && removals.into_iter().all(Vec::is_empty)
        && set_virtual_ips.is_empty()
        && set_nodes.is_empty()
        && set_ports.is_empty()
        && set_policies.is_empty()
}

/// Returns whether each change is a known task that has become ready, in a service that already had a ready one.
fn only_adds_backends(before: &NetworkEndpoints, after: &NetworkEndpoints) -> bool {
    let service = |EndpointChange { old, new, .. }: EndpointChange<'_>| {
        let ready = Endpoint { ready: true, starting: false, ..Endpoint::clone(old?) };
        (**new? == ready).then_some(ready.service)
    };
    let services: Option<BTreeSet<_>> = after.changes_since(before).map(service).collect();
    services.is_some_and(|services| services.iter().all(|service| before.has_ready_task(service)))
}

#[cfg(test)]
mod tests {
    use proto::network as wire;

    use super::*;

    /// One task for each letter: `s` starts, `r` is ready, `l` leaves, and `o` is ready in another service.
    fn endpoints(states: &str) -> NetworkEndpoints {
        let mut endpoints = NetworkEndpoints::default();
        for (number, state) in (1..).zip(states.chars()) {
            let endpoint = wire::Endpoint {
                task_id: format!("t{number}"),
                service_id: if state == 'o' { "other" } else { "web" }.into(),
                node_id: "n1".into(),
                vtep: "192.0.2.1".into(),
                mac: vec![2, 0x42, 10, 0, 9, number],
                addresses: vec![format!("10.0.9.{number}")],
                ready: "ro".contains(state),
                starting: state == 's',
                ..Default::default()
            };
            endpoints.insert(endpoint.task_id.as_str().into(), Endpoint::from_wire(endpoint).unwrap());
        }
        endpoints
    }

    #[test]
    fn only_a_further_backend_can_wait() {
        let can_wait = |before, after| only_adds_backends(&endpoints(before), &endpoints(after));
        assert!(can_wait("rss", "rrr"));
        assert!(!can_wait("oss", "orr"), "the service's first backends");
        assert!(!can_wait("rs", "lr"), "a backend leaves");
        assert!(!can_wait("rr", "r"), "a backend is gone");
        assert!(!can_wait("r", "rs"), "a new task needs its tunnel");
    }

    #[test]
    fn confirmations_keys_and_new_streams_cannot_wait() {
        let can_wait = |difference, confirm| {
            let kind = Some(Kind::Difference(difference));
            only_sets_endpoints(&NetworkUpdate { kind, confirm, ..Default::default() })
        };
        let plain =
            || NetworkDifference { set_endpoints: vec![wire::Endpoint::default()], ..Default::default() };
        assert!(can_wait(plain(), false));
        assert!(!can_wait(plain(), true));
        assert!(!can_wait(NetworkDifference { since: 5, ..plain() }, false));
        assert!(!can_wait(
            NetworkDifference { encryption: Some(wire::Encryption::default()), ..plain() },
            false
        ));
    }
}
