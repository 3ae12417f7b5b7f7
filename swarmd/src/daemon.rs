//! Runs the daemon until SIGTERM: the engine, the node's part in a swarm, and the socket for clients.

use std::fs::{File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use engine::conditions::Conditions;
use engine::dns::standby::takeover::Takeover;
use engine::image::{AutoPrune, Images};
use engine::network::{Cause, Networks, published_ports};
use engine::runtime::containerd::Containerd;
use engine::runtime::selinux;
use engine::{Engine, Handles, Owner};
use identity::CertificateDir;
use identity::peer_port::PeerPort;
use identity::server::serve_local;
use netdriver::Netdriver;
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use proto::model::{Port, Protocol};
use proto::with_causes;
use tokio::net::{TcpListener, UnixListener};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tower::util::BoxCloneService;

use crate::config::{Settings, Switch};
use crate::dns_standby::{DnsStandby, standby_paths};
use crate::docker_listeners::{DockerApi, TunnelApi};
use crate::info::Machine;
use crate::legacy::StoredSockets;
use crate::local_api::LocalApi;
use crate::local_router::LocalRouter;
use crate::manager_availability::ManagerAvailability;
use crate::membership::{Actor, Membership};
use crate::snapshot::Snapshots;
use crate::swarm::Context;
use crate::systemd::{self, Cgroups, ContainersUnit};
use crate::upgrade::UpgradeApi;
use crate::{check, metrics_server, port_status, record, shutdown, sockets};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Serve,
    /// Adopt the containers of an earlier daemon, only to stop them.
    ShutDown,
}

#[tokio::main]
pub async fn run(settings: Settings, purpose: Purpose) -> Result<()> {
    if purpose == Purpose::ShutDown && shutdown::is_complete(&settings) {
        return Ok(());
    }
    // One provider for every TLS library in the process; a second call would only find the first.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let terminated = CancellationToken::new();
    let mut signals = JoinSet::new();
    signals.spawn(await_signal(terminated.clone())?);
    Box::pin(run_until(terminated, settings, purpose, StoredSockets::receive())).await
}

async fn run_until(
    terminated: CancellationToken,
    settings: Settings,
    purpose: Purpose,
    dns_sockets: StoredSockets,
) -> Result<()> {
    let _locks = claim_roots(&settings, purpose)?;
    let earlier_dns = (Takeover::begin(&standby_paths(&settings).directory).await, dns_sockets);
    let socket = sockets::listen(&settings.socket).await?;
    sockets::share(&settings.socket, settings.group.as_deref())?;
    let docker_api = DockerApi::listen(&settings).await?;
    let tunnel_api = TunnelApi::listen(&settings).await?;
    let upgrade_api = UpgradeApi::listen(&settings).await?;
    let port_status = listen("port-status-addr", settings.port_status_addr).await?;
    let metrics = listen("metrics-addr", settings.metrics_addr).await?;
    let cgroups = delegated_cgroups().await;
    let proxy = proxy_config(&settings, cgroups.as_ref());
    let starting = Box::pin(start_containerd(&settings, docker_api.as_ref(), cgroups));
    let Some(containerd) = terminated.run_until_cancelled(starting).await else { return Ok(()) };
    let containerd = Arc::new(containerd?);
    let netdriver = Arc::new(open_network(&settings).await?);
    let mut warnings = check::examine(&netdriver, &containerd).await?;
    // The engine ends after its clients.
    let stop_engine = CancellationToken::new();
    let (networks, engine_work) = start_networks(&netdriver, &proxy, earlier_dns, &stop_engine);
    let dns_standby = DnsStandby::start(&networks, standby_paths(&settings), proxy.cgroup.clone());
    let engine =
        Engine::open(containerd.clone(), &networks, &settings.data_root, &settings.buildkit_host).await?;
    warnings.extend(engine::local_damage::warnings(&settings.data_root));
    let machine = Arc::new(machine(&settings, containerd.clone(), warnings, &engine));
    let (manager_availability, manager) = watch::channel(ManagerAvailability::Starting);
    let context = context(&settings, &engine, &netdriver, manager_availability);
    let stop = CancellationToken::new();
    let snapshots = Snapshots::new(context.scratch_dir(), stop.clone());
    let (mut actor, membership) = Actor::new(Arc::new(context));
    // Clients that connect meanwhile wait, so that they see the node as it is once it has started.
    let _ = terminated.run_until_cancelled(Box::pin(actor.resume())).await;
    networks.claims().finish_start();

    let mut tasks = JoinSet::new();
    tasks.spawn(actor.run(stop.clone()));
    spawn_maintenance(&mut tasks, &settings, &engine, &membership, &stop);
    let serves = serves_port(netdriver.clone(), networks.proxy().clone(), membership.clone());
    tasks.extend(port_status.map(|it| port_status::serve(it, serves, stop.clone())));
    let serve_metrics = |it| metrics_server::serve(it, engine.clone(), membership.clone(), stop.clone());
    tasks.extend(metrics.map(serve_metrics));
    let api = LocalApi::new(membership.clone(), &engine, netdriver.clone(), machine, snapshots.clone());
    let router = LocalRouter::new(api, manager);
    tasks.spawn(serve(socket, router.clone(), stop.clone()));
    tasks.extend(docker_api.map(|api| api.serve(router, engine.clone(), stop.clone())));
    tasks.spawn(tunnel_api.serve(engine.clone(), stop.clone()));
    tasks.spawn(upgrade_api.serve(membership.clone(), stop.clone()));

    let shuts_down = purpose == Purpose::ShutDown || until_terminated(&settings, &terminated).await;
    if shuts_down {
        shutdown::stop_containers(&membership, &engine).await;
    }
    // The overlays' names go with the worker, so all queries are left to the standby from here on.
    dns_standby.hand_over().await;
    networks.resolver().pause(Owner::User).await;
    stop.cancel();
    while tasks.join_next().await.is_some() {}
    snapshots.wait().await;
    end_engine(&engine, &stop_engine, engine_work).await;
    containerd.shutdown().await;
    let _ = std::fs::remove_file(&settings.socket);
    if shuts_down { shutdown::remove_networks(&netdriver, &proxy).await } else { Ok(()) }
}

