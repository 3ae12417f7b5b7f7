//! Runs this node's part in a swarm, from init, join or a restart until it stops or leaves.
//!
//! The worker always runs, the manager while the node's role is manager. The managers decide the role: the worker's
//! session receives it, the certificate is renewed for it, and then the manager on this node starts or stops.
//!
//! Invariant: the certificate is written last and removed first, so a node that has one on disk also has its record.

mod addresses;
mod begin;
mod follow;
mod force_new_cluster;
mod issuer;
mod leaving;
mod locked;
mod restore;
mod retry;
mod stored_identity;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use engine::Engine;
use futures_util::FutureExt as _;
use identity::credentials::CurrentCredentials;
use identity::peer_port::PeerPort;
use identity::renewal::Renewal;
use identity::renewal::Trigger;
use identity::{CertificateDir, Credentials, Dialer, issuance, readmission};
use netdriver::Netdriver;
use proto::local::info_response::State;
use proto::model::{Availability, LISTEN_LABEL, MACHINE_LABEL, METRICS_LABEL, NodeId, Role, TlsInfo};
use proto::{Clock, with_causes};
use rand::rngs::StdRng;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use worker::own_address::OwnAddress;
use worker::{LocalManager, PeerEndpoint, SessionView, TunnelAddress, Worker};

use crate::config::Settings;
use crate::error::{Error, Removal};
use crate::machine;
use crate::manager_availability::ManagerAvailability;
use crate::record::{self, Record};
use crate::running_manager::RunningManager;
use crate::status::{self, Status, StatusSource};
use addresses::{MachineAddresses, arrival_addr};
use issuer::Issuer;
use retry::Retry;

pub use addresses::with_new_addresses;
pub use follow::Outcome;
pub use locked::start_locked_worker;
pub use restore::RestoreSettings;

/// A start waits so long for the replica to catch up, so that the first requests get current answers.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of the node that do not depend on a swarm.
pub struct Context {
    pub settings: Settings,
    /// Also holds the unlock key with which the node's key is sealed.
    pub certificates: CertificateDir,
    pub engine: Engine,
    pub netdriver: Arc<Netdriver>,
    pub peer_port: PeerPort,
    /// Passes the manager's services to the node's own socket.
    pub manager_availability: watch::Sender<ManagerAvailability>,
}

impl Context {
    /// The directory for temporary files of snapshots.
    pub fn scratch_dir(&self) -> PathBuf {
        self.settings.data_root.join("snapshot")
    }

    fn raft_dir(&self) -> PathBuf {
        self.settings.data_root.join("raft")
    }
}

pub struct Swarm {
    context: Arc<Context>,
    record: Record,
    credentials: Credentials,
    certificate: watch::Receiver<Arc<CurrentCredentials>>,
    dialer: Dialer,
    worker: Worker,
    session: watch::Receiver<SessionView>,
    tunnel_address: watch::Receiver<TunnelAddress>,
    machine: MachineAddresses,
    /// The managers on other nodes, as the session lists them.
    managers: watch::Sender<Vec<String>>,
    /// Tells the worker whether a manager runs on this node.
    local_manager: watch::Sender<Option<LocalManager>>,
    renewal: Trigger,
    /// The reason why this node's certificate cannot be renewed.
    renewal_problem: watch::Receiver<Option<String>>,
    /// The description of the certificate that the worker reports to the managers.
    tls: watch::Sender<TlsInfo>,
    /// Renews the certificate and watches the addresses of the machine, until `stop`.
    background: JoinSet<()>,
    stop: CancellationToken,
    manager: Option<RunningManager>,
    /// At most one task, which asks the other managers to add this one.
    joining: JoinSet<Result<u64, Error>>,
    /// The version that this node had in the store when the other managers last added it, or 0.
    joined_at_version: u64,
    retry: Retry,
    /// The removal that the last answers of the other managers report, and the number of these answers.
    removal: Option<(Removal, u32)>,
    /// The time since which the manager has had no leader or no vote.
    idle_since: Option<Instant>,
    published: watch::Sender<Published>,
}

/// The part of the state that the status is read from.
#[derive(Clone, Default)]
struct Published {
    advertise: Option<SocketAddr>,
    store: Option<raft_store::Store>,
    swarm_problems: Option<manager::Problems>,
    /// The reason why the manager does not run or has no vote.
    problem: Option<String>,
    /// A warning for each address of the node that its machine has lost.
    lost_addresses: Vec<String>,
}

