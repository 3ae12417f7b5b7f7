//! The simulated network, which carries gRPC calls between the machines frame by frame.
//!
//! The frames of a call arrive in order but late, as over TCP. Calls may overtake each other. A call may arrive twice,
//! the second time long after the first. A connection may break at any frame, with or without a notice to the other
//! side. Nothing passes over a link that is cut; frames on the way wait until the link is repaired or the call is given
//! up. The codec and the services are the real ones; TLS and HTTP/2 are left out.

mod frames;

use std::collections::BTreeSet;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Request, Response};
use parking_lot::Mutex;
use prost::bytes::Bytes;
use proto::model::NodeId;
use proto::raft::raft_server::RaftServer;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tonic::body::Body;
use tower::{BoxError, Service as _};

use self::frames::{Frames, Sender, pump};
use super::machine::Process;
use super::{World, world};
use crate::{Service, Store};

/// The time after which a silent connection is closed, as the pings of HTTP/2 do.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time limit for making a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Network(Mutex<Inner>);

struct Inner {
    /// The links over which nothing passes.
    cut: BTreeSet<(usize, usize)>,
    /// The range of delays of a frame, in milliseconds.
    delay: Range<u64>,
    /// The probability that a frame breaks its connection.
    breaks: f64,
    /// The probability that a call arrives twice.
    repeats: f64,
    services: Vec<Option<(Arc<Process>, RaftServer<Service>)>>,
}

impl Network {
    pub(super) fn new(machines: usize) -> Self {
        let services = (0..machines).map(|_| None).collect();
        Self(Mutex::new(Inner { cut: BTreeSet::new(), delay: 0..3, breaks: 0.0, repeats: 0.0, services }))
    }

    pub(super) fn serve(&self, process: &Arc<Process>, store: &Store) {
        let service = store.raft_service(|extensions| extensions.get::<NodeId>().cloned());
        self.0.lock().services[process.machine] = Some((process.clone(), service));
    }

    /// Makes new calls to the machine fail until it restarts. It still gets the answers to its own calls.
    pub(super) fn refuse_calls(&self, machine: usize) {
        self.0.lock().services[machine] = None;
    }

    pub(super) fn cut(&self, from: usize, to: usize) {
        self.0.lock().cut.insert((from, to));
    }

    pub(super) fn mend(&self) {
        self.0.lock().cut.clear();
    }

    pub(super) fn mend_between(&self, one: usize, other: usize) {
        self.0.lock().cut.retain(|link| *link != (one, other) && *link != (other, one));
    }

    pub(super) fn set_quality(&self, delay: Range<u64>, breaks: f64, repeats: f64) {
        let mut inner = self.0.lock();
        (inner.delay, inner.breaks, inner.repeats) = (delay, breaks, repeats);
    }

    fn is_cut(&self, link: Link) -> bool {
        self.0.lock().cut.contains(&(link.from, link.to))
    }

    fn service(&self, machine: usize) -> Option<(Arc<Process>, RaftServer<Service>)> {
        self.0.lock().services[machine].clone().filter(|(process, _)| process.alive())
    }
}

#[derive(Clone, Copy, Debug)]
struct Link {
    from: usize,
    to: usize,
}

impl Link {
    fn back(self) -> Self {
        Self { from: self.to, to: self.from }
    }
}

/// The connection from one machine to another.
#[derive(Clone)]
pub(crate) struct PeerChannel {
    process: Arc<Process>,
    to: Option<usize>,
}

impl PeerChannel {
    pub(super) fn new(process: Arc<Process>, addr: &str) -> Self {
        let world = world().expect("a process is part of a simulation");
        let to = world.machines.iter().position(|machine| machine.addr() == addr);
        Self { process, to }
    }

    pub(super) async fn call(self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let world = world().expect("a process is part of a simulation");
        let no_connection = |reason: &str| BoxError::from(tonic::ConnectError(reason.into()));
        let to = self.to.ok_or_else(|| no_connection("no such machine"))?;
        let link = Link { from: self.process.machine, to };
        // Otherwise the call hangs on an existing connection.
        if world.network.is_cut(link) && world.happens(0.5) {
            sleep(CONNECT_TIMEOUT).await;
            return Err(no_connection("no answer"));
        }
        if world.network.service(to).is_none() {
            sleep(world.millis(1..20)).await;
            return Err(no_connection("refused"));
        }
        let (mut parts, body) = request.into_parts();
        parts.extensions.clear();
        parts.extensions.insert::<NodeId>(world.machines[link.from].node_id());
        let path: Arc<str> = parts.uri.path().rsplit('/').next().unwrap_or_default().into();
        let (sender, frames) = Frames::lane(&world, link, &path);
        let (answer, mut answers) = Frames::lane(&world, link.back(), &path);
        let mut copies = vec![sender];
        if may_come_twice(&path) && world.happens(world.network.0.lock().repeats) {
            let (sender, frames) = Frames::lane(&world, link, &path);
            copies.push(sender);
            deliver_again(&world, link, parts.clone(), frames);
        }
        let Some((process, service)) = world.network.service(to) else {
            return Err(no_connection("refused"));
        };
        process.spawn(deliver(service, parts, frames, answer, world.happens(0.5)));
        // The task ends with the call.
        let sending = AbortOnDrop(self.process.spawn(pump(body, copies)).abort_handle());
        let head = answers.head().await?;
        Ok(Response::from_parts(head, Body::new(Answers { frames: answers, _sending: sending })))
    }
}

fn may_come_twice(path: &str) -> bool {
    matches!(path, "Append" | "Vote" | "Propose" | "TransferLeader")
}

/// Passes the request to the service. If the caller has left, the request may be abandoned.
async fn deliver(
    mut service: RaftServer<Service>,
    parts: http::request::Parts,
    frames: Frames,
    answer: Sender,
    given_up: bool,
) {
    let nobody_waits = answer.clone();
    let serve = async move {
        let Ok(response) = service.call(Request::from_parts(parts, Body::new(frames))).await;
        let (head, body) = response.into_parts();
        answer.head(head);
        pump(body, vec![answer]).await;
    };
    tokio::select! {
        biased;
        () = nobody_waits.closed(), if given_up => {}
        () = serve => {}
    }
}

/// Delivers the request again much later, to the service that runs there then. The answer is lost.
#[allow(clippy::disallowed_methods, reason = "it is under way between machines, and ends with the runtime")]
fn deliver_again(world: &Arc<World>, link: Link, parts: http::request::Parts, frames: Frames) {
    let (answer, mut answers) = Frames::lane(world, link.back(), &"late".into());
    let world = world.clone();
    tokio::task::spawn(async move {
        sleep(world.millis(20..3000)).await;
        let Some((process, service)) = world.network.service(link.to) else { return };
        process.spawn(deliver(service, parts, frames, answer, false));
        while let Ok(Some(_)) = answers.next().await {}
    });
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The answer as the caller reads it. When it is dropped, the request ends too.
struct Answers {
    frames: Frames,
    _sending: AbortOnDrop,
}

impl http_body::Body for Answers {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, BoxError>>> {
        Pin::new(&mut self.frames).poll_frame(context)
    }
}
