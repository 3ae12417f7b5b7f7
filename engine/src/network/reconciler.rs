//! Brings the kernel's networking to the desired state, and keeps it there.
//!
//! One reconciliation runs at a time. Requests that come meanwhile are handled together by the next one, so that many
//! tasks that start at once cost few reconciliations. If it fails for a network, that is repeated after a pause. If it
//! fails for the sandbox of a task, the request is answered with the error, since the task's runner decides what
//! follows.

mod backends;
mod clients;
mod flow_names;
mod local_networks;
mod network_metrics;
mod new_backends;
mod reconciliation;
mod repairs;
mod states;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use compile_once::compile_once;
use futures_util::future::BoxFuture;
use netdriver::{FlowSource, Incarnation, Netns, SandboxKey};
use proto::model::NetworkId;
use proto::network::{self as wire, NetworkUpdate, WatchResponse};
use proxy::Proxy;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until};
use tokio_util::sync::CancellationToken;

use super::confirmations::{AppliedUpdates, Confirmations};
use super::desired_state::{DesiredState, Dirty, Underlay};
use super::directory;
use super::directory_cache::writer::CacheWriter;
use super::encryption::KeysReport;
use super::error::Error;
use super::flows::ledger::Names;
use super::probing::Watchlist;
use super::subtraction::{Silent, Subtraction};
use crate::dns::{Zones, only_on, resolvable};
use crate::endpoints::NetworkEndpoints;
use crate::kernel::{Kernel, Outcome};
use crate::network_config::{Attachment, LocalNetwork, NetworkConfig, SwarmNetwork};
use crate::owner::Owner;
use backends::SavedBackends;
pub(super) use clients::ClientChange;
pub use clients::Membership;
use local_networks::Keeping;
use reconciliation::{Reconciliation, finished};
use repairs::Losses;
pub use states::{NetworkState, SandboxState};

/// The time between two audits of the whole node.
const AUDIT_PERIOD: Duration = Duration::from_secs(60);
const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(500), Duration::from_secs(15));