fn prepare_renewal(
    context: &Context,
    record: &Record,
    credentials: &Credentials,
    others: watch::Receiver<Vec<String>>,
    published: watch::Receiver<Published>,
) -> (Renewal<Issuer>, Trigger) {
    let dialer = Dialer::new(credentials.clone());
    let local = watch::channel(vec![addresses::local_addr(record).to_string()]).1;
    let issuer = Issuer {
        others: issuance::Managers::new(dialer.clone(), others),
        local: issuance::Managers::new(dialer, local),
        credentials: credentials.clone(),
        published,
        clock: Clock::system(),
    };
    let certificates = context.certificates.clone();
    Renewal::new(credentials.clone(), certificates, issuer, Clock::system(), rand::make_rng::<StdRng>())
}

impl Swarm {
    /// Starts the worker and the renewal of the certificate. If the manager is missing though the role needs it, it is
    /// started later; `problem` says why that failed until now.
    async fn assemble(
        context: &Arc<Context>,
        record: Record,
        credentials: Credentials,
        manager: Option<RunningManager>,
        problem: Option<Error>,
    ) -> Result<Self, Error> {
        let (tls, tls_receiver) = watch::channel(credentials.current().tls_info());
        let local_manager = watch::Sender::new(manager.is_some().then(|| local_manager(&record)));
        let (machine, watching) = MachineAddresses::watch(context, &record, &credentials).await;
        let own = machine.own.clone();
        let config =
            worker_config(context, &record, &credentials, own, local_manager.subscribe(), tls_receiver);
        let worker = match Worker::start(config) {
            Ok(worker) => worker,
            Err(error) => {
                if let Some(manager) = manager {
                    manager.stop(ManagerAvailability::Absent).await;
                }
                return Err(error.into());
            }
        };
        let mut retry = Retry::default();
        if problem.is_some() {
            retry.failed();
        }
        let published = watch::Sender::new(Published {
            advertise: Some(record.advertise),
            store: manager.as_ref().map(|manager| manager.store().clone()),
            swarm_problems: manager.as_ref().map(RunningManager::problems),
            problem: problem.map(|error| with_causes(&error)),
            lost_addresses: Vec::new(),
        });
        let managers = watch::Sender::new(worker.session().borrow().managers.clone());
        let (renewal, trigger) =
            prepare_renewal(context, &record, &credentials, managers.subscribe(), published.subscribe());
        let (renewal_problem, stop) = (renewal.problem(), CancellationToken::new());
        let mut background = JoinSet::new();
        background.spawn(renewal.run(stop.clone()));
        background.spawn(stop.clone().run_until_cancelled_owned(watching).map(drop));
        Ok(Self {
            context: context.clone(),
            record,
            certificate: credentials.subscribe(),
            dialer: Dialer::new(credentials.clone()),
            credentials,
            session: worker.session(),
            tunnel_address: worker.tunnel_address(),
            worker,
            machine,
            managers,
            local_manager,
            renewal: trigger,
            renewal_problem,
            tls,
            background,
            stop,
            manager,
            joining: JoinSet::new(),
            joined_at_version: 0,
            retry,
            removal: None,
            idle_since: None,
            published,
        })
    }

    pub fn node_id(&self) -> NodeId {
        self.credentials.current().identity().subject().node.clone()
    }

    pub const fn worker(&self) -> &Worker {
        &self.worker
    }

    /// The role in the node's certificate.
    pub fn role(&self) -> Role {
        self.credentials.current().identity().subject().role
    }

    /// The reason why the manager does not run or has no vote.
    pub fn problem(&self) -> Option<String> {
        self.published.borrow().problem.clone()
    }

    /// The reason why a manager refuses the node as it describes itself. Waiting would not change it.
    pub fn rejection(&self) -> Option<String> {
        let session = self.session.borrow();
        session.error.clone().filter(|_| session.is_rejected)
    }

    /// The words with which a manager has said that the node is no longer part of the swarm.
    pub fn dismissal(&self) -> Option<String> {
        self.session.borrow().dismissal.clone()
    }

    /// The step that the node needs to become ready: its first session, or the managers' consent to its address.
    pub fn unready_reason(&self) -> Option<String> {
        if self.is_listed_elsewhere() {
            return Some("the other managers have not accepted its new address".into());
        }
        let session = self.session.borrow();
        session
            .node
            .is_none()
            .then(|| session.error.clone().unwrap_or_else(|| "no manager has answered".into()))
    }

