//! Decides what answers a request: a task, a redirect, an ACME challenge or a refusal.

use std::sync::Arc;
use std::time::Duration;

use http::header::CONNECTION;
use http::uri::{Authority, PathAndQuery};
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use proto::model::{Route, Tls};

use super::access_log::Entry;
use super::backend::may_be_endless;
use super::body::Content;
use super::client::Client;
use super::connection::{Connection, Exchange};
use super::delivery::fits_buffer;
use super::forward::forward;
use super::forwarding::{self, SUBREQUEST};
use super::headers;
use super::observation::Observation;
use super::options;
use super::permit::{Permit, Stream};
use super::received::Received;
use super::refusal::Refusal;
use super::reply::{self, refuse};
use super::response_body::ResponseBody;
use super::table::{Match, Table};
use super::target::Target;
use super::timeouts;
use super::upgrade::Tunnel;

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

pub enum Decision {
    Forward(Match, Authority),
    Answer(Response<Content>),
}

/// A response, with what follows it until its body has ended.
struct Handled {
    response: Response<Content>,
    log: Option<Box<Entry>>,
    idle_timeout: Option<Duration>,
    permit: Option<Permit>,
}

pub async fn handle(mut exchange: Exchange, request: Request<Incoming>) -> Response<ResponseBody> {
    let connection = &exchange.connection;
    let Connection { shared, client, .. } = &**connection;
    let request = Received::wrap(request, &shared.connections);
    let version = request.version();
    let is_head = request.method() == Method::HEAD;

    let decision =
        if exchange.is_flood() { Err(Refusal::Flood) } else { decide(&shared.table, client, &request) };
    let Handled { mut response, log, idle_timeout, mut permit } = match decision {
        Ok(Decision::Forward(found, authority)) => serve(connection, found, authority, request).await,
        Ok(Decision::Answer(response)) => Handled { response, log: None, idle_timeout: None, permit: None },
        Err(refusal) => turn_away(connection, &request, refusal),
    };

    if is_head {
        reply::omit_body(&mut response);
    }
    if version <= Version::HTTP_11 && shared.retiring.is_cancelled() {
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
    }
    if let Some(tunnel) = response.extensions_mut().remove::<Tunnel>()
        && let Some(permit) = permit.take()
    {
        // Through the permit, the connection still counts against the limits.
        shared.connections.spawn(tunnel.run(permit.revoked(Stream::Endless)));
    }

    let permit = match response.body() {
        Content::Task { body, .. } if may_be_endless(response.headers(), body) => {
            permit.zip(Some(Stream::Endless))
        }
        Content::Task { .. } => permit.zip(Some(Stream::Transfer)),
        Content::Own(_) => None,
    };
    exchange.begin_response(idle_timeout);
    response.map(|content| ResponseBody { content, exchange, log, permit, revocation: None })
}

async fn serve(
    connection: &Arc<Connection>,
    Match { target, neighbours }: Match,
    authority: Authority,
    mut request: Request<Received>,
) -> Handled {
    let idle_timeout = timeouts::within_response(&target.route, &request);
    let mut observation = observe(connection, &target, &authority, &request);
    let screening = options::screen(&mut request, &target.gates, &neighbours);

    let permit = Permit::new(connection, &target, &authority, &request);
    let revoked_upload =
        (!fits_buffer(request.body())).then(|| Box::pin(permit.clone().revoked(Stream::Transfer)));

    let answering = async {
        if !target.is_plain() || screening.is_err() {
            return Box::pin(options::serve(
                connection,
                &target,
                screening,
                authority,
                request,
                &mut observation,
            ))
            .await;
        }

        observation.forwarding();
        forward(connection, &target, authority, request, None).await.unwrap_or_else(|unanswered| {
            observation.unanswered(&unanswered);
            refuse(unanswered.refusal())
        })
    };
    let answer = tokio::select! {
        biased;
        response = answering => Some(response),
        Some(()) = async { revoked_upload?.await; Some(()) } => None,
    };

    let response = answer.unwrap_or_else(|| {
        observation.refused(Refusal::Revoked);
        refuse(Refusal::Revoked)
    });
    let log = observation.finish(response.status(), response.body().task());
    Handled { response, log, idle_timeout: Some(idle_timeout), permit: Some(permit) }
}

/// The refusal counts for the route that the request seems to be meant for.
fn turn_away(connection: &Connection, request: &Request<Received>, refusal: Refusal) -> Handled {
    let log = headers::authority(request).and_then(|authority| {
        let host = headers::host_name(&authority);
        let Match { target, .. } =
            connection.shared.table.find(&host, request.uri().path(), request.headers())?;

        let mut observation = observe(connection, &target, &authority, request);
        observation.refused(refusal);
        observation.finish(refusal.status(), None)
    });
    Handled { response: refuse(refusal), log, idle_timeout: None, permit: None }
}

fn observe<'a>(
    connection: &'a Connection,
    target: &'a Target,
    authority: &Authority,
    request: &Request<Received>,
) -> Observation<'a> {
    let origin = forwarding::origin(&connection.client, &target.route.trusted, request.headers());
    Observation::begin(&connection.shared.access_log, target, origin, authority, request)
}

pub fn decide<B>(table: &Table, client: &Client, request: &Request<B>) -> Result<Decision, Refusal> {
    let authority = headers::check(request)?;
    let path = request.uri().path();
    let host = headers::host_name(&authority);

    if let Some(answer) =
        path.strip_prefix(CHALLENGE_PATH).and_then(|token| table.key_authorization(&host, token))
    {
        return Ok(Decision::Answer(reply::text(StatusCode::OK, answer)));
    }

    let found = table.find(&host, path, request.headers()).ok_or(Refusal::NoRoute)?;
    let route = &found.target.route;
    if request.headers().contains_key(&SUBREQUEST) && !believes_subrequest(table, client, route, &host, path)
    {
        return Err(Refusal::UntrustedSubrequest);
    }

    let is_forwarded = match route.tls {
        Tls::Passthrough if client.has_tls => {
            // A browser repeats a misdirected request on a new connection, which is then passed through.
            return Err(table.passthrough(&host).map_or(Refusal::NoRoute, |_| Refusal::Misdirected));
        }
        Tls::Passthrough => route.http_port.is_some(),
        Tls::None => true,
        _ => forwarding::is_https(client, &route.trusted, request.headers()),
    };
    if is_forwarded {
        return Ok(Decision::Forward(found, authority));
    }

    // Without a certificate, the redirect would end in a failed handshake.
    if table.certificate(&host).is_none() && table.passthrough(&host).is_none() {
        return Err(Refusal::NoCertificate);
    }
    let location =
        format!("https://{host}{}", request.uri().path_and_query().map_or("/", PathAndQuery::as_str));
    reply::redirect(StatusCode::PERMANENT_REDIRECT, location).map(Decision::Answer)
}

/// Without its `X-Forwarded-` headers, the server would judge its own URL, which is often public. But a visitor can
/// send the mark through a CDN, so it counts only at a URL that is meant for subrequests.
fn believes_subrequest(table: &Table, client: &Client, route: &Route, host: &str, path: &str) -> bool {
    let trusts_all_headers =
        route.trusted_headers.iter().any(|name| name.eq_ignore_ascii_case("x-forwarded-*"));
    forwarding::is_within(client.address, &route.trusted)
        && (trusts_all_headers || table.is_auth_url(host, path))
}
