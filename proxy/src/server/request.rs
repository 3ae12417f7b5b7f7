//! Decides what answers a request: a task, a redirect, an ACME challenge or a refusal.

use http::header::CONNECTION;
use http::uri::{Authority, PathAndQuery};
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use proto::model::Tls;

use super::body::{Content, ResponseBody};
use super::client::Client;
use super::connection::{Connection, Exchange};
use super::forward::forward;
use super::forwarding;
use super::headers;
use super::observation::Observation;
use super::options;
use super::refusal::Refusal;
use super::reply::{self, refuse};
use super::table::{Match, Table};
use super::target::Target;
use super::timeouts;

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

pub enum Decision {
    Forward(Match, Authority),
    /// The request must be redirected to HTTPS, but its route has no certificate yet.
    Uncertified(Match, Authority),
    Answer(Response<Content>),
}

pub async fn handle(mut exchange: Exchange, mut request: Request<Incoming>) -> Response<ResponseBody> {
    let connection = &exchange.connection;
    let Connection { shared, client, .. } = &**connection;
    let version = request.version();
    let is_head = request.method() == Method::HEAD;
    let mut log = None;
    let mut idle_timeout = None;

    let decision =
        if exchange.is_flood() { Err(Refusal::Flood) } else { decide(&shared.table, client, &request) };
    let mut response = match decision {
        Ok(Decision::Forward(Match { target, neighbours }, authority)) => {
            idle_timeout = Some(timeouts::within_response(&target.route, &request));
            let mut observation = observe(connection, &target, &authority, &request);

            let screening = options::screen(&mut request, &target.gates, &neighbours);
            let response = if target.is_plain() && screening.is_ok() {
                observation.forwarding();
                let result = forward(connection, &target, authority, request, None).await;
                result.unwrap_or_else(|unanswered| {
                    observation.unanswered(&unanswered);
                    refuse(unanswered.refusal())
                })
            } else {
                Box::pin(options::serve(connection, &target, screening, authority, request, &mut observation))
                    .await
            };
            log = observation.finish(response.status(), response.body().task());
            response
        }
        Ok(Decision::Uncertified(Match { target, .. }, authority)) => {
            let mut observation = observe(connection, &target, &authority, &request);
            observation.refused(Refusal::NoCertificate);
            log = observation.finish(Refusal::NoCertificate.status(), None);
            refuse(Refusal::NoCertificate)
        }
        Ok(Decision::Answer(response)) => response,
        Err(refusal) => refuse(refusal),
    };

    if is_head {
        reply::omit_body(&mut response);
    }
    if version <= Version::HTTP_11 && shared.retiring.is_cancelled() {
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
    }

    exchange.begin_response(idle_timeout);
    response.map(|content| ResponseBody { content, exchange, log })
}

fn observe<'a>(
    connection: &'a Connection,
    target: &'a Target,
    authority: &Authority,
    request: &Request<Incoming>,
) -> Observation<'a> {
    let origin = forwarding::origin(&connection.client, &target.route.trusted, request.headers());
    Observation::begin(&connection.shared.access_log, target, origin, authority, request)
}

pub fn decide<B>(table: &Table, client: &Client, request: &Request<B>) -> Result<Decision, Refusal> {
    let authority = headers::check(request)?;
    let path = request.uri().path();
    let host = authority.host().trim_end_matches('.').to_ascii_lowercase();

    if let Some(answer) =
        path.strip_prefix(CHALLENGE_PATH).and_then(|token| table.key_authorization(&host, token))
    {
        return Ok(Decision::Answer(reply::text(StatusCode::OK, answer)));
    }

    let found = table.find(&host, path, request.headers()).ok_or(Refusal::NoRoute)?;
    let route = &found.target.route;
    if options::is_untrusted_subrequest(client, &route.trusted, request.headers()) {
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
        return Ok(Decision::Uncertified(found, authority));
    }
    let location =
        format!("https://{host}{}", request.uri().path_and_query().map_or("/", PathAndQuery::as_str));
    reply::redirect(StatusCode::PERMANENT_REDIRECT, location).map(Decision::Answer)
}