    /// Waits for a limited time until the manager's replica has caught up with the others.
    pub async fn wait_until_caught_up(&self) {
        if let Some(manager) = &self.manager {
            // Without a majority it cannot catch up. Then it answers with what it has.
            let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, manager.wait_until_caught_up()).await;
        }
    }

    /// The source of the node's status while it is part of this swarm.
    pub fn status_source(&self) -> StatusSource {
        let credentials = self.credentials.clone();
        let (session, tunnel_address) = (self.session.clone(), self.tunnel_address.clone());
        let (published, stats) = (self.published.subscribe(), self.worker.stats_reader());
        let (networks, renewal_problem) = (self.worker.networks(), self.renewal_problem.clone());
        let listen = self.record.listen;
        let read = Box::new(move || {
            let credentials = credentials.current();
            let subject = credentials.identity().subject().clone();
            let session = session.borrow();
            let Published { advertise, store, problem, lost_addresses, .. } = published.borrow().clone();
            let stats = stats();
            let others = networks.checksum_warning().into_iter().chain(renewal_problem.borrow().clone());
            let problem = problem.or_else(|| store.as_ref()?.space_problem());
            let others = others.chain(store.as_ref().and_then(status::time_gap));
            let has_session = session.node.is_some() && session.error.is_none();
            let has_leader = store.as_ref().is_none_or(|store| store.leadership().borrow().leader.is_some());
            let view = store.map(|store| store.view());
            let cluster = view.as_ref().and_then(|view| view.cluster().cloned());
            let others = others.chain(status::taken_ports(session.node.as_ref(), &networks, view.as_deref()));
            let others = others.chain(view.as_deref().and_then(status::different_mtus));
            let others = others.chain(view.as_deref().and_then(manager::shared_tunnel_address));
            let mtu_problem = tunnel_address.borrow().mtu_problem.clone();
            Status {
                is_drained: session
                    .node
                    .as_ref()
                    .is_some_and(|node| node.spec.availability == Availability::Drain),
                has_session,
                has_manager: has_session && has_leader,
                certificate_expiry: Some(credentials.identity().certificate().validity().not_after),
                root_expiry: credentials.root().expiry(),
                state: State::Active,
                is_removed: session.dismissal.is_some(),
                error: problem.or_else(|| session_problem(&session, &credentials)).unwrap_or_default(),
                node_id: Some(subject.node),
                cluster_id: Some(subject.cluster),
                cluster_created_at: cluster.map(|cluster| cluster.meta.created_at),
                advertise,
                control: advertise
                    .filter(|_| view.is_some())
                    .map(|advertise| arrival_addr(listen, advertise)),
                tunnel: networks.underlay().map(|underlay| SocketAddr::new(underlay.local, underlay.port)),
                manager: view.is_some(),
                managers: manager_addrs(&session, advertise.filter(|_| view.is_some())),
                manager_count: view.as_ref().map_or(0, |view| count(view, |node| node.manager.is_some())),
                node_count: view.as_ref().map_or(0, |view| count(view, |_| true)),
                tasks_running: u64::try_from(stats.tasks_running).unwrap_or(u64::MAX),
                network_mended: stats.network_mended,
                warnings: lost_addresses.into_iter().chain(mtu_problem).chain(others).collect(),
            }
        });
        let published = self.published.subscribe();
        let store = Box::new(move || published.borrow().store.clone());
        let published = self.published.subscribe();
        let swarm_problems = Box::new(move || published.borrow().swarm_problems.clone());
        StatusSource::Active { read, store, swarm_problems, networks: Box::new(self.worker.networks()) }
    }

    /// Stops worker and manager, and leaves the tasks running for the next start. Clients on this node see `then` in
    /// place of the manager.
    pub async fn stop(mut self, then: ManagerAvailability) {
        self.joining.shutdown().await;
        self.worker.stop().await;
        if let Some(manager) = self.manager.take() {
            manager.stop(then).await;
        }
        self.stop.cancel();
        while self.background.join_next().await.is_some() {}
    }

    /// Leaves the swarm: ends the tasks and removes all data of the swarm.
    pub async fn leave(self) -> Result<(), Error> {
        if let Some(manager) = &self.manager
            && let Err(error) = manager.leave_group().await
        {
            tracing::warn!(
                error,
                "this node left the swarm, but the other managers have not removed its vote"
            );
        }
        let context = self.context.clone();
        let ended = self.end().await;
        remove_swarm_data(&context)?;
        ended
    }

    /// Stops worker and manager, and ends the tasks. The data of the swarm stays on disk.
    pub async fn end(mut self) -> Result<(), Error> {
        self.joining.shutdown().await;
        let ended = self.worker.shutdown().await;
        match self.manager.take() {
            Some(manager) => manager.stop(ManagerAvailability::Absent).await,
            None => drop(self.context.manager_availability.send_replace(ManagerAvailability::Absent)),
        }
        self.stop.cancel();
        while self.background.join_next().await.is_some() {}
        Ok(ended?)
    }
}

