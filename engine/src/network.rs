//! The networking of this machine's containers.
//!
//! A network exists exactly while a sandbox or the node itself is attached to it, or a user keeps it.
//! [`Networks`] takes the sandboxes that
//! clients want and updates of the network directory; the reconciler brings the kernel to the state that follows from
//! them. How that is done in the kernel is decided by `netdriver`.
//!
//! Invariant: once [`Networks::detach`] has succeeded, the kernel has no address of the task any more.

pub mod attachable;
mod attached_nodes;
mod checksum_errors;
mod confirmations;
mod desired_state;
mod directory;
mod directory_cache;
mod encryption;
mod error;
mod flows;
pub mod local;
mod mesh_ports;
mod node_local;
pub mod policy;
mod port_sockets;
mod probing;
pub mod published_ports;
mod reconciler;
mod relays;
mod routes;
mod service_backends;
mod subtraction;
mod taken_ports;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use netdriver::{SandboxKey, wireguard};
use proto::model::{NetworkId, TakenPort};
use proto::network::{WatchRequest, WatchResponse};
use proxy::Proxy;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

pub use crate::kernel::{Kernel, Outcome};
pub use crate::network_config::NetworkConfig;
pub use confirmations::AppliedUpdates;
pub use desired_state::Underlay;
pub use directory::Error as DirectoryError;
pub use directory_cache::writer::CacheWriter;
pub use encryption::KeysReport;
pub use error::Error;
pub use flows::Flows;
pub(crate) use node_local::NodeLocalDrivers;
pub use reconciler::{Membership, NetworkState, SandboxState};
pub use routes::HostRoutes;
pub use subtraction::{Cause, Silence, Subtraction};

use crate::dns::{Resolver, Zones};
use crate::network_config::LocalNetwork;
use crate::owner::Owner;
use attachable::Claims;
use port_sockets::PortSockets;
use published_ports::taken_port;
use reconciler::{ClientChange, Reconciler, Request};
use relays::Relays;

/// The time that an audit waits for other changes to finish.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A handle of the node's networking, for the sandboxes of one owner. All handles send their requests to the one reconciler.
#[derive(Clone)]
pub struct Networks {
    owner: Owner,
    requests: mpsc::UnboundedSender<Request>,
    kernel: Arc<dyn Kernel>,
    resolver: Resolver,
    proxy: Proxy,
    flows: Arc<Flows>,
    claims: Claims,
    /// The reference is weak, since the drivers have a handle of the networking too.
    drivers: Arc<OnceLock<Weak<dyn NodeLocalDrivers>>>,
    relays: Relays,
    port_sockets: Arc<PortSockets>,
    taken_ports: watch::Receiver<Vec<TakenPort>>,
    mended: Arc<AtomicU64>,
    underlay: watch::Sender<Option<Underlay>>,
    routes: watch::Sender<Option<HostRoutes>>,
    checksum_warning: watch::Receiver<Option<String>>,
    applied_updates: watch::Receiver<AppliedUpdates>,
    key_reports: watch::Receiver<BTreeMap<NetworkId, KeysReport>>,
}

impl Networks {
    /// The handle, and a future that does the work until `stop`.
    pub fn new(
        kernel: Arc<dyn Kernel>,
        owner: Owner,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (requests, received) = mpsc::unbounded_channel();
        let mended = Arc::<AtomicU64>::default();
        let zones = Zones::default();
        let (reports, key_reports) = watch::channel(BTreeMap::new());
        let reconciler = Reconciler::new(kernel.clone(), zones.clone(), mended.clone(), reports);
        let proxy = reconciler.proxy.clone();
        let applied_updates = reconciler.applied_updates();
        let resolver = Resolver::new(kernel.clone(), zones, stop.clone());
        let name_servers = resolver.clone();
        let (warnings, checksum_warning) = watch::channel(None);
        let checksum_errors = checksum_errors::monitor(kernel.clone(), warnings, stop.clone());
        let routes = watch::Sender::new(None);
        let routing = routes::monitor(kernel.clone(), routes.clone(), requests.clone(), stop.clone());
        let (relays, (programs, taken_ports)) = (Relays::new(kernel.clone()), watch::channel(Vec::new()));
        let port_sockets = Arc::new(PortSockets::new(kernel.clone()));
        let following = taken_ports::follow(kernel.clone(), proxy.taken_ports(), programs);
        let ports = serve_ports(following, relays.clone(), port_sockets.clone(), stop.clone());
        let claims = Claims::new(stop.clone());
        let flows = Arc::new(Flows::new(kernel.clone(), requests.clone()));
        let counting = stop.clone().run_until_cancelled_owned(flows.clone().collect_periodically());
        let probing = probe(kernel.clone(), reconciler.watchlist.subscribe(), requests.clone(), stop.clone());
        let run = async move {
            let reconciliations = reconciler.run(received, stop);
            tokio::join!(
                reconciliations,
                name_servers.until_stopped(),
                checksum_errors,
                routing,
                ports,
                counting,
                probing
            );
        };
        let networks = Self {
            owner,
            requests,
            kernel,
            resolver,
            proxy,
            flows,
            claims,
            drivers: Arc::default(),
            relays,
            port_sockets,
            taken_ports,
            mended,
            underlay: watch::Sender::new(None),
            routes,
            checksum_warning,
            applied_updates,
            key_reports,
        };
        (networks, run)
    }

