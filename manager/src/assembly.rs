//! Puts the services of a manager together, and starts the work that runs beside them.

mod middleware;

use std::sync::Arc;

use proto::account::accounts_server::AccountsServer;
use proto::backup::backups_server::BackupsServer;
use proto::image::images_server::ImagesServer;
use proto::lease::leases_server::LeasesServer;
use proto::network::confirmations_server::ConfirmationsServer;
use proto::network::diagnosis_server::DiagnosisServer;
use proto::network::directory_server::DirectoryServer;
use proto::network::keys_server::KeysServer;
use proto::network::policies_server::PoliciesServer;
use proto::network::questions_server::QuestionsServer;
use proto::notify::notifications_server::NotificationsServer;
use proto::oidc::providers_server::ProvidersServer;
use proto::oidc::sign_in_server::SignInServer;
use proto::operation::activities_server::ActivitiesServer;
use proto::operation::operations_server::OperationsServer;
use proto::peer::peers_server::PeersServer;
use proto::raft::liveness_server::LivenessServer;
use proto::recovery::recoveries_server::RecoveriesServer;
use proto::recovery::verifications_server::VerificationsServer;
use proto::requests::node_requests_server::NodeRequestsServer;
use proto::route::certificates_server::CertificatesServer;
use proto::source::image_updates_server::ImageUpdatesServer;
use proto::source::sources_server::SourcesServer;
use proto::source::webhooks_server::WebhooksServer;
use proto::standby::standbys_server::StandbysServer;
use proto::stats::stats_server::StatsServer;
use proto::stats::summaries_server::SummariesServer;
use proto::underlay::underlay_server::UnderlayServer;
use proto::upgrade::Piece;
use proto::upgrade::upgrades_server::UpgradesServer;
use proto::volume::volumes_server::VolumesServer;
use proto::wire::ca_server::CaServer;
use proto::wire::control_server::ControlServer;
use proto::wire::dispatcher_server::DispatcherServer;
use proto::wire::log_broker_server::LogBrokerServer;
use proto::wire::logs_server::LogsServer;
use proto::wire::node_ca_server::NodeCaServer;
use proto::wire::raft_membership_server::RaftMembershipServer;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::body::Body;
use tonic::service::{Routes, RoutesBuilder};
use tonic::transport::Channel;
use tower::ServiceExt as _;

use self::middleware::Middleware;
use crate::api::Control;
use crate::api::access::{Guard, MAX_REQUEST_BYTES, Tokens};
use crate::api::accounts::{self, Accounts, DashboardLink};
use crate::api::sign_in::{Providers, SignIn};
use crate::control::autoscaler::Autoscaler;
use crate::control::dispatcher::Dispatcher;
use crate::control::leader::ControlLoop;
use crate::features::ca::Ca;
use crate::features::cluster::membership::Membership;
use crate::features::copies::backups::finisher::Finisher;
use crate::features::copies::backups::pruner::Pruner;
use crate::features::copies::backups::service::Backups;
use crate::features::copies::backups::timetable::Timetable;
use crate::features::copies::backups::{checker, journal};
use crate::features::copies::executor::{self, Tools};
use crate::features::copies::inventory::surveyor::Surveyor;
use crate::features::copies::operations::service::Operations;
use crate::features::copies::operations::{janitor, link};
use crate::features::copies::recovery::inventory_rounds;
use crate::features::copies::recovery::service::Recoveries;
use crate::features::copies::standbys::failover::planner::Planner;
use crate::features::copies::standbys::failover::service::Leases;
use crate::features::copies::standbys::placer::Placer;
use crate::features::copies::standbys::refresher;
use crate::features::copies::standbys::service::Standbys;
use crate::features::copies::verification::request::Verifications;
use crate::features::copies::verification::schedule::VerificationSchedules;
use crate::features::copies::verification::sweeper::Sweeper;
use crate::features::delivery::checks::Checks;
use crate::features::delivery::commit_status::CommitStatus;
use crate::features::delivery::images::poller;
use crate::features::delivery::images::registries::Registries;
use crate::features::delivery::images::service::ImageUpdates;
use crate::features::delivery::job::Jobs;
use crate::features::delivery::results::SyncResults;
use crate::features::delivery::service::Sources;
use crate::features::delivery::syncs::Syncs;
use crate::features::delivery::timer;
use crate::features::delivery::webhook::Webhooks;
use crate::features::monitoring::notify::{self, Notifications};
use crate::features::monitoring::problems::Problems;
use crate::features::monitoring::stats::{self, Stats};
use crate::features::monitoring::summaries::Summaries;
use crate::features::network::diagnosis::Diagnosis;
use crate::features::network::directory::{Confirmations, Directory};
use crate::features::network::routes;
use crate::features::network::underlay::Underlay;
use crate::features::peers::Peers;
use crate::features::upgrades::{self, Link, Upgrades};
use crate::features::volumes::Volumes;
use crate::features::{images, stacks};
use crate::infra::audit::Audit;
use crate::infra::managers::Connections;
use crate::infra::nodes::liveness::{self, Liveness};
use crate::infra::nodes::logbroker::Logs;
use crate::infra::nodes::requests::{self, NodeRequests, Registry, Tunnels};
use crate::infra::nodes::sessions::Sessions;
use crate::infra::{caller, operation, reconcile};
use crate::{Config, control};

