//! The node's end of the tunnels that operators open through the managers. See `docs/internals/node-requests.md`.
//!
//! The bytes of a tunnel are copied to and from a unix socket, whose server decides what a tunnel may do. A tunnel
//! outlives the session that has asked for it. Managers also open internal tunnels, each for one [`Purpose`].
//!
//! Invariant: a tunnel is dropped only when it has broken, or when the manager has read all that the server wrote.

mod blobs;
mod command;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use engine::Containers;
use engine::disk::Disk;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt};
use prost::Message as _;
use proto::requests::node_requests_client::NodeRequestsClient;
use proto::requests::{BlobTunnel, Chunk, InternalTunnel, Purpose};
use proto::tunnel::{MAX_CHUNK_BYTES, Tunnel};
use proto::volume::{Report, Survey};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::transport::Channel;

use crate::copies::Commands;
use crate::kept_logs::KeptLogs;
use crate::peers::Peers;

/// Each tunnel has two file descriptors, and buffers some megabytes if it stalls.
const MAX_TUNNELS: usize = 128;
/// Further tunnels are accepted only to tell their clients the reason.
const MAX_REFUSALS: usize = 16;
/// The time for the manager to answer, and for a refused client to send its request.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for the server to read the rest of its input after the client has gone.
const LINGER: Duration = Duration::from_secs(30);
const MAX_SURVEY_BYTES: u64 = 64 << 20;

/// The parts of the node at which tunnels end.
pub(crate) struct Destinations {
    pub engine_socket: PathBuf,
    pub upgrade_socket: PathBuf,
    pub containers: Containers,
    pub disk: Option<Disk>,
    pub peers: Peers,
    pub kept_logs: KeptLogs,
    pub commands: Commands,
}

