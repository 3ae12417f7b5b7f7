//! Translates a client's request for a task, and the task's response for the client.
//!
//! The two hops may speak different versions of HTTP. Finding a task that answers is left to `delivery`.

use std::sync::Arc;

use http::header::{SET_COOKIE, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::{Body, Incoming};

use super::backend::{Answer, TaskFailure};
use super::body::Content;
use super::connection::Connection;
use super::dedicated::authenticates_connection;
use super::delivery::{Delivery, Unanswered, fits_buffer};
use super::error::Error;
use super::expect::Expectation;
use super::headers;
use super::options::edits::RequestChanges;
use super::received::Received;
use super::refusal::Refusal;
use super::target::Target;
use super::timeouts;
use super::transport::Transport;
use super::upgrade::Upgrade;
use super::upload::Progress;

pub async fn forward(
    connection: &Arc<Connection>,
    target: &Target,
    authority: Authority,
    request: Request<Received>,
    changes: Option<&RequestChanges<'_>>,
) -> Result<Response<Content>, Unanswered> {
    let Connection { shared, client, .. } = &**connection;
    let Target { route, service, .. } = target;
    let timeout = timeouts::before_response(route, &request);
    let (mut head, body) = request.into_parts();

    let upgrade = Upgrade::take(&mut head).await;
    let mut transport = choose_transport(connection, target, &authority, &head, &body, upgrade.is_some())?;
    let is_http2 = transport.profile.is_http2;
    let expectation = Expectation::of(&head, &body).filter(|_| !is_http2);

    let version = if is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
    headers::rewrite(&mut head, client, route, authority, version).map_err(|_| Refusal::Path)?;
    if let Some(changes) = changes {
        changes.apply(&mut head).map_err(|_| Refusal::Host)?;
    }
    if let Some(upgrade) = &upgrade {
        upgrade.offer(&mut head);
    }
    if let Some(expectation) = &expectation {
        expectation.forward(&mut head);
    }
    // hyper would take a GET of unknown length for one without a body.
    if !is_http2 && body.size_hint().exact().is_none() {
        head.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }

    dedicate_after_login(connection, &head, &mut transport);
    let cookie = if route.is_sticky { headers::cookie(&head.headers, &service.cookie) } else { None };
    let last_session = transport.dedicated.as_ref().and_then(|dedicated| dedicated.session(&service.name));
    let session = cookie.or(last_session.as_ref().map(String::as_bytes));

    let progress = Progress::new(&body, changes.and_then(|changes| changes.max_body_bytes));
    let delivery = Delivery {
        target,
        head: &head,
        transport: &transport,
        timeout,
        session,
        expectation: expectation.as_ref(),
        progress,
        errors: &shared.errors,
    };
    let Answer { mut response, lease } = delivery.run(body).await?;

    if let Err(error) = translate_response(&mut response, upgrade) {
        let failure = TaskFailure { backend: lease.backend, error };
        delivery.report(&failure);
        return Err(Unanswered::Failed(failure));
    }
    if let Some(expectation) = &expectation {
        expectation.conclude(&mut response);
    }
    if let Some(dedicated) = &transport.dedicated {
        dedicated.set_session(&service.name, &lease.backend.session);
    }
    if route.is_sticky && cookie != Some(lease.backend.session.as_bytes()) {
        response.headers_mut().append(SET_COOKIE, service.session_cookie(&lease.backend, client.has_tls));
    }

    Ok(response.map(|body| Content::of_task(body, lease, delivery.progress)))
}

fn choose_transport(
    connection: &Connection,
    target: &Target,
    authority: &Authority,
    head: &Parts,
    body: &Received,
    is_upgrade: bool,
) -> Result<Transport, Refusal> {
    let route = &target.route;
    let mut transport = Transport::plain(route.http_port.unwrap_or(route.port));
    transport.profile.is_http2 = !is_upgrade && (route.is_h2c || headers::is_grpc(&head.headers));
    transport.profile.is_streaming = is_upgrade || !fits_buffer(body);
    if let Some(tls) = &target.task_tls {
        transport.profile.tls = Some(tls.peer(authority.host()).ok_or(Refusal::Host)?);
    }

    if let Some(version) = route.proxy_protocol {
        transport.profile.proxy_header = Some(connection.endpoints.header(version).into());
        transport.dedicated = Some(connection.dedicated.get_or_init(Arc::default).clone());
    }
    Ok(transport)
}

/// `head` is the request as the task gets it, since forward auth can add a login too.
fn dedicate_after_login(connection: &Connection, head: &Parts, transport: &mut Transport) {
    if authenticates_connection(&head.headers) {
        connection.dedicated.get_or_init(Arc::default).note_login();
    }
    if let Some(dedicated) = connection.dedicated.get().filter(|dedicated| dedicated.has_login()) {
        transport.dedicated = Some(dedicated.clone());
        // Requests of all sizes need the one connection that has the login.
        transport.profile.is_streaming = true;
    }
}

fn translate_response(response: &mut Response<Incoming>, upgrade: Option<Box<Upgrade>>) -> Result<(), Error> {
    *response.version_mut() = Version::HTTP_11;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        return upgrade.ok_or(Error::UnexpectedUpgrade)?.switch(response);
    }

    headers::remove_hop_by_hop(response.headers_mut());
    Ok(())
}
