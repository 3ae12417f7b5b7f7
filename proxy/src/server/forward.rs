//! Sends a request to a task, and to another one if that is safe.
//!
//! Invariant: a request that may have reached a task is repeated only if its method is idempotent.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{SET_COOKIE, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use http_body_util::{BodyExt, Either};
use hyper::body::{Body, Incoming};
use hyper::upgrade::{self, OnUpgrade};
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, timeout_at};

use super::backend::{Backend, Lease, Transport};
use super::body::Content;
use super::connection::Connection;
use super::headers;
use super::refusal::Refusal;
use super::table::Target;
use super::upload::{Progress, RequestBody, Upload};

/// A body up to this size is kept in memory, so that it can be sent again.
const MAX_BUFFERED_BYTES: u64 = 32 << 10;

/// A request that crashes its task must not crash all of them.
const MAX_DELIVERIES: usize = 3;

pub async fn forward(
    connection: &Arc<Connection>,
    target: &Target,
    authority: Authority,
    request: Request<Incoming>,
) -> Result<Response<Content>, Refusal> {
    let (Target { route, service }, (mut head, body)) = (target, request.into_parts());
    let websocket = head.extensions.remove::<OnUpgrade>().filter(|_| headers::is_websocket(&head.headers));
    let is_small = body.size_hint().upper().is_some_and(|bytes| bytes <= MAX_BUFFERED_BYTES);
    let is_http2 = websocket.is_none() && (route.is_h2c || headers::is_grpc(&head.headers));
    let version = if is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
    headers::rewrite(&mut head, &connection.client, route, authority, version).map_err(|_| Refusal::Path)?;
    if websocket.is_some() {
        headers::add_websocket(&mut head.headers);
    }
    // hyper would take a GET of unknown length for one without a body.
    if !is_http2 && body.size_hint().exact().is_none() {
        head.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }

    let transport = Transport { port: route.port, is_http2, is_streaming: !is_small || websocket.is_some() };
    let session = route.is_sticky.then(|| headers::cookie(&head.headers, &service.cookie)).flatten();
    let delivery = Delivery { target, head: &head, transport, session, progress: Progress::new(&body) };
    let (mut response, lease) = delivery.run_in_time(body, is_small).await?;

    *response.version_mut() = Version::HTTP_11;
    headers::remove_hop_by_hop(response.headers_mut());
    if route.is_sticky && session != Some(lease.backend.session.as_bytes()) {
        response
            .headers_mut()
            .append(SET_COOKIE, service.session_cookie(&lease.backend, connection.client.has_tls));
    }
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let client = websocket.ok_or(Refusal::TaskFailed)?;
        headers::add_websocket(response.headers_mut());
        connection.shared.connections.spawn(tunnel(connection.clone(), client, upgrade::on(&mut response)));
    }
    Ok(response.map(|body| Content::of_task(body, lease, delivery.progress)))
}

/// `_connection` still counts against the limits.
async fn tunnel(_connection: Arc<Connection>, client: OnUpgrade, task: OnUpgrade) {
    if let Ok((client, task)) = tokio::try_join!(client, task) {
        let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(task)).await;
    }
}

struct Delivery<'a> {
    target: &'a Target,
    head: &'a Parts,
    transport: Transport,
    /// The value of the client's sticky cookie.
    session: Option<&'a [u8]>,
    progress: Arc<Progress>,
}

type Answer = (Response<Incoming>, Lease);

impl Delivery<'_> {
    /// Each part of the body starts the timeout again.
    async fn run_in_time(&self, body: Incoming, is_small: bool) -> Result<Answer, Refusal> {
        let deadline = || self.progress.last() + self.target.route.timeout;
        let mut running = std::pin::pin!(self.run(Upload::new(body, self.progress.clone()), is_small));
        loop {
            match timeout_at(deadline(), &mut running).await {
                Ok(answer) => return answer,
                Err(_) if deadline() > Instant::now() => {}
                Err(_) if self.progress.is_complete() => return Err(Refusal::SlowTask),
                Err(_) => return Err(Refusal::SlowBody),
            }
        }
    }

    async fn run(&self, upload: Upload, is_small: bool) -> Result<Answer, Refusal> {
        let (buffered, mut body): (Option<Bytes>, RequestBody) = if is_small {
            let bytes = upload.collect().await.map_err(|_| Refusal::Framing)?.to_bytes();
            (Some(bytes.clone()), Either::Left(bytes.into()))
        } else {
            (None, Either::Right(upload))
        };
        let copy = buffered.filter(|_| self.head.method.is_idempotent());
        let (service, mut failed, mut deliveries) = (&self.target.service, Vec::new(), 0);
        let mut max_idle = if copy.is_some() { Duration::MAX } else { Backend::SURELY_OPEN };
        loop {
            let backend = service.choose(self.session, &mut failed).await?;
            let mut was_reused = false;
            if let Ok(mut lease) = backend.lease(self.transport, max_idle).await {
                was_reused = lease.is_reused;
                body = match lease.send(Request::from_parts(self.head.clone(), body)).await {
                    Ok(response) => return Ok((response, lease)),
                    Err(Some(unsent)) => unsent,
                    Err(None) => {
                        // A task that is still starting has not crashed.
                        deliveries += usize::from(backend.has_answered());
                        Either::Left(
                            copy.clone()
                                .filter(|_| deliveries < MAX_DELIVERIES)
                                .ok_or(Refusal::TaskFailed)?
                                .into(),
                        )
                    }
                };
            }
            // The task may only have closed an idle connection, so it stays a candidate for a new one.
            if !was_reused {
                backend.suspend();
                failed.push(backend);
            }
            max_idle = Duration::ZERO;
            service.count_retry();
        }
    }
}