    pub fn of(&self, owner: Owner) -> Self {
        Self { owner, ..self.clone() }
    }

    /// Call this once, before the client of the swarm's tasks joins.
    pub(crate) fn set_drivers(&self, drivers: Weak<dyn NodeLocalDrivers>) {
        self.drivers.get_or_init(|| drivers);
    }

    /// None for users, whose sandboxes come with all their interfaces.
    fn task_drivers(&self) -> Option<Arc<dyn NodeLocalDrivers>> {
        self.drivers.get().filter(|_| self.owner == Owner::SwarmTask)?.upgrade()
    }

    /// Makes overlay networks possible, until the client of the swarm's tasks calls [`release`](Self::release).
    pub fn join(&self, membership: Membership) {
        self.underlay.send_replace(membership.underlay);
        self.claims.join();
        // The managers choose subnets by the routes, so these must be the present ones.
        self.routes.send_replace(None);
        self.send(Request::Client(ClientChange::Join(Box::new(membership))));
    }

    /// The client stops. Its sandboxes and networks stay as they are, and DNS queries wait, until another one adopts them.
    pub async fn release(&self) {
        self.resolver.pause(self.owner).await;
        self.release_ports().await;
        // If the engine has stopped, there is nothing to release.
        let _ = self.request(|reply| Request::Client(ClientChange::Release(self.owner, reply))).await;
    }

    /// The path of a task's network namespace, whether it exists or not.
    pub fn sandbox_path(&self, sandbox: &SandboxKey) -> PathBuf {
        self.kernel.sandbox_path(sandbox)
    }

    /// The address at which tasks with outbound access reach this host; none as long as there is no such task.
    pub async fn gateway_address(&self) -> Option<IpAddr> {
        self.kernel.gateway_address().await
    }

    /// The address from which a task reaches the outside; none until it is attached, and without outbound access.
    pub async fn outbound_address(&self, sandbox: &SandboxKey) -> Option<IpAddr> {
        self.kernel.outbound_address(sandbox).await
    }

    /// The host's own routes; none until they are read.
    pub fn routes(&self) -> watch::Receiver<Option<HostRoutes>> {
        self.routes.subscribe()
    }

    /// The published ports that programs of the host have.
    pub fn taken_ports(&self) -> watch::Receiver<Vec<TakenPort>> {
        self.taken_ports.clone()
    }

    /// One of the task's ports in host mode that a program of the host has.
    pub async fn find_taken_port(&self, network: &NetworkConfig) -> Option<TakenPort> {
        if network.host_ports.is_empty() {
            return None;
        }
        self.kernel.find_taken_port(&network.host_ports).await.map(taken_port)
    }

    /// Takes over the sandbox of a container that runs already, and leaves it as it is. That of another owner is ignored.
    pub fn adopt(&self, sandbox: SandboxKey, mut network: NetworkConfig) {
        if !self.owner.has(sandbox.as_str()) {
            return;
        }
        if let Some(drivers) = self.task_drivers() {
            network.node_local = drivers.adopt_task(&sandbox, &network.attachments);
        }
        self.resolver.serve_running_task(&sandbox, &network);
        self.relays.start(&sandbox, &network);
        self.port_sockets.adopt(&sandbox, &network);
        self.send(Request::Adopt(sandbox, network));
    }

    /// Call this when all sandboxes that the owner still wants are adopted. Then its others are removed, and the
    /// node is audited periodically.
    pub fn finish_adoption(&self) {
        self.resolver.close_unused_sockets(self.owner);
        self.send(Request::FinishAdoption(self.owner));
        if let Some(drivers) = self.task_drivers() {
            drivers.finish_task_adoption();
        }
    }

