//! Reports the load balancing and the encryption that this node's kernel has been given.

use metrics::Scrape;
use netdriver::wireguard::Wireguard;

use super::Reconciler;

impl Reconciler {
    pub(super) fn collect_metrics(&self, scrape: &Scrape) {
        let backends = scrape.gauge(
            "swarm_load_balancer_backends",
            "Tasks to which this node sends a service's new connections.",
            ["network", "service"],
        );
        let epochs = scrape.gauge(
            "swarm_encryption_key_epoch",
            "The version of an encrypted network's keys on this node.",
            ["network"],
        );
        let keys = self.key_reports.borrow();
        for (id, network) in self.desired.networks() {
            if let Some(report) = keys.get(id) {
                epochs.add([&network.name], report.epoch as f64);
            }
            let Some(endpoints) = self.in_kernel.get(id) else { continue };
            for (service, virtual_ip) in endpoints.virtual_ips() {
                let ready = endpoints.of_service(service).filter(|(_, endpoint)| endpoint.ready);
                backends.add([&network.name, &virtual_ip.service_name], ready.count() as f64);
            }
        }
        scrape
            .gauge("swarm_ipv6_egress", "1 if this node's tasks reach the outside over IPv6.", [])
            .add([], self.kernel.has_ipv6_egress().into());
        collect_ipsec_errors(scrape);
        self.kernel.wireguard().into_iter().for_each(|wireguard| collect_paths(scrape, wireguard));
    }
}

/// A kernel without `CONFIG_XFRM_STATISTICS` has no counters.
fn collect_ipsec_errors(scrape: &Scrape) {
    let errors = scrape.counter(
        "swarm_encryption_errors_total",
        "Packets that the kernel's IPsec has dropped.",
        ["direction"],
    );
    let counters = std::fs::read_to_string("/proc/net/xfrm_stat").unwrap_or_default();
    for (name, count) in counters.lines().filter_map(|line| line.split_once(char::is_whitespace)) {
        let direction = if name.starts_with("XfrmIn") { "receive" } else { "transmit" };
        errors.add([direction], count.trim().parse().unwrap_or_default());
    }
}

fn collect_paths(scrape: &Scrape, wireguard: &Wireguard) {
    let Some(status) = wireguard.status().borrow().clone() else { return };
    let peers =
        scrape.gauge("swarm_wireguard_peers", "This node's WireGuard peers, by their path.", ["path"]);
    let relayed = status.detours.values().flatten().count();
    for (path, count) in
        [("direct", status.direct.len()), ("relayed", relayed), ("none", status.detours.len() - relayed)]
    {
        peers.add([path], count as f64);
    }
}