/// A client without a certificate can only request one, which takes some KiB.
const MAX_ANONYMOUS_REQUEST_BYTES: usize = 64 << 10;

/// The largest request about accounts has a certificate chain.
const MAX_ACCOUNT_REQUEST_BYTES: usize = 128 << 10;
/// Some providers' authorization codes have a few kilobytes.
const MAX_SIGN_IN_REQUEST_BYTES: usize = 16 << 10;

pub(crate) struct Services {
    pub tcp: Arc<Routes>,
    pub local: Routes,
    pub dashboard: DashboardLink,
    pub audit: Audit,
    pub problems: Problems,
}

#[derive(Default)]
pub(crate) struct Tasks {
    pub tracker: TaskTracker,
    pub stop: CancellationToken,
}

impl Tasks {
    /// Starts work that can be dropped at any point.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tracker.spawn(self.stop.clone().run_until_cancelled_owned(Box::pin(work)));
    }
}

/// The parts that several services share.
struct Builder<'a> {
    config: Config,
    tasks: &'a Tasks,
    routes: RoutesBuilder,
    connections: Connections,
    /// Logs, tunnels and statistics have connections of their own, so that their data do not delay the other calls between managers.
    bulk: Connections,
    registry: Arc<Registry>,
    tunnels: Arc<Tunnels>,
    copies: link::Link,
    operations: Tools,
    sessions: Arc<Sessions>,
    stats: Arc<Stats>,
    problems: Problems,
    confirmations: Arc<Confirmations>,
    audit: Audit,
    ca: Ca,
    jobs: Jobs,
    checks: Arc<Checks>,
    registries: Arc<Registries>,
}