/// The reconciliation that is under way, with its work.
type Running = Option<(Reconciliation, BoxFuture<'static, Outcome>)>;
type Reply = oneshot::Sender<Result<(), Error>>;
/// The changes that an audit had to make, in one line each.
type AuditReply = oneshot::Sender<Result<Vec<String>, Error>>;

pub(super) enum Request {
    /// The container runs already, and its sandbox exists.
    Adopt(SandboxKey, NetworkConfig),
    Attach(SandboxKey, NetworkConfig, Reply),
    Detach(SandboxKey, NetworkConfig, Reply),
    Keep(Vec<Arc<LocalNetwork>>, Reply),
    /// All sandboxes that the owner still wants are adopted.
    FinishAdoption(Owner),
    /// All sandboxes of tasks that run are adopted, although no manager has confirmed them yet.
    WaitForManager,
    Client(ClientChange),
    /// All tasks of a network that do not answer.
    Silent(NetworkId, Silent),
    /// Withdraws a task of this node, or lets it serve again.
    Withdrawn(SandboxKey, bool),
    Subtractions(oneshot::Sender<Vec<Subtraction>>),
    /// The host uses the subnet of the gateway for something else, or has another MTU.
    FollowHost,
    StartDirectory(Underlay),
    /// The highest index of the directory, and the networks that a new stream can continue.
    KnownDirectory(oneshot::Sender<(u64, Vec<wire::Known>)>),
    Update(WatchResponse, oneshot::Sender<Result<(), directory::Error>>),
    /// The state of a task, and of the network if the task is on it; none if there is no such task.
    SandboxState(SandboxKey, Option<NetworkId>, oneshot::Sender<Option<SandboxState>>),
    /// The networks of this node's sandboxes, with their names.
    NetworkStates(oneshot::Sender<Vec<(String, NetworkState)>>),
    Audit(AuditReply),
    /// The owners of the addresses in each namespace that counts flows.
    FlowNames(oneshot::Sender<BTreeMap<Netns, Names>>),
    CollectMetrics(metrics::Scrape, oneshot::Sender<()>),
    /// Removes all that the owner has.
    Clear(Owner, Reply),
}

pub(super) struct Reconciler {
    kernel: Arc<dyn Kernel>,
    pub(super) proxy: Proxy,
    desired: DesiredState,
    zones: Zones,
    /// The endpoints that the kernel's tables have for each network.
    in_kernel: BTreeMap<NetworkId, NetworkEndpoints>,
    cache: CacheWriter,
    dirty: Dirty,
    mended: Arc<AtomicU64>,
    confirmations: Confirmations,
    key_reports: watch::Sender<BTreeMap<NetworkId, KeysReport>>,
    /// The networks that the kernel has as the present directory stream sent them.
    applied: BTreeSet<NetworkId>,
    /// The networks whose last reconciliation has failed.
    failed: BTreeSet<NetworkId>,
    /// The services of the restricted sandboxes that were detached since their flows were last collected.
    departed: BTreeMap<FlowSource, String>,
    /// The tasks whose sandbox exists.
    sandboxes: BTreeSet<SandboxKey>,
    attaching: BTreeMap<SandboxKey, (NetworkConfig, Reply)>,
    detaching: BTreeMap<SandboxKey, Reply>,
    clearing: BTreeMap<Owner, Reply>,
    keeping: Vec<Keeping>,
    /// Requests for an audit, which starts when no other change is pending.
    audits: Vec<AuditReply>,
    pauses: ExponentialBackoff,
    /// The parts that failed, and when they are tried again.
    retry: Option<(Instant, Dirty)>,
    deferred: Option<new_backends::Deferred>,
    pub(super) watchlist: watch::Sender<Watchlist>,
    saved_backends: SavedBackends,
}

impl Reconciler {
    pub fn new(
        kernel: Arc<dyn Kernel>,
        zones: Zones,
        mended: Arc<AtomicU64>,
        key_reports: watch::Sender<BTreeMap<NetworkId, KeysReport>>,
    ) -> Self {
        Self {
            kernel,
            proxy: Proxy::default(),
            desired: DesiredState::default(),
            zones,
            in_kernel: BTreeMap::new(),
            cache: CacheWriter::disabled(),
            dirty: Dirty::default(),
            mended,
            confirmations: Confirmations::default(),
            key_reports,
            applied: BTreeSet::new(),
            failed: BTreeSet::new(),
            departed: BTreeMap::new(),
            sandboxes: BTreeSet::new(),
            attaching: BTreeMap::new(),
            detaching: BTreeMap::new(),
            clearing: BTreeMap::new(),
            keeping: Vec::new(),
            audits: Vec::new(),
            pauses: RETRY.build(),
            retry: None,
            deferred: None,
            watchlist: watch::Sender::default(),
            saved_backends: SavedBackends::Unused,
        }
    }

    pub fn applied_updates(&self) -> watch::Receiver<AppliedUpdates> {
        self.confirmations.subscribe()
    }

    #[compile_once]
    pub async fn run(self, requests: mpsc::UnboundedReceiver<Request>, stop: CancellationToken) {
        let losses = Losses::default();
        let (kernel, mended) = (self.kernel.clone(), self.mended.clone());
        let repairs = repairs::monitor(kernel, mended, &losses, stop.clone());
        tokio::join!(self.reconcile(requests, &losses, stop), repairs);
    }

    async fn reconcile(
        mut self,
        mut requests: mpsc::UnboundedReceiver<Request>,
        losses: &Losses,
        stop: CancellationToken,
    ) {
        let mut audit_timer = interval_at(Instant::now() + AUDIT_PERIOD, AUDIT_PERIOD);
        audit_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_audit_due = false;
        let mut running: Running = None;
        loop {
            while let Ok(request) = requests.try_recv() {
                self.handle(request, &mut running).await;
            }
            self.publish_key_reports();
            // An audit would count deferred backends as repairs.
            if is_audit_due || !self.audits.is_empty() {
                self.release_new_backends();
            }
            if running.is_none() {
                let is_audit = std::mem::take(&mut is_audit_due) || self.can_audit();
                if is_audit {
                    audit_timer.reset();
                }
                running = self
                    .start(is_audit)
                    .or_else(|| Some((Reconciliation::default(), self.apply_saved_backends()?)));
            }
            let retry_at = self.retry.as_ref().map(|(at, _)| *at);
            let release_at = self.deferred.as_ref().map(|deferred| deferred.until);
            let backends_at = self.saved_backends.due();
            tokio::select! {
                () = stop.cancelled() => break,
                request = requests.recv() => match request {
                    Some(request) => self.handle(request, &mut running).await,
                    None => break,
                },
                (reconciliation, outcome) = finished(&mut running) => self.finish(reconciliation, &outcome),
                () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => self.retry(),
                () = sleep_until(release_at.unwrap_or_else(Instant::now)), if release_at.is_some() => {
                    self.release_new_backends();
                }
                () = sleep_until(backends_at.unwrap_or_else(Instant::now)), if backends_at.is_some() => {
                    self.saved_backends = SavedBackends::Changed;
                }
                () = losses.associations.notified() => self.check_encryption(),
                () = losses.devices.notified(), if self.desired.is_any_adopted() => {
                    is_audit_due = true;
                    self.cover_users_without_manager();
                }
                _ = audit_timer.tick(), if self.desired.is_any_adopted() => is_audit_due = true,
                () = self.cache.until_due() => self.cache.start_write(&self.desired.directory),
            }
        }
        self.cache.flush(&self.desired.directory).await;
    }

    /// The sender of a request may have been cancelled, so errors of replies are ignored.
    async fn handle(&mut self, request: Request, running: &mut Running) {
        match request {
            Request::Adopt(sandbox, network) => {
                self.sandboxes.insert(sandbox.clone());
                self.join_encrypted(&network);
                self.desired.insert(sandbox, network.clone());
                // Only now is it known which of the saved networks are bridges.
                network.networks().for_each(|network| self.publish_zone(network));
            }
            Request::Attach(sandbox, network, reply) => self.attach(sandbox, network, reply),
            Request::Detach(sandbox, network, reply) => self.detach(sandbox, &network, reply),
            Request::Keep(networks, reply) => self.keep(networks, reply),
            Request::FinishAdoption(owner) => self.finish_adoption(owner),
            Request::WaitForManager => self.wait_for_manager(),
            Request::Silent(network, silent) => self.set_silent(&network, silent),
            Request::Withdrawn(sandbox, is_withdrawn) => self.set_withdrawn(&sandbox, is_withdrawn),
            Request::Subtractions(reply) => drop(reply.send(self.subtractions())),
            Request::Client(change) => self.change_client(change, running).await,
            // Otherwise the whole node is reconciled soon anyway.
            Request::FollowHost => self.dirty.all |= self.desired.is_any_adopted(),
            Request::StartDirectory(underlay) => self.start_directory(underlay),
            Request::KnownDirectory(reply) => {
                let directory = &self.desired.directory;
                let _ = reply.send((directory.highest_index(), directory.known()));
            }
            Request::Update(response, reply) => {
                let _ = reply.send(self.update(response));
                self.answer_attached();
            }
            Request::SandboxState(sandbox, network, reply) => {
                let _ = reply.send(self.sandbox_state(&sandbox, network.as_ref()));
            }
            Request::NetworkStates(reply) => drop(reply.send(self.network_states())),
            Request::CollectMetrics(scrape, done) => {
                self.collect_metrics(&scrape);
                let _ = done.send(());
            }
            Request::FlowNames(reply) => drop(reply.send(self.take_flow_names())),
            Request::Audit(reply) => self.audits.push(reply),
            Request::Clear(owner, reply) => {
                self.desired.remove_all(owner);
                if owner == Owner::SwarmTask {
                    self.cache.stop();
                    self.watchlist.send_modify(Watchlist::clear);
                }
                self.dirty.all = true;
                self.clearing.insert(owner, reply);
            }
        }
    }

    fn attach(&mut self, sandbox: SandboxKey, network: NetworkConfig, reply: Reply) {
        self.join_encrypted(&network);
        self.set_withdrawn(&sandbox, false);
        if let Some(before) = self.desired.insert(sandbox.clone(), network.clone()) {
            self.leave_networks_of(&sandbox, &before);
        }
        self.sandboxes.remove(&sandbox);
        let outdated = network.networks().filter(|id| !self.applied.contains(*id)).cloned();
        self.dirty.networks.extend(outdated);
        self.dirty.sandboxes.insert(sandbox.clone());
        self.attaching.insert(sandbox, (network, reply));
    }

    fn detach(&mut self, sandbox: SandboxKey, network: &NetworkConfig, reply: Reply) {
        // Without a manager, the directory would go on naming the task.
        self.set_withdrawn(&sandbox, Owner::SwarmTask.has(sandbox.as_str()));
        self.desired.remove(&sandbox);
        self.departed.extend(flow_names::of_sandbox(&sandbox, network));
        self.sandboxes.remove(&sandbox);
        self.attaching.remove(&sandbox);
        self.leave_networks_of(&sandbox, network);
        self.dirty.sandboxes.insert(sandbox.clone());
        self.detaching.insert(sandbox, reply);
    }

    /// Tasks that are not adopted yet may need the overlay of a user's sandbox. The end of their adoption removes it otherwise.
    fn leave_networks_of(&mut self, sandbox: &SandboxKey, network: &NetworkConfig) {
        if Owner::SwarmTask.has(sandbox.as_str()) || self.desired.adopted.contains(&Owner::SwarmTask) {
            network.networks().for_each(|network| self.leave_if_unused(network));
        }
    }

    fn leave_if_unused(&mut self, network: &NetworkId) {
        if !self.desired.is_used(network) {
            self.applied.remove(network);
            self.failed.remove(network);
            self.desired.memberships.leave(network);
            self.dirty.networks.insert(network.clone());
        }
    }

    fn start_directory(&mut self, underlay: Underlay) {
        self.desired.directory.start_stream();
        self.applied.clear();
        let before = self.desired.underlay.replace(underlay);
        if before != Some(underlay) {
            // The new address may be on a device with another MTU, which sandboxes must follow.
            self.dirty.all |= before.is_some() && self.desired.is_any_adopted();
            self.dirty.networks.extend(self.desired.networks().into_keys().cloned());
        }
    }

    fn update(&mut self, response: WatchResponse) -> Result<(), directory::Error> {
        let awaited = response.updates.iter().filter(|update| update.confirm);
        let awaited = BTreeSet::from_iter(awaited.map(|update| NetworkId::from(update.network_id.as_str())));
        self.saved_backends = SavedBackends::Unused;
        let result = response.updates.into_iter().try_for_each(|update| self.update_network(update));
        match &result {
            Ok(()) => {
                self.desired.directory.advance(response.moment);
                self.confirm_unused(&awaited);
                // The first response of a stream has all networks that this node needs.
                self.desired.has_unknown_attachment = false;
                if let Some(network) = self.desired.directory.drop_saved_mesh() {
                    self.publish_zone(&network);
                }
            }
            Err(_) => self.desired.directory.require_complete(),
        }
        self.cache.schedule();
        result
    }

    fn update_network(&mut self, update: NetworkUpdate) -> Result<(), directory::Error> {
        let needs_confirmation = update.confirm;
        let network = update.network_id.as_str().into();
        let was_used = self.desired.is_used(&network);
        let before = self
            .desired
            .directory
            .endpoints(&network)
            .filter(|_| new_backends::only_sets_endpoints(&update))
            .cloned();
        let network = self.desired.directory.apply(update)?;
        if was_used {
            self.leave_if_unused(&network);
        }
        if needs_confirmation {
            self.confirmations.request(network.clone());
        }
        self.publish_zone(&network);
        if let Some(used) = self.desired.network(&network) {
            if used.encrypted {
                self.join(&network);
            }
            if !before.is_some_and(|before| self.defer_new_backends(&network, &before)) {
                self.dirty.networks.insert(network);
            }
        }
        Ok(())
    }

    /// The kernel does not have these networks, so there is nothing to wait for. The directory must have advanced to the
    /// moment of their updates, since that is what is confirmed.
    fn confirm_unused(&mut self, awaited: &BTreeSet<NetworkId>) {
        let desired = &self.desired;
        let updates =
            self.confirmations.start(&desired.directory, |id| awaited.contains(id) && !desired.is_used(id));
        self.confirmations.finish(updates, &desired.directory, |_| false);
    }

    /// Lets name servers and probes use the endpoints of a network that can be reached.
    fn publish_zone(&mut self, network: &NetworkId) {
        match (self.desired.directory.usable(network), self.in_kernel.get(network)) {
            (Some(latest), Some(in_kernel))
                if self.desired.network(network).is_some_and(SwarmNetwork::is_bridge) =>
            {
                self.zones
                    .publish(network, only_on(self.desired.directory.own(), &resolvable(latest, in_kernel)));
            }
            (Some(latest), Some(in_kernel)) => self.zones.publish(network, resolvable(latest, in_kernel)),
            (Some(_), None) => {}
            (None, _) => {
                self.in_kernel.remove(network);
                self.zones.remove(network);
            }
        }
        self.watch(network);
    }

    /// Joins the encrypted networks of a task, unless this node uses them already.
    fn join_encrypted(&mut self, network: &NetworkConfig) {
        let networks = network.all_attachments().map(|attachment| &attachment.network);
        networks.filter(|network| network.encrypted).for_each(|network| self.join(&network.id));
    }

    /// Joins an encrypted network unless this node is a member, and takes over its latest keys.
    fn join(&mut self, network: &NetworkId) {
        let DesiredState { memberships, directory, .. } = &mut self.desired;
        memberships.join(network, Incarnation(rand::random()));
        if let Some(keys) = directory.encryption(network) {
            memberships.receive(network, keys);
        }
    }

    /// Another program has deleted IPsec associations or policies.
    fn check_encryption(&mut self) {
        let networks = self.desired.networks();
        let encrypted = networks.values().filter(|network| network.encrypted);
        self.dirty.networks.extend(encrypted.map(|network| network.id.clone()));
    }

    fn publish_key_reports(&self) {
        let latest = self.desired.memberships.reports();
        self.key_reports.send_if_modified(|published| {
            let has_changed = *published != latest;
            *published = latest;
            has_changed
        });
    }

    /// Returns whether an audit was requested and can start. As long as other changes are pending, it would count them
    /// as repairs.
    fn can_audit(&mut self) -> bool {
        if self.audits.is_empty() || !self.desired.is_any_adopted() {
            return false;
        }
        self.retry();
        if self.dirty.is_empty() && !self.desired.is_complete() {
            self.audits.drain(..).for_each(|reply| drop(reply.send(Err(Error::NoConfiguration))));
        }
        self.dirty.is_empty() && !self.audits.is_empty()
    }

    fn retry(&mut self) {
        if let Some((_, failed)) = self.retry.take() {
            self.dirty.append(failed);
        }
    }

    /// Answers the tasks whose sandbox exists and whose networks are complete.
    fn answer_attached(&mut self) {
        let (sandboxes, applied, desired) = (&self.sandboxes, &self.applied, &self.desired);
        let is_current = |id: &NetworkId| applied.contains(id) && desired.directory.is_current(id);
        let is_announced = |attachment: &Attachment| desired.is_announced(&attachment.network);
        // The directory sends a policy no later than the endpoints that it protects.
        let is_guarded = |sandbox: &SandboxKey, config: &NetworkConfig| {
            config.networks().filter(|id| config.has_policy || desired.directory.policy(id).is_some()).all(
                |id| {
                    !self.failed.contains(id)
                        && self.in_kernel.get(id).is_some_and(|it| it.get(&sandbox.as_str().into()).is_some())
                },
            )
        };
        let is_complete = |sandbox: &SandboxKey, network: &NetworkConfig| {
            sandboxes.contains(sandbox)
                && network.networks().all(is_current)
                && is_guarded(sandbox, network)
                && network.all_attachments().all(is_announced)
        };
        for (_, (_, reply)) in
            self.attaching.extract_if(.., |sandbox, (network, _)| is_complete(sandbox, network))
        {
            let _ = reply.send(Ok(()));
        }
    }
}
