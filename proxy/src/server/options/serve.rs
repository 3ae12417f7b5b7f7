//! Answers a request to which options apply: checks it, redirects or forwards it, and edits the response.

use std::sync::Arc;
use std::time::Duration;

use http::header::{CACHE_CONTROL, EXPECT, SET_COOKIE};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Request, Response, Version};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use tokio::time::timeout;

use super::checkpoint::{Checkpoint, Denial, Pass};
use super::edits::RequestChanges;
use super::{compression, redirect};
use crate::server::body::Content;
use crate::server::connection::Connection;
use crate::server::fields::items;
use crate::server::forward::forward;
use crate::server::observation::Observation;
use crate::server::refusal::Refusal;
use crate::server::target::Target;
use crate::server::{forwarding, reply};

const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn serve(
    connection: &Arc<Connection>,
    target: &Target,
    screening: Result<(), Refusal>,
    authority: Authority,
    request: Request<Incoming>,
    observation: &mut Observation<'_>,
) -> Response<Content> {
    let route = &target.route;
    let is_https = forwarding::is_https(&connection.client, &route.trusted, request.headers());
    let accepts_gzip = route.compresses && compression::is_accepted(request.headers());

    let (mut head, body) = request.into_parts();
    let declared_bytes = body.size_hint().lower();
    let checkpoint = Checkpoint { connection, target, authority: &authority, declared_bytes };
    let verdict = match screening {
        Ok(()) => checkpoint.check(&mut head).await,
        Err(refusal) => Err(refusal.into()),
    };

    let request = Request::from_parts(head, body);
    let is_denied = verdict.is_err();
    let (response, cookies) = match verdict {
        Ok(Pass { identity, cookies, max_body_bytes }) => {
            let changes = RequestChanges { edits: &target.edits, identity, max_body_bytes };
            (admit(connection, target, authority, request, &changes, observation).await, cookies)
        }
        Err(denial) => {
            discard_body(connection, request);
            (deny(connection, target, denial, observation), Vec::new())
        }
    };

    let (mut head, mut content) = response.into_parts();
    target.edits.apply_to_response(&mut head.headers, is_https);
    renew_session(&mut head.headers, cookies);
    if route.compresses {
        compression::apply(&mut head, &mut content, accepts_gzip);
    }

    // A lifetime that is meant for the content must not let a cache keep a denial or an outage.
    let is_outage = head.status.is_server_error() && content.task().is_none();
    if is_denied || is_outage {
        head.headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    Response::from_parts(head, content)
}

async fn admit(
    connection: &Arc<Connection>,
    target: &Target,
    authority: Authority,
    request: Request<Incoming>,
    changes: &RequestChanges<'_>,
    observation: &mut Observation<'_>,
) -> Response<Content> {
    if let Some(moved) = &target.route.redirect {
        let response = redirect::answer(moved, &target.route.path, request.uri());
        discard_body(connection, request);
        return response.unwrap_or_else(reply::refuse);
    }

    observation.forwarding();
    forward(connection, target, authority, request, Some(changes)).await.unwrap_or_else(|unanswered| {
        observation.unanswered(&unanswered);
        reply::refuse(unanswered.refusal())
    })
}

fn deny(
    connection: &Connection,
    target: &Target,
    denial: Denial,
    observation: &mut Observation<'_>,
) -> Response<Content> {
    match denial {
        Denial::Refused(refusal) => reply::refuse(refusal),
        Denial::Answered(answer) => (*answer).map(|body| Content::Own(body.into())),
        Denial::Maintenance(page) => {
            observation.in_maintenance();
            reply::maintenance(page)
        }
        Denial::Undecided(error) => {
            connection.shared.errors.record(format_args!("route {}", target.route.location()), &error);
            observation.failed(&error, None);
            reply::refuse(Refusal::AuthUnavailable)
        }
    }
}

/// No shared cache may keep these cookies. The browser's cache must still work, since a server may send them every time.
fn renew_session(headers: &mut HeaderMap, cookies: Vec<HeaderValue>) {
    if cookies.is_empty() {
        return;
    }
    for cookie in cookies {
        headers.append(SET_COOKIE, cookie);
    }

    let is_scope =
        |item: &[u8]| item.eq_ignore_ascii_case(b"public") || item.eq_ignore_ascii_case(b"private");
    let mut directives = vec![&b"private"[..]];
    directives.extend(items(headers, &CACHE_CONTROL, b',').filter(|item| !is_scope(item)));

    let value = directives.join(&b", "[..]);
    headers.insert(CACHE_CONTROL, value.try_into().expect("all parts are valid in a header"));
}

/// Closing a socket with unread data resets it, and a client that is still sending would never see the response.
fn discard_body(connection: &Connection, request: Request<Incoming>) {
    let is_sending = !request.body().is_end_stream() && !request.headers().contains_key(EXPECT);
    if is_sending && request.version() < Version::HTTP_2 {
        let mut body = request.into_body();
        let reading = async move { while let Some(Ok(_)) = body.frame().await {} };
        connection.shared.connections.spawn(timeout(DISCARD_TIMEOUT, reading));
    }
}