/// The containers keep running.
async fn end_engine(engine: &Engine, stop: &CancellationToken, work: JoinSet<()>) {
    engine.containers.shutdown().await;
    engine.volumes.shutdown();
    stop.cancel();
    work.join_all().await;
}

/// Locks both directories, and refuses the data of a newer release before anything is changed.
fn claim_roots(settings: &Settings, purpose: Purpose) -> Result<[Flock<File>; 2]> {
    let remedy = match purpose {
        Purpose::Serve => "give this one its own",
        Purpose::ShutDown => "stop that one first",
    };
    let locks =
        [lock("data-root", &settings.data_root, remedy)?, lock("exec-root", &settings.exec_root, remedy)?];
    if let Err(error @ record::Error::NewerFormat { .. }) = record::load(&settings.data_root) {
        return Err(error.into());
    }
    worker::check_format(&settings.data_root)?;
    Ok(locks)
}

/// Reports that the daemon is ready, and waits for the signal to stop. Returns whether the containers must stop too.
async fn until_terminated(settings: &Settings, terminated: &CancellationToken) -> bool {
    tracing::info!(socket = %settings.socket.display(), "swarmd is ready");
    systemd::notify_ready();
    terminated.cancelled().await;
    if let Some(unit) = ContainersUnit::find()
        && unit.is_stopping().await
    {
        return true;
    }
    tracing::info!("swarmd is stopping; its tasks keep running");
    false
}

fn context(
    settings: &Settings,
    engine: &Engine,
    netdriver: &Arc<Netdriver>,
    manager_availability: watch::Sender<ManagerAvailability>,
) -> Context {
    let key_name = format!("swarmd:{}", crate::machine::id(&settings.exec_root));
    Context {
        settings: settings.clone(),
        certificates: CertificateDir::new(&settings.data_root).with_keyring(key_name),
        engine: engine.clone(),
        netdriver: netdriver.clone(),
        peer_port: PeerPort::default(),
        manager_availability,
    }
}

async fn listen(flag: &str, addr: Option<SocketAddr>) -> Result<Option<TcpListener>> {
    let Some(addr) = addr else { return Ok(None) };
    TcpListener::bind(addr).await.map(Some).with_context(|| format!("cannot listen on --{flag} {addr}"))
}

fn serves_port(
    netdriver: Arc<Netdriver>,
    proxy: proxy::Proxy,
    membership: Membership,
) -> impl Fn(Port) -> bool {
    move |port| {
        let has_routes = port.protocol == Protocol::Tcp && proxy.serves(port.number);
        (has_routes || netdriver.ports.serves(published_ports::port(port))) && !membership.status().is_drained
    }
}

