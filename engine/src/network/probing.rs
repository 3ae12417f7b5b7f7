//! Finds the tasks of other nodes that have stopped answering. See `docs/internals/self-healing.md`.
//!
//! `schedule` decides which tasks are probed and which are silent, and `sources` has the sockets. This loop runs
//! a round of both at a fixed pace, and sleeps while there is nothing to probe. What follows from a silence is left
//! to `subtraction`.

mod schedule;
mod sources;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{NetworkId, NodeId};
use tokio::sync::watch;
use tokio::time::sleep;

use super::subtraction::Silent;
use crate::endpoints::{Endpoint, EndpointChange, NetworkEndpoints};
use crate::kernel::Kernel;
use schedule::{ROUND, Schedule, Target};
use sources::Sources;

/// The networks to watch.
pub type Watchlist = BTreeMap<NetworkId, Watched>;

#[derive(Debug, Clone)]
pub struct Watched {
    /// The id of this node.
    pub own: NodeId,
    /// The endpoints that the kernel's tables contain.
    pub endpoints: NetworkEndpoints,
    /// The host is attached to the network, and sends the probes itself.
    pub from_host: bool,
    /// The endpoints are those of an earlier process, which has presumably heard from them.
    pub is_restored: bool,
}

struct Network {
    sources: Sources,
    /// The endpoints that the schedule has.
    scheduled: NetworkEndpoints,
}

struct Prober {
    kernel: Arc<dyn Kernel>,
    networks: BTreeMap<NetworkId, Network>,
    schedule: Schedule,
}

/// Calls `report` with all silent tasks of a network whenever they change.
pub async fn run(
    kernel: Arc<dyn Kernel>,
    mut watchlist: watch::Receiver<Watchlist>,
    report: impl Fn(NetworkId, Silent),
) -> Infallible {
    let mut prober = Prober { kernel, networks: BTreeMap::new(), schedule: Schedule::default() };
    watchlist.mark_changed();
    loop {
        if watchlist.has_changed().unwrap_or(false) {
            let latest = watchlist.borrow_and_update().clone();
            prober.follow(&latest);
        }
        prober.round().await;
        prober.schedule.take_changes().for_each(|(network, silent)| report(network, silent));

        // A pause instead of an interval, so that each probe has its full time however late it was sent.
        sleep(ROUND).await;
        if prober.schedule.is_empty() {
            if watchlist.changed().await.is_err() {
                return std::future::pending().await;
            }
            watchlist.mark_changed();
        }
    }
}

impl Prober {
    fn follow(&mut self, watchlist: &Watchlist) {
        let nothing = NetworkEndpoints::default();
        for (id, network) in self.networks.extract_if(.., |id, _| !watchlist.contains_key(id)) {
            unschedule(&mut self.schedule, &id, &network.scheduled, &nothing);
            self.schedule.presume_answers(&id, false);
        }

        for (id, watched) in watchlist {
            let new = || Network { sources: Sources::default(), scheduled: NetworkEndpoints::default() };
            let network = self.networks.entry(id.clone()).or_insert_with(new);
            network.sources.follow(watched);
            self.schedule.presume_answers(id, watched.is_restored);

            // Without a source, a silent task could not prove that it is back.
            let wanted = if network.sources.is_empty() { &nothing } else { &watched.endpoints };
            unschedule(&mut self.schedule, id, &network.scheduled, wanted);
            for EndpointChange { task, new, .. } in wanted.changes_since(&network.scheduled) {
                let Some(endpoint) = new.filter(|endpoint| endpoint.node != watched.own) else { continue };
                if let Some(address) = probed_address(endpoint) {
                    self.schedule.insert(Target { network: id.clone(), address }, task, &endpoint.node);
                }
            }
            network.scheduled = wanted.clone();
        }
    }

    async fn round(&mut self) {
        for (id, network) in &self.networks {
            for address in network.sources.answers() {
                self.schedule.record_answer(&Target { network: id.clone(), address });
            }
        }

        for (target, attempt) in self.schedule.next_round(SystemTime::now()) {
            let Some(network) = self.networks.get_mut(&target.network) else { continue };
            // A probe that has not left says nothing about its target.
            if network.sources.send(&*self.kernel, target.address, attempt).await {
                self.schedule.record_probe(&target);
            }
        }
    }
}

/// Removes the targets of `before` that `after` does not have in the same place.
fn unschedule(
    schedule: &mut Schedule,
    network: &NetworkId,
    before: &NetworkEndpoints,
    after: &NetworkEndpoints,
) {
    let place = |endpoint: &Arc<Endpoint>| Some((probed_address(endpoint)?, endpoint.node.clone()));
    for EndpointChange { old, new, .. } in after.changes_since(before) {
        if let Some((address, _)) =
            old.and_then(place).filter(|old| new.and_then(place).as_ref() != Some(old))
        {
            schedule.remove(&Target { network: network.clone(), address });
        }
    }
}

/// Only backends are probed, and each at one address, since both families take the same path.
fn probed_address(endpoint: &Endpoint) -> Option<IpAddr> {
    let is_backend = endpoint.ready && !endpoint.service.as_str().is_empty();
    endpoint.peer.addresses.iter().copied().min_by_key(IpAddr::is_ipv6).filter(|_| is_backend)
}