/// Ends the containers of a swarm in which this node takes no part, and removes its networks and its data.
pub async fn discard(context: &Context) -> Result<(), Error> {
    let ended = context.engine.for_tasks.containers.remove_all().await;
    let networks = &context.engine.for_tasks.networks;
    if let Err(error) = networks.clear().await {
        tracing::warn!(%error, "cannot remove a part of this node's network");
    }
    networks.release().await;
    remove_swarm_data(context)?;
    Ok(ended?)
}

/// Removes all data of the swarm from this node. Images stay.
pub fn remove_swarm_data(context: &Context) -> Result<(), Error> {
    // The certificate goes first: without it the rest is ignored.
    context.certificates.clear()?;
    record::remove(&context.settings.data_root)?;
    raft_store::Store::discard(&context.raft_dir())?;
    remove_dir(context.settings.data_root.join("worker"))
}

fn remove_dir(path: PathBuf) -> Result<(), Error> {
    match std::fs::remove_dir_all(&path) {
        Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::RemoveData { path, source })
        }
        _ => Ok(()),
    }
}

fn worker_config(
    context: &Context,
    record: &Record,
    credentials: &Credentials,
    own: OwnAddress,
    local_manager: watch::Receiver<Option<LocalManager>>,
    tls: watch::Receiver<TlsInfo>,
) -> worker::Config {
    worker::Config {
        node_id: credentials.current().identity().subject().node.clone(),
        hostname: context.settings.hostname.clone(),
        labels: engine_labels(&context.settings, record.listen),
        generic_resources: context.settings.generic_resources.clone(),
        tunnel_socket: context.settings.tunnel_socket(),
        upgrade_socket: context.settings.upgrade_socket(),
        dial: Some(Arc::new(addresses::dialer(own, credentials.clone()))),
        peer_endpoint: Some(PeerEndpoint {
            credentials: credentials.clone(),
            port: context.peer_port.clone(),
            listen_addr: record.listen,
        }),
        managers: record.managers.clone(),
        local_manager,
        tls,
        engine: context.engine.for_tasks.clone(),
        data_root: context.settings.data_root.clone(),
        data_path_addr: data_path(record, credentials.current().identity().subject().role),
        parallel_starts: worker::PARALLEL_STARTS,
    }
}

fn engine_labels(settings: &Settings, listen: SocketAddr) -> BTreeMap<String, String> {
    let mut labels = settings.labels.clone();
    labels.insert(MACHINE_LABEL.into(), machine::id(&settings.exec_root));
    labels.extend(settings.metrics_addr.map(|addr| (METRICS_LABEL.into(), addr.to_string())));
    if !listen.ip().is_unspecified() || listen.port() != crate::addr::PORT {
        labels.insert(LISTEN_LABEL.into(), listen.to_string());
    }
    labels
}

/// Returns none if the address from which the node reaches its manager is used. The address of a manager is fixed, as
/// the other managers know it.
fn data_path(record: &Record, role: Role) -> Option<IpAddr> {
    let fixed = (!record.follows || role == Role::Manager).then_some(record.advertise.ip());
    record.data_path.or(fixed)
}

fn local_manager(record: &Record) -> LocalManager {
    LocalManager {
        advertised: record.advertise.to_string(),
        local: addresses::local_addr(record).to_string(),
    }
}

fn session_problem(session: &SessionView, credentials: &CurrentCredentials) -> Option<String> {
    let error = session.dismissal.clone().or_else(|| session.error.clone())?;
    Some(readmission::advice(credentials.identity().certificate(), SystemTime::now()).unwrap_or(error))
}

/// `own` is this node's address if it is a manager. It comes first.
fn manager_addrs(session: &SessionView, own: Option<SocketAddr>) -> Vec<String> {
    let own = own.map(|addr| addr.to_string());
    let others = session.managers.iter().filter(|addr| own.as_ref() != Some(*addr)).cloned();
    own.iter().cloned().chain(others).collect()
}

fn count(view: &raft_store::View, which: impl Fn(&proto::model::Node) -> bool) -> u64 {
    u64::try_from(view.nodes().iter().filter(|node| which(node)).count()).unwrap_or(u64::MAX)
}