fn await_signal(terminated: CancellationToken) -> Result<impl Future<Output = ()>> {
    let mut term = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = term.recv() => {}
            _ = interrupt.recv() => {}
        }
        terminated.cancel();
    })
}

async fn delegated_cgroups() -> Option<Cgroups> {
    ContainersUnit::find()?.cgroups().await
}

fn proxy_config(settings: &Settings, delegated: Option<&Cgroups>) -> proxy::Config {
    proxy::Config {
        socket: settings.exec_root.join("proxy.sock"),
        directory: settings.data_root.join("proxy"),
        cgroup: delegated.map(Cgroups::runtime_directory),
    }
}

fn start_networks(
    netdriver: &Arc<Netdriver>,
    proxy: &proxy::Config,
    (takeover, stored): (Takeover, StoredSockets),
    stop: &CancellationToken,
) -> (Networks, JoinSet<()>) {
    let (networks, reconciling) = Networks::new(netdriver.clone(), Owner::User, stop.clone());
    let inheriting = networks.resolver().inherit(takeover.with(stored.claim()));
    let inheriting = stop.clone().run_until_cancelled_owned(inheriting);
    let supervising =
        stop.clone().run_until_cancelled_owned(networks.proxy().clone().supervise(proxy.clone()));
    (networks, JoinSet::from_iter([async { _ = tokio::join!(reconciling, supervising, inheriting) }]))
}

async fn start_containerd(
    settings: &Settings,
    docker_api: Option<&DockerApi>,
    delegated: Option<Cgroups>,
) -> Result<Containerd> {
    check::require_programs(settings).await?;
    let logger = std::env::current_exe().context("cannot find this program")?.with_file_name("swarm-logger");

    let (containers, containerd_cgroup) =
        delegated.map(|cgroups| (cgroups.containers, cgroups.runtime)).unzip();
    let cgroup_parent = settings.cgroup_parent.clone().or(containers);
    let config = engine::runtime::Config {
        containerd: settings.containerd.clone(),
        runtime_binary: settings.oci_runtime.clone(),
        selinux: match settings.selinux {
            None => selinux::Mode::Auto,
            Some(Switch::On) => selinux::Mode::On,
            Some(Switch::Off) => selinux::Mode::Off,
        },
        cgroup_parent: cgroup_parent.unwrap_or_else(|| engine::runtime::DEFAULT_CGROUP_PARENT.into()),
        containerd_cgroup,
        insecure_registries: settings.insecure_registries.clone(),
        registry_mirrors: settings.registry_mirrors.clone(),
        socket: Some(settings.socket.clone()),
        docker_socket: docker_api.map(|api| api.path().into()),
        ..engine::runtime::Config::new(&settings.data_root, &settings.exec_root, logger)
    };
    if let Some(socket) = &settings.containerd {
        tracing::info!(socket = %socket.display(), "swarmd waits for containerd to answer");
    }
    systemd::notify_status("Waiting for containerd");
    Containerd::start(config).await.with_context(|| match &settings.containerd {
        Some(socket) => format!("cannot start the container runtime with --containerd {}", socket.display()),
        None => "cannot start the container runtime".to_owned(),
    })
}

/// Starts the work that watches the machine and keeps its disk from filling up.
fn spawn_maintenance(
    tasks: &mut JoinSet<()>,
    settings: &Settings,
    engine: &Engine,
    membership: &Membership,
    stop: &CancellationToken,
) {
    tasks.spawn(monitor_backends(engine.clone(), membership.clone(), stop.clone()));
    tasks.spawn(monitor_apparmor(engine.clone(), stop.clone()));
    tasks.spawn(monitor(engine.for_tasks.conditions.clone(), settings.data_root.clone(), stop.clone()));
    if settings.auto_prune == Switch::On {
        tasks.spawn(auto_prune(engine.clone(), settings.data_root.clone(), stop.clone()));
    }
    if let Some(threshold) = settings.image_gc_threshold {
        tasks.spawn(collect_images(settings, threshold, engine.images.clone(), stop.clone()));
    }
}

async fn monitor(conditions: Conditions, data_root: PathBuf, stop: CancellationToken) {
    stop.run_until_cancelled(Box::pin(conditions.monitor(&data_root))).await;
}

