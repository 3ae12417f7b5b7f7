//! Answers a request to which options apply: checks it, redirects or forwards it, and edits the response.

use std::sync::Arc;

use http::header::{CACHE_CONTROL, SET_COOKIE};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use hyper::body::Body as _;

use super::checkpoint::{Checkpoint, Denial, Pass};
use super::edits::RequestChanges;
use super::{compression, cors, prefix, redirect};
use crate::server::body::Content;
use crate::server::connection::Connection;
use crate::server::fields::items;
use crate::server::forward::forward;
use crate::server::observation::Observation;
use crate::server::received::Received;
use crate::server::refusal::Refusal;
use crate::server::target::Target;
use crate::server::{forwarding, reply};

/// The name in the access log for a denial by the authentication server.
const SERVER_REFUSAL: &str = "forward_auth";

/// The outcome for a request that is not denied.
enum Admission {
    Pass(Pass),
    Preflight(Response<Content>),
}

pub async fn serve(
    connection: &Arc<Connection>,
    target: &Target,
    screening: Result<(), Refusal>,
    authority: Authority,
    request: Request<Received>,
    observation: &mut Observation<'_>,
) -> Response<Content> {
    let route = &target.route;
    let (mut head, body) = request.into_parts();
    let is_https = forwarding::is_https(&connection.client, &route.trusted, &head.headers);
    let negotiation = route.compresses.then(|| compression::negotiate(&mut head.headers));
    let allowed_origin = route.cors.as_ref().and_then(|cors| cors::allowed_origin(cors, &head.headers));

    let checkpoint = Checkpoint { connection, target, authority: &authority };
    observation.name_user(|| checkpoint.claimed_user(&head.headers));
    let verdict = judge(&checkpoint, screening, &mut head, body.size_hint().lower()).await;

    let is_denied = verdict.is_err();
    let (response, cookies) = match verdict {
        Ok(Admission::Pass(Pass { identity, user, cookies, max_body_bytes })) => {
            observation.name_user(|| user);
            let changes = RequestChanges { edits: &target.edits, identity, max_body_bytes };
            (admit(connection, target, authority, head, body, &changes, observation).await, cookies)
        }
        Ok(Admission::Preflight(response)) => (response, Vec::new()),
        Err(denial) => (deny(connection, target, denial, observation), Vec::new()),
    };

    let (mut head, mut content) = response.into_parts();
    if let Some(cors) = &route.cors {
        cors::apply(cors, allowed_origin, &mut head.headers);
    }
    target.edits.apply_to_response(&mut head.headers, is_https);
    renew_session(&mut head.headers, cookies);
    if let Some(negotiation) = negotiation {
        compression::apply(&mut head, &mut content, negotiation);
    }

    // A lifetime that is meant for the content must not let a cache keep a denial or an outage.
    let is_outage = head.status.is_server_error() && content.task().is_none();
    if is_denied || is_outage {
        head.headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    Response::from_parts(head, content)
}

async fn judge(
    checkpoint: &Checkpoint<'_>,
    screening: Result<(), Refusal>,
    head: &mut Parts,
    declared_bytes: u64,
) -> Result<Admission, Denial> {
    screening?;

    match &checkpoint.target.route.cors {
        Some(cors) if cors::is_preflight(head) => {
            checkpoint.check_preflight(head)?;
            Ok(Admission::Preflight(cors::answer_preflight(cors, &head.headers)?))
        }
        _ => checkpoint.check(head, declared_bytes).await.map(Admission::Pass),
    }
}

async fn admit(
    connection: &Arc<Connection>,
    target: &Target,
    authority: Authority,
    head: Parts,
    body: Received,
    changes: &RequestChanges<'_>,
    observation: &mut Observation<'_>,
) -> Response<Content> {
    let route = &target.route;
    if let Some(moved) = &route.redirect {
        return redirect::answer(moved, &route.path, &head.uri).unwrap_or_else(reply::refuse);
    }
    if let Some(location) = prefix::with_slash(route, &head) {
        return reply::redirect(StatusCode::TEMPORARY_REDIRECT, location).unwrap_or_else(reply::refuse);
    }

    observation.forwarding();
    match forward(connection, target, authority.clone(), Request::from_parts(head, body), Some(changes)).await
    {
        Ok(mut response) => {
            if route.strips_prefix {
                prefix::restore(&connection.shared.table, route, &authority, response.headers_mut());
            }
            response
        }
        Err(unanswered) => {
            observation.unanswered(&unanswered);
            reply::refuse(unanswered.refusal())
        }
    }
}

fn deny(
    connection: &Connection,
    target: &Target,
    denial: Denial,
    observation: &mut Observation<'_>,
) -> Response<Content> {
    match denial {
        Denial::Refused(refusal) => {
            observation.refused(refusal);
            reply::refuse(refusal)
        }
        Denial::Answered(answer) => {
            observation.name_refusal(SERVER_REFUSAL);
            (*answer).map(|body| Content::Own(body.into()))
        }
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
