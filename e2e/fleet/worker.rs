//! A simulated worker: joins the swarm and keeps a session, with the streams and time limits of a real one.

mod directory;
mod tasks;

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use backon::{BackoffBuilder as _, ExponentialBuilder};
use identity::issuance::{CertificateRequest, request_certificate};
use identity::{JoinToken, NodeCertificate, NodeIdentity, PrivateKey, RootCertificate, dial, tls};
use ipnet::Ipv4Net;
use parking_lot::Mutex;
use proto::Heartbeats;
use proto::capabilities::{self, Capabilities};
use proto::model::{Availability, EngineDescription, NodeDescription, Platform};
use proto::requests::WatchRequest;
use proto::requests::node_requests_client::NodeRequestsClient;
use proto::wire::SessionRequest;
use proto::wire::dispatcher_client::DispatcherClient;
use rustls::ClientConfig;
use tokio::net::TcpSocket;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tonic::Streaming;
use tonic::transport::Channel;

use self::directory::Directory;
use self::tasks::Tasks;

/// The fleet's host answers at all these addresses, to pings too.
pub const ADDRESSES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 14);
/// The first workers have this engine label, which confines the large overlay to them.
pub const OVERLAY_LABEL: &str = "large-overlay";
const OVERLAY_NODES: usize = 1000;

pub const MESSAGE_BYTES: usize = 64 << 20;
const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(50), Duration::from_secs(2));
const PROBE_PERIOD: Duration = Duration::from_millis(100);
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);
const HEARTBEAT_TIMEOUT: (Duration, Duration) = (Duration::from_millis(2500), Duration::from_secs(10));

pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The managers' addresses, the root certificate and the token with which workers join.
pub struct Swarm {
    pub managers: Vec<SocketAddr>,
    pub root: RootCertificate,
    pub token: JoinToken,
    pub joins: Semaphore,
}

pub struct Worker {
    number: usize,
    pub state: Mutex<State>,
    pub tasks_changed: Notify,
    pub directory_changed: Notify,
}

#[derive(Default)]
pub struct State {
    /// The id of the node; empty before its first session.
    pub node: String,
    /// Set while there is a session.
    pub manager: Option<SocketAddr>,
    pub last_error: String,
    reconnect_window: Duration,
    pub tasks: Tasks,
    pub directory: Directory,
    pub counts: Counts,
}

/// The events of one step.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub lost_sessions: usize,
    pub heartbeats: usize,
    pub slowest_heartbeat: Duration,
    pub slowest_probe: Duration,
    /// Messages with assignments or with the directory.
    pub messages: usize,
    /// A task counts each time that it is sent.
    pub received_tasks: usize,
    pub received_endpoints: usize,
    pub new_tasks: usize,
    pub started_tasks: usize,
}

impl Counts {
    pub fn merge(self, other: Self) -> Self {
        Self {
            lost_sessions: self.lost_sessions + other.lost_sessions,
            heartbeats: self.heartbeats + other.heartbeats,
            slowest_heartbeat: self.slowest_heartbeat.max(other.slowest_heartbeat),
            slowest_probe: self.slowest_probe.max(other.slowest_probe),
            messages: self.messages + other.messages,
            received_tasks: self.received_tasks + other.received_tasks,
            received_endpoints: self.received_endpoints + other.received_endpoints,
            new_tasks: self.new_tasks + other.new_tasks,
            started_tasks: self.started_tasks + other.started_tasks,
        }
    }
}

pub struct Session<'a> {
    pub worker: &'a Worker,
    pub channel: Channel,
    pub id: String,
}

pub fn address(number: usize) -> Ipv4Addr {
    Ipv4Addr::from_bits(ADDRESSES.network().to_bits() + 1 + number as u32)
}

impl Worker {
    pub fn new(number: usize) -> Self {
        let (tasks_changed, directory_changed) = Default::default();
        Self { number, state: Mutex::default(), tasks_changed, directory_changed }
    }

    /// The probe sends frequent heartbeats, to measure how long its manager takes to answer. It ignores the reconnect
    /// window, and so is back before the crowd.
    pub fn is_probe(&self) -> bool {
        self.number == 0
    }

    /// Tries the managers in turn, and never returns.
    pub async fn run(self: Arc<Self>, swarm: Arc<Swarm>) {
        let (mut pauses, mut identity) = (RETRY.build(), None);
        for manager in swarm.managers.iter().cycle().skip(self.number % swarm.managers.len()) {
            let Err(error) = Box::pin(self.attempt(&swarm, *manager, &mut identity)).await;
            if self.note_failure(&error) {
                pauses = RETRY.build();
            } else if !self.is_probe() {
                let window = self.state.lock().reconnect_window;
                sleep(window.mul_f64(rand::random())).await;
            }
            backoff::sleep(&mut pauses).await;
        }
    }

    /// Returns whether a session has ended.
    fn note_failure(&self, error: &Error) -> bool {
        let mut state = self.state.lock();
        let had_session = state.manager.take().is_some();
        state.counts.lost_sessions += usize::from(had_session);
        state.last_error = error.to_string();
        had_session
    }