async fn monitor_apparmor(engine: Engine, stop: CancellationToken) {
    stop.run_until_cancelled(Box::pin(engine.monitor_apparmor())).await;
}

/// Without a manager, silent tasks are expected, and the condition would only linger after its return.
async fn monitor_backends(engine: Engine, membership: Membership, stop: CancellationToken) {
    let Handles { conditions, networks, .. } = &engine.for_tasks;
    let are_silent = || async {
        let subtractions = networks.subtractions().await;
        subtractions.iter().any(|it| it.cause != Cause::Withdrawn) && membership.status().has_manager
    };
    stop.run_until_cancelled(
        conditions.monitor_check(proto::model::NodeCondition::SilentBackends, are_silent),
    )
    .await;
}

async fn auto_prune(engine: Engine, data_root: PathBuf, stop: CancellationToken) {
    stop.run_until_cancelled(AutoPrune::new(engine.images).run(&engine.builder, &data_root)).await;
}

/// Removes unused images while the disk is fuller than `threshold`, in percent, until `stop`.
fn collect_images(
    settings: &Settings,
    threshold: u8,
    images: Images,
    stop: CancellationToken,
) -> impl Future<Output = ()> + Send + use<> {
    let data_root = settings.data_root.clone();
    async move {
        let collecting = images.collect_garbage(threshold, move || engine::image::disk_use(&data_root));
        let _ = stop.run_until_cancelled(collecting).await;
    }
}

async fn open_network(settings: &Settings) -> Result<Netdriver> {
    let mut config = netdriver::Config {
        vxlan_checksum_offload: settings.vxlan_checksum_offload == Switch::On,
        mtu: settings.mtu,
        ..netdriver::Config::new(settings.netns_dir())
    };
    if !settings.metadata_addresses.is_empty() {
        config.metadata_addresses.clone_from(&settings.metadata_addresses);
    }
    if !settings.address_pools.is_empty() {
        config.gateway_pools.clone_from(&settings.address_pools);
    }
    Netdriver::open(config).await.context("cannot use this machine's networking")
}

fn machine(
    settings: &Settings,
    containerd: Arc<Containerd>,
    warnings: Vec<String>,
    engine: &Engine,
) -> Machine {
    let description =
        worker::description::describe(&settings.hostname, Default::default(), None, String::new());
    Machine {
        hostname: settings.hostname.clone(),
        labels: settings.labels.iter().map(|(key, value)| format!("{key}={value}")).collect(),
        containerd,
        data_root: settings.data_root.display().to_string(),
        architecture: description.platform.architecture.clone(),
        kernel: nix::sys::utsname::uname()
            .map(|name| name.release().to_string_lossy().into_owned())
            .unwrap_or_default(),
        nano_cpus: description.nano_cpus,
        memory_bytes: description.memory_bytes,
        warnings,
        conditions: engine.for_tasks.conditions.clone(),
    }
}

fn private_dir(path: &Path) -> Result<()> {
    let shown = path.display();
    std::fs::create_dir_all(path).with_context(|| format!("cannot make directory {shown}"))?;
    // Other users may open sockets in it whose path they know, but not list the directory.
    std::fs::set_permissions(path, Permissions::from_mode(0o711))
        .with_context(|| format!("cannot set the mode of {shown}"))
}

/// Creates the directory and locks it for this daemon. The kernel releases the lock when the daemon ends, however that happens.
fn lock(flag: &str, dir: &Path, remedy: &str) -> Result<Flock<File>> {
    private_dir(dir)?;
    let path = dir.join("swarmd.lock");
    let file = File::options().create(true).truncate(false).write(true).open(&path);
    let file = file.with_context(|| format!("cannot open {}", path.display()))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, error)| match error {
        Errno::EWOULDBLOCK => {
            let dir = dir.display();
            anyhow!("--{flag} {dir}: another daemon uses it; {remedy}")
        }
        error => anyhow!("cannot lock {}: {error}", path.display()),
    })
}

async fn serve(socket: UnixListener, router: LocalRouter, stop: CancellationToken) {
    let server = serve_local(socket, BoxCloneService::new(router));
    // Does not wait for open requests: some clients wait for something that may never happen.
    if let Some(Err(error)) = stop.run_until_cancelled(server).await {
        tracing::error!(error = %with_causes(&error), "the socket for clients has failed");
    }
}