pub(crate) fn start(config: Config, tasks: &Tasks) -> Services {
    let store = config.store.clone();
    let (audit, write_audit_log) = Audit::new(store.clone(), config.node.clone());
    tasks.spawn(write_audit_log);

    let bulk = Connections::new(Arc::clone(&config.dial));
    let registry = Arc::<Registry>::default();
    let tunnels =
        Tunnels::new(config.node.clone(), store.clone(), registry.clone(), bulk.clone(), tasks.stop.clone());
    let tunnels = Arc::new(tunnels);
    let copies = link::Link::new(store.clone(), tunnels.clone());
    let logs =
        Logs::new(config.node.clone(), store.clone(), registry.clone(), bulk.clone(), tasks.stop.clone());
    let stats = Arc::<Stats>::default();
    let problems = Problems::new(store.clone(), Arc::clone(&stats));
    let mut builder = Builder {
        tasks,
        routes: RoutesBuilder::default(),
        connections: Connections::new(Arc::clone(&config.dial)),
        bulk,
        registry,
        tunnels,
        operations: Tools::new(copies.clone(), logs),
        copies,
        sessions: Arc::default(),
        stats,
        problems: problems.clone(),
        confirmations: Arc::default(),
        audit,
        ca: Ca::new(store.clone(), config.clock.clone(), Arc::clone(&config.signers)),
        jobs: Jobs::default(),
        checks: Arc::new(Checks::new(store.clone())),
        registries: Arc::new(Registries::new(config.own_daemon.clone())),
        config,
    };
    let loops = control_loops(&builder);
    tasks.tracker.spawn(control::leader::run(store.clone(), store.clock(), loops, tasks.stop.clone()));

    let (guard, dashboard) = builder.add_accounts();
    builder.add_images_and_peers();
    let (logs, diagnosis) = builder.add_services_for_clients();
    builder.add_services_for_data();
    builder.add_services_for_delivery();
    let middleware = Arc::new(Middleware { guard, store });
    let local = middleware.wrap(builder.routes.clone().routes());
    builder.routes.add_service(LogBrokerServer::new(logs)).add_service(QuestionsServer::new(diagnosis));

    let audit = builder.audit.clone();
    let jobs = builder.jobs.clone();
    let tcp = Arc::new(middleware.wrap(builder.with_services_for_nodes()));
    jobs.connect(&tcp);
    Services { tcp, local, dashboard, audit, problems }
}