    /// Call this when the sandboxes of all running tasks are adopted. Unless a manager is reached soon, their
    /// backends then follow the saved directory.
    pub fn wait_for_manager(&self) {
        self.send(Request::WaitForManager);
    }

    /// Makes all nodes stop sending new connections to a task of this node, or resume. It needs no manager.
    pub async fn set_withdrawn(&self, sandbox: SandboxKey, is_withdrawn: bool) {
        self.send(Request::Withdrawn(sandbox.clone(), is_withdrawn));
        if let Err(error) = self.kernel.set_withdrawn(&sandbox, is_withdrawn).await {
            tracing::warn!(%sandbox, is_withdrawn, %error, "cannot change whether a task answers the probes of other nodes");
        }
    }

    /// The ready tasks that this node has found dead.
    pub async fn subtractions(&self) -> Vec<Subtraction> {
        self.request(Request::Subtractions).await.unwrap_or_default()
    }

    /// Creates the task's sandbox. Returns when the sandbox exists, its networks are configured by the present
    /// directory, and its name server runs. Waits for a session if an overlay network needs one.
    ///
    /// A sandbox that exists is changed in place. After [`Error::PortInUse`] nothing has changed. After another error, the
    /// caller has to attach or detach it again.
    pub async fn attach(&self, sandbox: SandboxKey, mut network: NetworkConfig) -> Result<(), Error> {
        self.owner.check(sandbox.as_str())?;
        if self.owner == Owner::SwarmTask && network.has_node_local_driver() {
            let drivers = self.task_drivers().ok_or(Error::Stopped)?;
            network.node_local = drivers.connect_task(&sandbox, &network.attachments).await?;
        }
        self.port_sockets.hold(&sandbox, &network).await?;
        self.request(|reply| Request::Attach(sandbox.clone(), network.clone(), reply)).await??;
        self.relays.start(&sandbox, &network);
        self.resolver.serve(&sandbox, &network).await.map_err(|error| Error::Resolver(error.to_string()))
    }

    /// Sets the local networks that exist in the kernel also without a sandbox. Fails if one that the previous call did
    /// not name cannot be created. Others are removed only after the users' [adoption](Self::finish_adoption).
    pub async fn keep(&self, networks: Vec<Arc<LocalNetwork>>) -> Result<(), Error> {
        self.request(|reply| Request::Keep(networks, reply)).await?
    }

    /// Removes the sandbox, and the networks that no other task of this node uses. Succeeds if the owner has no such sandbox.
    /// After an error something may be left, so the caller has to try again.
    pub async fn detach(&self, sandbox: SandboxKey, network: NetworkConfig) -> Result<(), Error> {
        if !self.owner.has(sandbox.as_str()) {
            return Ok(());
        }
        self.resolver.stop_serving(&sandbox).await;
        self.relays.stop(&sandbox).await;
        self.port_sockets.release(&sandbox).await;
        let drivers = self.task_drivers().filter(|_| network.has_node_local_driver());
        self.request(|reply| Request::Detach(sandbox.clone(), network, reply)).await??;
        if let Some(drivers) = drivers {
            drivers.disconnect_task(&sandbox).await;
        }
        Ok(())
    }

    /// A session starts, and with it a new directory stream.
    pub fn start_directory(&self, underlay: Underlay) {
        self.underlay.send_replace(Some(underlay));
        self.send(Request::StartDirectory(underlay));
    }

    /// Creates or removes the WireGuard device. A failure is logged, and part of the device's status.
    pub async fn set_wireguard(&self, device: Option<wireguard::Device>) {
        if let Some(wireguard) = self.kernel.wireguard() {
            let _ = wireguard.set_device(device).await;
        }
    }

    /// Networks and sandboxes follow the MTU that comes with the peers.
    pub async fn set_wireguard_peers(&self, peers: wireguard::Peers) {
        if let Some(wireguard) = self.kernel.wireguard()
            && wireguard.set_peers(peers).await
        {
            self.send(Request::FollowHost);
        }
    }

    /// The underlay of the latest session; none before the first one.
    pub fn underlay(&self) -> Option<Underlay> {
        *self.underlay.borrow()
    }

    /// The request that opens the directory stream of a session. It lists the networks that the node has already, so
    /// that the manager sends only what has changed.
    pub async fn watch_request(&self, session_id: &str) -> WatchRequest {
        // An error means that this node stops, and then the answer does not matter.
        let (index, known) = self.request(Request::KnownDirectory).await.unwrap_or_default();
        WatchRequest { session_id: session_id.to_owned(), index, known }
    }