    async fn attempt(
        &self,
        swarm: &Swarm,
        manager: SocketAddr,
        identity: &mut Option<Arc<ClientConfig>>,
    ) -> Result<Infallible, Error> {
        let config = match identity {
            Some(config) => Arc::clone(config),
            None => Arc::clone(identity.insert(Box::pin(self.join(swarm, manager)).await?)),
        };
        let register = async {
            let channel = self.connect(manager, config).await?;
            let request =
                SessionRequest { description: Some((&self.describe()).into()), ..Default::default() };
            let mut messages = DispatcherClient::new(channel.clone()).session(request).await?.into_inner();
            let first = next(&mut messages).await?;
            let heartbeats = Heartbeats::new(channel.clone(), &first);
            self.state.lock().node = first.node.unwrap_or_default().id;
            Ok::<_, Error>((Session { worker: self, channel, id: first.session_id }, messages, heartbeats))
        };
        let (session, messages, heartbeats) = timeout(REGISTRATION_TIMEOUT, Box::pin(register)).await??;
        self.state.lock().manager = Some(manager);
        let ended = tokio::try_join!(
            discard(messages),
            session.send_heartbeats(heartbeats),
            session.watch_requests(),
            tasks::follow(&session),
            tasks::report(&session),
            tasks::report_stats(&session),
            directory::follow(&session),
            directory::confirm(&session),
        );
        ended.map(|(never, ..)| never)
    }

    async fn join(&self, swarm: &Swarm, manager: SocketAddr) -> Result<Arc<ClientConfig>, Error> {
        let _turn = swarm.joins.acquire().await?;
        let key = PrivateKey::generate()?;
        let request = key.signing_request()?;
        let request = CertificateRequest {
            request: &request,
            token: Some(&swarm.token),
            availability: Availability::Active,
        };
        let channel = self.connect(manager, tls::anonymous(&swarm.root)?).await?;
        let certificate = NodeCertificate::from_pem(&request_certificate(channel, &request).await?)?;
        Ok(tls::client(&NodeIdentity::new(certificate, key)?, &swarm.root)?)
    }

    async fn connect(&self, manager: SocketAddr, config: Arc<ClientConfig>) -> Result<Channel, Error> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((address(self.number), 0).into())?;
        let stream = socket.connect(manager).await?;
        stream.set_nodelay(true)?;
        let stream = TlsConnector::from(config).connect(tls::manager_name(), stream).await?;
        Ok(dial::channel_over(&manager.to_string(), stream, dial::Pings::Off)?)
    }

    fn describe(&self) -> NodeDescription {
        let labels = [
            (capabilities::LABEL.into(), Capabilities::OWN.to_string()),
            (OVERLAY_LABEL.into(), (self.number < OVERLAY_NODES).to_string()),
        ];
        let version = env!("CARGO_PKG_VERSION").into();
        NodeDescription {
            hostname: format!("worker{}", self.number),
            platform: Platform { architecture: std::env::consts::ARCH.into(), os: "linux".into() },
            nano_cpus: 64_000_000_000,
            memory_bytes: 256 << 30,
            engine: EngineDescription { version, labels: labels.into(), plugins: Vec::new() },
            tls: None,
            generic_resources: Default::default(),
        }
    }
}

impl Session<'_> {
    pub fn dispatcher(&self) -> DispatcherClient<Channel> {
        DispatcherClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES)
    }

    async fn send_heartbeats(&self, mut heartbeats: Heartbeats) -> Result<Infallible, Error> {
        let mut period = Duration::ZERO;
        loop {
            let (sent, limit) = (Instant::now(), period.clamp(HEARTBEAT_TIMEOUT.0, HEARTBEAT_TIMEOUT.1));
            let answer = timeout(limit, heartbeats.send()).await;
            // A heartbeat to a killed manager fails only when the kernel has freed the manager's memory and sockets.
            if !matches!(answer, Ok(Err(_))) {
                self.count_heartbeat(sent.elapsed());
            }
            let answer = answer.map_err(|_| "a heartbeat got no answer in time")??;
            period = answer.period.ok_or("the answer to a heartbeat has no period")?.try_into()?;
            self.worker.state.lock().reconnect_window =
                answer.reconnect_window.unwrap_or_default().try_into()?;
            sleep(if self.worker.is_probe() { PROBE_PERIOD } else { period }).await;
        }
    }

    fn count_heartbeat(&self, took: Duration) {
        let counts = &mut self.worker.state.lock().counts;
        counts.heartbeats += 1;
        counts.slowest_heartbeat = counts.slowest_heartbeat.max(took);
        if self.worker.is_probe() {
            counts.slowest_probe = counts.slowest_heartbeat;
        }
    }

    /// No step asks a node for anything, but the open stream costs the manager memory.
    async fn watch_requests(&self) -> Result<Infallible, Error> {
        let request = WatchRequest { session_id: self.id.clone() };
        discard(NodeRequestsClient::new(self.channel.clone()).watch(request).await?.into_inner()).await
    }
}

pub async fn next<T>(stream: &mut Streaming<T>) -> Result<T, Error> {
    Ok(stream.message().await?.ok_or("the manager has ended a stream")?)
}

async fn discard<T>(mut stream: Streaming<T>) -> Result<Infallible, Error> {
    loop {
        next(&mut stream).await?;
    }
}