impl Builder<'_> {
    fn add_accounts(&mut self) -> (Guard, DashboardLink) {
        let store = &self.config.store;
        let (revoked, revocations) = watch::channel(());
        let (changed, settings) = watch::channel(None);
        self.tasks.spawn(accounts::announce_changes(store.clone(), revoked, changed));
        let dashboard = DashboardLink { settings, served: watch::Sender::default() };
        let accounts = Accounts::new(store.clone(), self.audit.clone(), dashboard.served.subscribe());
        let providers = Providers { store: store.clone() };
        let sign_in = SignIn::new(store.clone(), self.audit.clone());

        self.routes
            .add_service(AccountsServer::new(accounts).max_decoding_message_size(MAX_ACCOUNT_REQUEST_BYTES))
            .add_service(ProvidersServer::new(providers).max_decoding_message_size(MAX_ACCOUNT_REQUEST_BYTES))
            .add_service(SignInServer::new(sign_in).max_decoding_message_size(MAX_SIGN_IN_REQUEST_BYTES));

        let tokens = Tokens { store: store.clone(), revocations };
        (Guard::new(self.config.cluster.clone(), tokens, self.audit.clone()), dashboard)
    }

    fn add_images_and_peers(&mut self) {
        let store = &self.config.store;
        let images = Arc::new(images::Images {
            own: self.config.node.clone(),
            store: store.clone(),
            tunnels: self.tunnels.clone(),
            own_images: self.config.own_images.take(),
        });
        let peers = Peers { store: store.clone(), tunnels: self.tunnels.clone(), images: images.clone() };
        let recoveries = Recoveries { store: store.clone(), images: images.clone() };

        self.routes
            .add_service(ImagesServer::from_arc(images))
            .add_service(RecoveriesServer::new(recoveries))
            .add_service(PeersServer::new(peers).max_decoding_message_size(requests::MAX_MESSAGE_BYTES));
    }

    /// Returns the two that nodes call as well.
    fn add_services_for_clients(&mut self) -> (Logs, Diagnosis) {
        let Config { store, node, clock, signers, .. } = &self.config;
        let registry = self.registry.clone();
        let sessions = self.sessions.clone();
        let control = Control::new(store.clone(), clock.clone(), Arc::clone(signers));
        let diagnosis = Diagnosis::new(
            node.clone(),
            store.clone(),
            sessions.clone(),
            registry.clone(),
            self.connections.clone(),
        );
        let logs = self.operations.logs.clone();
        let tunnels = self.tunnels.clone();
        let surveyor = Surveyor::new(tunnels.clone());
        let control = control.with_nodes(surveyor.clone(), self.copies.clone());
        let upgrades =
            Upgrades { store: store.clone(), link: Link(tunnels.clone()), audit: self.audit.clone() };
        let requests =
            NodeRequests { store: store.clone(), sessions, registry, tunnels, audit: self.audit.clone() };
        self.routes
            .add_service(KeysServer::new(control.clone()))
            .add_service(CertificatesServer::new(control.clone()))
            .add_service(PoliciesServer::new(control.clone()))
            .add_service(ControlServer::new(control).max_decoding_message_size(MAX_REQUEST_BYTES))
            .add_service(SummariesServer::new(Summaries::new(store.clone(), self.problems.clone())))
            .add_service(
                NotificationsServer::new(Notifications::new(store.clone()))
                    .max_decoding_message_size(Notifications::MAX_MESSAGE_BYTES),
            )
            .add_service(LogsServer::new(logs.clone()))
            .add_service(DiagnosisServer::new(diagnosis.clone()))
            .add_service(VolumesServer::new(Volumes { store: store.clone(), surveyor }))
            .add_service(UpgradesServer::new(upgrades).max_decoding_message_size(Piece::MAX_MESSAGE_BYTES))
            .add_service(
                NodeRequestsServer::new(requests).max_decoding_message_size(requests::MAX_MESSAGE_BYTES),
            )
            .add_service(
                CaServer::new(self.ca.clone()).max_decoding_message_size(MAX_ANONYMOUS_REQUEST_BYTES),
            );
        (logs, diagnosis)
    }

    /// The services for copies of volumes.
    fn add_services_for_data(&mut self) {
        let surveyor = Surveyor::new(self.tunnels.clone());
        let backups = Backups { store: self.config.store.clone(), link: self.copies.clone() };
        self.routes
            .add_service(BackupsServer::new(backups).max_decoding_message_size(Backups::MAX_MESSAGE_BYTES));
        self.routes.add_service(VerificationsServer::new(Verifications(self.config.store.clone())));

        let activities = self.operations.activities.clone();
        let operations = Operations {
            store: self.config.store.clone(),
            link: self.copies.clone(),
            surveyor,
            activities: activities.clone(),
            connections: self.connections.clone(),
        };
        self.routes
            .add_service(OperationsServer::new(operations).max_decoding_message_size(MAX_REQUEST_BYTES));
        self.routes.add_service(ActivitiesServer::new(activities));

        let standbys = Standbys { store: self.config.store.clone(), link: self.copies.clone() };
        self.routes.add_service(StandbysServer::new(standbys).max_decoding_message_size(MAX_REQUEST_BYTES));
    }

    /// The services for sources in Git and for newer images.
    fn add_services_for_delivery(&mut self) {
        let store = &self.config.store;
        let sources = Sources::new(store.clone(), self.jobs.clone(), self.checks.clone(), self.audit.clone());
        let webhooks =
            Webhooks { store: store.clone(), checks: self.checks.clone(), audit: self.audit.clone() };
        let updates = ImageUpdates { store: store.clone(), registries: self.registries.clone() };

        self.tasks.spawn(self.checks.clone().run());
        self.routes
            .add_service(SourcesServer::new(sources).max_decoding_message_size(MAX_REQUEST_BYTES))
            .add_service(WebhooksServer::new(webhooks).max_decoding_message_size(Webhooks::MAX_MESSAGE_BYTES))
            .add_service(
                ImageUpdatesServer::new(updates).max_decoding_message_size(MAX_ACCOUNT_REQUEST_BYTES),
            );
    }

    fn with_services_for_nodes(self) -> Routes {
        let Self { config, tasks, mut routes, connections, bulk, sessions, stats, confirmations, ca, .. } =
            self;
        let Config { store, node, ping, own_daemon, .. } = config;
        let liveness = Arc::new(Liveness::default());
        let (dispatcher, dispatcher_tasks) =
            Dispatcher::new(store.clone(), Arc::clone(&sessions), Arc::clone(&liveness));
        let underlay = Underlay::new(store.clone(), Arc::clone(&sessions));
        let peers = Arc::clone(&underlay.fanout);
        let (directory, directory_tasks) =
            Directory::new(store.clone(), sessions, node.clone(), connections.clone(), confirmations);
        let leases = Leases::new(store.clone());
        let reports = stats::Receiver::new(store.clone(), Arc::clone(&stats));
        routes
            .add_service(DispatcherServer::new(dispatcher).max_decoding_message_size(MAX_REQUEST_BYTES))
            .add_service(DirectoryServer::new(directory))
            .add_service(UnderlayServer::new(underlay).max_decoding_message_size(Underlay::MAX_MESSAGE_BYTES))
            .add_service(LeasesServer::new(leases).max_decoding_message_size(Leases::MAX_MESSAGE_BYTES))
            .add_service(ConfirmationsServer::new(directory_tasks.receiver))
            .add_service(
                StatsServer::from_arc(Arc::clone(&reports))
                    .max_decoding_message_size(stats::Receiver::MAX_MESSAGE_BYTES),
            )
            .add_service(NodeCaServer::new(ca).max_decoding_message_size(MAX_ANONYMOUS_REQUEST_BYTES))
            .add_service(RaftMembershipServer::new(Membership::new(store.clone())))
            .add_service(LivenessServer::new(liveness::Listener(Arc::clone(&liveness))))
            .add_service(store.raft_service(caller::sender));

        tasks.spawn(stats.run(store.clone()));
        tasks.spawn(reports.relay_reports(node, bulk));
        let stop = tasks.stop.clone();
        tasks.tracker.spawn(async move { dispatcher_tasks.run(&stop).await });
        let stop = tasks.stop.clone();
        tasks.tracker.spawn(async move {
            tokio::join!(
                directory_tasks.fanout.run(&stop),
                directory_tasks.sender.run(&stop),
                peers.run(&stop)
            )
        });
        let stop = tasks.stop.clone();
        tasks.tracker.spawn(async move { liveness.run(&store, &connections, &*ping, &stop).await });
        own_daemon.into_iter().fold(routes.routes(), with_node_api)
    }
}