pub(crate) struct Tunnels {
    destinations: Destinations,
    tunnels: Arc<Semaphore>,
    refusals: Arc<Semaphore>,
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl Tunnels {
    /// The tunnels run on `tracker` until `stop`.
    pub fn new(destinations: Destinations, tracker: TaskTracker, stop: CancellationToken) -> Self {
        let tunnels = Semaphore::new(MAX_TUNNELS).into();
        let refusals = Semaphore::new(MAX_REFUSALS).into();
        Self { destinations, tunnels, refusals, tracker, stop }
    }

    /// Begins to serve the tunnel that a manager has announced.
    pub fn start(&self, id: String, connection: Channel) {
        self.connect(&self.destinations.engine_socket, id, connection);
    }

    pub fn start_internal(&self, tunnel: InternalTunnel, connection: Channel) {
        let Destinations { upgrade_socket, containers, disk, peers, kept_logs, .. } = &self.destinations;
        let purpose = tunnel.purpose();
        let id = tunnel.id;

        match purpose {
            Purpose::Upgrade => self.connect(upgrade_socket, id, connection),
            Purpose::Survey => {
                let Some(disk) = disk.clone() else { return };
                self.spawn(
                    "answer a manager's questions about volumes",
                    answer_survey(disk, kept_logs.clone(), id, connection).boxed(),
                );
            }
            Purpose::Command => self.run_command(id, connection),
            Purpose::Relay => {
                let connection = peers.relay_connection().unwrap_or(connection);
                self.spawn("accept a relayed stream", accept_relayed(peers.clone(), id, connection).boxed());
            }
            Purpose::BlobOrder => {
                let sending = blobs::send_to_peer(containers.clone(), peers.clone(), id, connection);
                self.spawn("send a part of an image to another node", sending.boxed());
            }
            // Purposes of later versions are ignored.
            Purpose::Unspecified => {}
        }
    }

    pub fn send_blob(&self, BlobTunnel { id, blob }: BlobTunnel, connection: Channel) {
        let containers = self.destinations.containers.clone();
        let sending = blobs::send_to_manager(containers, blob.unwrap_or_default(), id, connection);
        self.spawn("send a part of an image to another node", sending.boxed());
    }

    fn connect(&self, socket: &Path, id: String, connection: Channel) {
        let permit = self.tunnels.clone().try_acquire_owned();
        let socket = permit.is_ok().then(|| socket.to_owned());
        let Ok(permit) = permit.or_else(|_| self.refusals.clone().try_acquire_owned()) else {
            return tracing::warn!("too many tunnels at once: this one is not accepted");
        };
        self.tracker.spawn(self.stop.clone().run_until_cancelled_owned(async move {
            if let Err(error) = serve(&id, connection, socket).await {
                tracing::warn!(%error, "cannot serve a tunnel");
            }
            drop(permit);
        }));
    }

    /// Unlike the other tunnels, a command is awaited when the worker stops.
    fn run_command(&self, id: String, connection: Channel) {
        let Ok(permit) = self.tunnels.clone().try_acquire_owned() else { return };
        let serving =
            serve_command(self.destinations.commands.clone(), id, connection, self.stop.clone()).boxed();
        self.tracker.spawn(async move {
            if let Err(error) = serving.await {
                tracing::warn!(%error, "cannot receive a manager's command");
            }
            drop(permit);
        });
    }

    /// If the node is busy, the manager gets no answer and asks again.
    fn spawn(&self, action: &'static str, work: BoxFuture<'static, io::Result<()>>) {
        let Ok(permit) = self.tunnels.clone().try_acquire_owned() else { return };
        self.tracker.spawn(self.stop.clone().run_until_cancelled_owned(async move {
            if let Err(error) = work.await {
                tracing::warn!(%error, "cannot {action}");
            }
            drop(permit);
        }));
    }
}

async fn serve_command(
    commands: Commands,
    id: String,
    connection: Channel,
    stop: CancellationToken,
) -> io::Result<()> {
    let Some(accepted) = stop.run_until_cancelled(accept_in_time(&id, connection)).await else {
        return Ok(());
    };
    let (tunnel, _) = accepted?;
    command::serve(tunnel, &stop, |command, events, cancel| commands.serve(command, events, cancel).boxed())
        .await
}

async fn answer_survey(disk: Disk, logs: KeptLogs, id: String, connection: Channel) -> io::Result<()> {
    let (mut tunnel, call_ended) = accept_in_time(&id, connection).await?;
    let mut request = Vec::new();
    (&mut tunnel).take(MAX_SURVEY_BYTES).read_to_end(&mut request).await?;

    let survey = Survey::decode(&request[..])?;
    let had_logs =
        survey.remove_logs && !survey.project.is_empty() && logs.remove_stack(&survey.project).await;
    let report = Report { had_logs, ..disk.survey(survey).await };
    tunnel.write_all(&report.encode_to_vec()).await?;
    tunnel.shutdown().await?;
    call_ended.cancelled().await;
    Ok(())
}

/// The peer abandons its relay as soon as it has a direct connection, which is no error.
async fn accept_relayed(peers: Peers, id: String, connection: Channel) -> io::Result<()> {
    let Ok((tunnel, call_ended)) = accept_in_time(&id, connection).await else { return Ok(()) };
    call_ended.run_until_cancelled(peers.accept_relayed(Box::new(tunnel))).await.unwrap_or(Ok(()))
}

async fn accept_in_time(id: &str, connection: Channel) -> io::Result<(Tunnel, CancellationToken)> {
    match timeout(OPEN_TIMEOUT, accept(id, connection)).await {
        Ok(accepted) => accepted.map_err(|status| io::Error::other(identity::dial::explain(&status))),
        Err(_) => Err(io::Error::other(format!("the manager did not answer within {OPEN_TIMEOUT:?}"))),
    }
}

/// Without a `socket`, the node has no room for the tunnel.
async fn serve(id: &str, connection: Channel, socket: Option<PathBuf>) -> io::Result<()> {
    let (mut tunnel, call_ended) = accept_in_time(id, connection).await?;
    let reason = match socket {
        None => format!("the node serves {MAX_TUNNELS} connections of operators already: end some of them"),
        Some(socket) => match UnixStream::connect(&socket).await {
            Ok(server) => {
                carry(tunnel, server, &call_ended).await;
                return Ok(());
            }
            Err(error) => format!("the node cannot connect to {}: {error}", socket.display()),
        },
    };
    let refusing = async {
        // A client of HTTP takes no answer before its request.
        if tunnel.read_u8().await.is_ok() {
            let answer = unavailable(&reason);
            carry(tunnel, tokio::io::join(answer.as_bytes(), tokio::io::sink()), &call_ended).await;
        }
    };
    let _ = timeout(OPEN_TIMEOUT, refusing).await;
    Err(io::Error::other(reason))
}

/// Returns the tunnel, and a token that is cancelled when the manager reads no more of it.
async fn accept(id: &str, connection: Channel) -> Result<(Tunnel, CancellationToken), Status> {
    let mut client = NodeRequestsClient::new(connection);
    let call_ended = CancellationToken::new();
    // The transport drops the outgoing stream, and this guard with it, when the call has ended.
    let guard = call_ended.clone().drop_guard();
    let guarded = move |chunk: Chunk| {
        let _ = &guard;
        chunk
    };
    let tunnel = Tunnel::open(id, |chunks| client.accept(chunks.map(guarded))).await?;
    Ok((tunnel, call_ended))
}

/// An error in the form of the Engine API.
fn unavailable(reason: &str) -> String {
    let body = serde_json::json!({ "message": reason }).to_string();
    let headers =
        format!("content-type: application/json\r\ncontent-length: {}\r\nconnection: close", body.len());
    format!("HTTP/1.1 503 Service Unavailable\r\n{headers}\r\n\r\n{body}")
}

/// Copies in both directions, until both have ended and the manager has ended the call, or until the tunnel breaks.
async fn carry(tunnel: Tunnel, server: impl AsyncRead + AsyncWrite, call_ended: &CancellationToken) {
    // The halves outlive the copies, since the tunnel is dropped with them.
    let (mut from_client, mut to_client) = tokio::io::split(tunnel);
    let (from_server, to_server) = tokio::io::split(server);
    let output = async {
        // The client may go while the server is silent, and after its own direction has ended.
        let copied = call_ended.run_until_cancelled(copy_output(from_server, &mut to_client)).await;
        call_ended.cancelled().await;
        copied.unwrap_or_else(|| Err(io::ErrorKind::ConnectionReset.into()))
    };
    let lingering = async {
        call_ended.cancelled().await;
        sleep(LINGER).await;
    };
    tokio::select! {
        // Many clients just go when they have their answer, so an error is no news.
        _ = async { tokio::try_join!(copy_input(&mut from_client, to_server), output) } => {}
        () = lingering => {}
    }
}

/// Fails only if the tunnel breaks. The output of a server that reads no more must still arrive, so its input is discarded.
async fn copy_input(
    mut client: impl AsyncRead + Unpin,
    mut server: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let (mut buffer, mut is_reading) = (vec![0; MAX_CHUNK_BYTES], true);
    while let length @ 1.. = client.read(&mut buffer).await? {
        is_reading = is_reading && server.write_all(&buffer[..length]).await.is_ok();
    }
    let _ = server.shutdown().await;
    Ok(())
}

/// Fails only if the tunnel breaks. A server that closes with unread input ends with an error, after all its output.
async fn copy_output(
    mut server: impl AsyncRead + Unpin,
    mut client: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut buffer = vec![0; MAX_CHUNK_BYTES];
    while let Ok(length @ 1..) = server.read(&mut buffer).await {
        client.write_all(&buffer[..length]).await?;
    }
    client.shutdown().await
}
