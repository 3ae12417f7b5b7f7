//! Translates a client's request for a task, and the task's response for the client.
//!
//! The two hops may speak different versions of HTTP. Finding a task that answers is left to `delivery`.

use std::sync::Arc;

use http::header::{SET_COOKIE, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::{Body, Incoming};
use hyper::upgrade::{self, OnUpgrade};
use hyper_util::rt::TokioIo;

use super::backend::{Answer, TaskFailure};
use super::body::Content;
use super::connection::Connection;
use super::dedicated::authenticates_connection;
use super::delivery::{Delivery, Unanswered, fits_buffer};
use super::error::Error;
use super::headers;
use super::refusal::Refusal;
use super::table::Target;
use super::transport::Transport;
use super::upload::Progress;

pub async fn forward(
    connection: &Arc<Connection>,
    target: &Target,
    authority: Authority,
    request: Request<Incoming>,
) -> Result<Response<Content>, Unanswered> {
    let Connection { shared, client, .. } = &**connection;
    let Target { route, service } = target;
    let (mut head, body) = request.into_parts();

    let websocket = take_websocket(&mut head);
    let transport = choose_transport(connection, target, &head, &body, websocket.is_some());
    let is_http2 = transport.profile.is_http2;

    let version = if is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
    headers::rewrite(&mut head, client, route, authority, version).map_err(|_| Refusal::Path)?;
    if websocket.is_some() {
        headers::add_websocket(&mut head.headers);
    }
    // hyper would take a GET of unknown length for one without a body.
    if !is_http2 && body.size_hint().exact().is_none() {
        head.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }

    let cookie = if route.is_sticky { headers::cookie(&head.headers, &service.cookie) } else { None };
    let last_session = transport.dedicated.as_ref().and_then(|dedicated| dedicated.session(&service.name));
    let session = cookie.or(last_session.as_ref().map(String::as_bytes));

    let progress = Progress::new(&body);
    let delivery =
        Delivery { target, head: &head, transport: &transport, session, progress, errors: &shared.errors };
    let Answer { mut response, lease } = delivery.run(body).await?;

    *response.version_mut() = Version::HTTP_11;
    headers::remove_hop_by_hop(response.headers_mut());
    if let Some(dedicated) = &transport.dedicated {
        dedicated.set_session(&service.name, &lease.backend.session);
    }
    if route.is_sticky && cookie != Some(lease.backend.session.as_bytes()) {
        response.headers_mut().append(SET_COOKIE, service.session_cookie(&lease.backend, client.has_tls));
    }

    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let Some(websocket) = websocket else {
            let failure = TaskFailure { backend: lease.backend, error: Error::UnexpectedUpgrade };
            delivery.report(&failure);
            return Err(Unanswered::Failed(failure));
        };
        headers::add_websocket(response.headers_mut());
        shared.connections.spawn(tunnel(connection.clone(), websocket, upgrade::on(&mut response)));
    }

    Ok(response.map(|body| Content::of_task(body, lease, delivery.progress)))
}

fn choose_transport(
    connection: &Connection,
    target: &Target,
    head: &Parts,
    body: &Incoming,
    is_upgrade: bool,
) -> Transport {
    let route = &target.route;
    let mut transport = Transport::plain(route.port);
    transport.profile.is_http2 = !is_upgrade && (route.is_h2c || headers::is_grpc(&head.headers));
    transport.profile.is_streaming = is_upgrade || !fits_buffer(body);

    if authenticates_connection(&head.headers) {
        connection.dedicated.get_or_init(Arc::default).note_login();
    }
    if let Some(dedicated) = connection.dedicated.get().filter(|dedicated| dedicated.has_login()) {
        transport.dedicated = Some(dedicated.clone());
        // Requests of all sizes need the one connection that has the login.
        transport.profile.is_streaming = true;
    }
    transport
}

/// Other upgrades are ignored: a tunnel for h2c would carry requests past the proxy's checks.
fn take_websocket(head: &mut Parts) -> Option<OnUpgrade> {
    let upgrade = head.extensions.remove::<OnUpgrade>()?;
    headers::is_websocket(&head.headers).then_some(upgrade)
}

/// `_connection` still counts against the limits.
async fn tunnel(_connection: Arc<Connection>, client: OnUpgrade, task: OnUpgrade) {
    if let Ok((client, task)) = tokio::try_join!(client, task) {
        let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(task)).await;
    }
}