/// Passes the calls about this node to its daemon. The access table admits only a few of them.
fn with_node_api(routes: Routes, daemon: Channel) -> Routes {
    let forward = move |request: axum::extract::Request| async move {
        let request = images::Lookup::pass_on_stacks(request);
        let answer = daemon.oneshot(request.map(Body::new)).await;
        answer.unwrap_or_else(|_| Status::unavailable("this manager's daemon does not answer").into_http())
    };
    routes.into_axum_router().route("/swarm.node.v1.Node/{call}", axum::routing::post(forward)).into()
}

/// The loops that run on the leader only.
fn control_loops(parts: &Builder<'_>) -> Vec<ControlLoop> {
    let store = parts.config.store.clone();
    let stats = Arc::clone(&parts.stats);
    let problems = parts.problems.clone();
    let confirmations = Arc::clone(&parts.confirmations);
    let surveyor = Surveyor::new(Arc::clone(&parts.tunnels));
    let link = Link(parts.tunnels.clone());
    let copies = parts.copies.clone();

    let roles = ControlLoop::new(control::rolemanager::NAME, move |context| {
        control::rolemanager::run(context, store.membership())
    });
    let rollouts = ControlLoop::new("rollouts", |context| reconcile::run(context, stacks::Rollouts));
    let one_offs = ControlLoop::new("one-off reaper", |context| {
        let leader_since = context.clock.now();
        reconcile::run(context, stacks::OneOffReaper { leader_since })
    });
    let holders = ControlLoop::new("image holders", |context| reconcile::run(context, images::Holders));
    let autoscaler = ControlLoop::new("autoscaler", move |context| {
        reconcile::run(context, Autoscaler(Arc::clone(&stats)))
    });
    let certificates = ControlLoop::new("route certificates", |context| {
        let wall_clock = context.store.wall_clock();
        reconcile::run(context, routes::Certificates { wall_clock })
    });
    let acme = ControlLoop::new("ACME", move |context| {
        let orders = Box::pin(routes::orders::run(context.clone(), Arc::clone(&confirmations)));
        let renewal_info = Box::pin(routes::renewal_info::run(context.clone()));
        let revocations = Box::pin(routes::revocations::run(context));
        // As one task, they cost one wake-up for each commit.
        async move {
            tokio::join!(orders, renewal_info, revocations);
        }
    });
    let inventories = ControlLoop::new("inventories", move |context| {
        inventory_rounds::run(context, surveyor.clone(), copies.clone())
    });
    let notifier = ControlLoop::new("notifier", move |context| notify::run(context, problems.clone()));
    let upgrader = ControlLoop::new("upgrade", move |context| upgrades::run(context, link.clone()));

    control::leader::control_loops()
        .into_iter()
        .chain([roles, rollouts, one_offs, holders, autoscaler, certificates])
        .chain([acme, inventories, notifier, upgrader])
        .chain(loops_for_data(parts))
        .chain(loops_for_delivery(parts))
        .chain(loops_for_backups(parts))
        .chain(loops_for_standbys(parts.copies.clone()))
        .collect()
}

