//! Collects the kernel's counters of flows and drops. The kernel counts by address, and the `ledger` by service.

pub(super) mod ledger;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netdriver::{Netns, NetworkKey};
use parking_lot::Mutex;
use proto::network as wire;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use self::ledger::Ledger;
use super::reconciler::Request;
use crate::kernel::Kernel;

/// An address is rarely used again within this time.
const PERIOD: Duration = Duration::from_secs(60);

pub struct Flows {
    kernel: Arc<dyn Kernel>,
    requests: mpsc::UnboundedSender<Request>,
    /// The ledger of the host's namespace is about egress.
    ledgers: Mutex<BTreeMap<Netns, Ledger>>,
    collecting: Semaphore,
}

impl Flows {
    pub(super) fn new(kernel: Arc<dyn Kernel>, requests: mpsc::UnboundedSender<Request>) -> Self {
        Self { kernel, requests, ledgers: Mutex::default(), collecting: Semaphore::new(1) }
    }

    /// The flows to this node's tasks on a network. For an empty id, it is the packets that egress rules do not allow.
    pub async fn list(&self, network_id: &str) -> Result<wire::Flows, String> {
        if !self.kernel.can_enforce_policy() {
            return Err("its kernel cannot record flows".into());
        }
        self.collect().await?;
        let netns =
            if network_id.is_empty() { Netns::Host } else { Netns::Network(NetworkKey::new(network_id)) };
        Ok(self.ledgers.lock().get(&netns).map(Ledger::to_wire).unwrap_or_default())
    }

    /// The figures are up to one [`PERIOD`] old.
    pub(super) fn collect_metrics(&self, scrape: &metrics::Scrape) {
        let labels = ["network", "source", "destination", "mode"];
        let denied =
            scrape.counter("swarm_policy_denied_packets_total", "Packets that no rule has allowed.", labels);
        // Addresses would make series pile up.
        let label = |end: String| if end.parse::<std::net::IpAddr>().is_ok() { String::new() } else { end };
        for ledger in self.ledgers.lock().values() {
            for flow in ledger.to_wire().flows {
                let (source, destination) = (label(flow.source), label(flow.destination));
                for (mode, packets) in [("enforce", flow.dropped_packets), ("audit", flow.audited_packets)] {
                    if packets > 0 {
                        denied.add([&ledger.network, &source, &destination, mode], packets as f64);
                    }
                }
            }
        }
    }

    pub(super) async fn collect_periodically(self: Arc<Self>) {
        loop {
            tokio::time::sleep(PERIOD).await;
            if let Err(error) = self.collect().await {
                tracing::warn!(error, "cannot collect the flows");
            }
        }
    }

    /// The names are read after the counters, so that a new task's entries do not look like leftovers.
    async fn collect(&self) -> Result<(), String> {
        let _only_one = self.collecting.acquire().await;
        let networks =
            self.kernel.existing_netns()?.into_iter().filter(|netns| matches!(netns, Netns::Network(_)));
        let mut counters = BTreeMap::new();
        for netns in Vec::from_iter(networks.chain([Netns::Host])) {
            counters.insert(netns.clone(), self.kernel.read_flows(&netns).await?);
        }
        let (reply, names) = oneshot::channel();
        let _ = self.requests.send(Request::FlowNames(reply));
        for (netns, names) in names.await.unwrap_or_default() {
            let counters = counters.remove(&netns).unwrap_or_default();
            let finished =
                self.ledgers.lock().entry(netns.clone()).or_default().add(counters, &names, Instant::now());
            if !finished.is_empty() {
                self.kernel.delete_flows(&netns, finished).await?;
            }
        }
        self.ledgers.lock().retain(|_, ledger| ledger.expire(Instant::now()));
        Ok(())
    }
}