    /// The highest store index of any update of the directory.
    pub async fn directory_index(&self) -> u64 {
        self.request(Request::KnownDirectory).await.map_or(0, |(index, _)| index)
    }

    /// Takes over a message of the directory stream. After an error the stream must not be used any more.
    pub async fn update(&self, response: WatchResponse) -> Result<(), DirectoryError> {
        self.request(|reply| Request::Update(response, reply)).await.unwrap_or(Ok(()))
    }

    /// The updates that the kernel has applied, among those for which a manager has asked for a confirmation.
    pub fn applied_updates(&self) -> watch::Receiver<AppliedUpdates> {
        self.applied_updates.clone()
    }

    /// The reports that the managers of encrypted networks need.
    pub fn key_reports(&self) -> watch::Receiver<BTreeMap<NetworkId, KeysReport>> {
        self.key_reports.clone()
    }

    /// The state of a task of this node, and of one of its networks; none if there is no such task.
    pub async fn sandbox_state(
        &self,
        sandbox: &SandboxKey,
        network: Option<&NetworkId>,
    ) -> Option<SandboxState> {
        self.request(|reply| Request::SandboxState(sandbox.clone(), network.cloned(), reply))
            .await
            .ok()
            .flatten()
    }

    /// The networks of this node's sandboxes, with their names. The ingress network is left out.
    pub async fn network_states(&self) -> Vec<(String, NetworkState)> {
        self.request(Request::NetworkStates).await.unwrap_or_default()
    }

    pub async fn collect_metrics(&self, scrape: &metrics::Scrape) {
        // An error means that the engine has stopped.
        let _ = self.request(|done| Request::CollectMetrics(scrape.clone(), done)).await;
        self.flows.collect_metrics(scrape);
    }

    pub fn kernel(&self) -> &Arc<dyn Kernel> {
        &self.kernel
    }

    /// The addresses of users' containers on overlay networks.
    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// The caller must supervise it.
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    pub fn flows(&self) -> &Flows {
        &self.flows
    }

    pub fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Compares the whole node with its desired state, as soon as no other change is pending. Returns the changes that
    /// were necessary, in one line each.
    pub async fn audit(&self) -> Result<Vec<String>, Error> {
        let audited = tokio::time::timeout(AUDIT_TIMEOUT, self.request(Request::Audit)).await;
        audited.map_err(|_| Error::Busy(AUDIT_TIMEOUT))??
    }

    /// Removes all sandboxes and networks of the owner. Users' containers go on without the networks of the swarm.
    pub async fn clear(&self) -> Result<(), Error> {
        if self.owner == Owner::SwarmTask {
            self.claims.leave().await;
        }
        self.resolver.stop_serving_all(self.owner).await;
        self.release_ports().await;
        let cleared = self.request(|reply| Request::Clear(self.owner, reply)).await?;
        if let Some(drivers) = self.task_drivers() {
            drivers.disconnect_all_tasks().await;
        }
        cleared
    }

    async fn release_ports(&self) {
        self.relays.stop_all(self.owner).await;
        self.port_sockets.release_all(self.owner).await;
    }

    /// The number of changes that audits have made so far. It is 0 unless other programs change the node's networking.
    pub fn mended(&self) -> u64 {
        self.mended.load(Ordering::Relaxed)
    }

    /// A warning, in one line, if tasks receive many packets with wrong checksums.
    pub fn checksum_warning(&self) -> Option<String> {
        self.checksum_warning.borrow().clone()
    }

    fn send(&self, request: Request) {
        // The reconciler ends only when the engine stops, and then nothing is left to do.
        let _ = self.requests.send(request);
    }

    async fn request<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Result<T, Error> {
        let (reply, answer) = oneshot::channel();
        self.send(request(reply));
        answer.await.map_err(|_| Error::Stopped)
    }
}

async fn probe(
    kernel: Arc<dyn Kernel>,
    watchlist: watch::Receiver<probing::Watchlist>,
    requests: mpsc::UnboundedSender<Request>,
    stop: CancellationToken,
) {
    let report = |network, silent| drop(requests.send(Request::Silent(network, silent)));
    stop.run_until_cancelled(probing::run(kernel, watchlist, report)).await;
}

/// Runs `following` until `stop`, and then ends the relays.
async fn serve_ports(
    following: impl Future<Output = ()>,
    relays: Relays,
    port_sockets: Arc<PortSockets>,
    stop: CancellationToken,
) {
    stop.run_until_cancelled(following).await;
    stop.cancelled().await;
    for owner in Owner::ALL {
        relays.stop_all(owner).await;
        port_sockets.release_all(owner).await;
    }
}