fn loops_for_delivery(parts: &Builder<'_>) -> [ControlLoop; 2] {
    let syncs = Syncs { store: parts.config.store.clone(), jobs: parts.jobs.clone() };
    let checks = parts.checks.clone();
    let registries = parts.registries.clone();

    let sources = ControlLoop::new("sources", move |context| {
        let timer = Box::pin(timer::run(context.clone(), checks.clone()));
        let syncs = Box::pin(operation::run(context.clone(), syncs.clone()));
        let statuses = Box::pin(operation::run(context.clone(), CommitStatus(context.store.clone())));
        let images = Box::pin(poller::run(context, registries.clone()));
        // As one task, they cost one wake-up for each commit.
        async move {
            tokio::join!(timer, syncs, statuses, images);
        }
    });
    [sources, ControlLoop::new("sync results", |context| reconcile::run(context, SyncResults))]
}

/// The leader's loops for copies of volumes.
fn loops_for_data(parts: &Builder<'_>) -> Vec<ControlLoop> {
    let tools = parts.operations.clone();
    let link = parts.copies.clone();
    vec![
        ControlLoop::new("volume operations", move |context| executor::run(context, tools.clone())),
        ControlLoop::new("janitor", move |context| janitor::run(context, link.clone())),
    ]
}

pub(crate) fn loops_for_standbys(link: link::Link) -> [ControlLoop; 3] {
    [
        ControlLoop::new("standbys", |context| reconcile::run(context, Placer)),
        ControlLoop::new("refreshes", move |context| refresher::run(context, link.clone())),
        ControlLoop::new("failover", |context| reconcile::run(context, Planner)),
    ]
}

fn loops_for_backups(parts: &Builder<'_>) -> Vec<ControlLoop> {
    let store = &parts.config.store;
    let locks = &parts.operations.repository_locks;
    let finisher = Finisher { store: store.clone(), locks: locks.clone(), tunnels: parts.tunnels.clone() };
    let pruner = Pruner { store: store.clone(), link: parts.copies.clone(), locks: locks.clone() };
    let locks = locks.clone();

    vec![
        ControlLoop::new("backups", |context| reconcile::run(context, Timetable)),
        ControlLoop::new("backup finisher", move |context| operation::run(context, finisher.clone())),
        ControlLoop::new("backup pruner", move |context| operation::run(context, pruner.clone())),
        ControlLoop::new("backup checker", move |context| checker::run(context, locks.clone())),
        ControlLoop::new("backup journal", journal::run),
        ControlLoop::new("verifications", |context| reconcile::run(context, VerificationSchedules)),
        ControlLoop::new("sandbox sweeper", |context| reconcile::run(context, Sweeper)),
    ]
}
