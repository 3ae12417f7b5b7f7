//! Decides what answers a request: a task, a redirect, an ACME challenge or a refusal.

use std::sync::Arc;

use http::header::{CONNECTION, CONTENT_TYPE, LOCATION};
use http::uri::{Authority, PathAndQuery};
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use proto::model::Tls;

use super::body::{Content, ResponseBody};
use super::client::Client;
use super::connection::{Connection, Exchange};
use super::forward::forward;
use super::forwarding;
use super::headers;
use super::observation::Observation;
use super::refusal::Refusal;
use super::table::Table;
use super::target::Target;
use super::timeouts;

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

pub enum Decision {
    Forward(Arc<Target>, Authority),
    Answer(Response<Content>),
}

pub async fn handle(mut exchange: Exchange, request: Request<Incoming>) -> Response<ResponseBody> {
    let connection = &exchange.connection;
    let Connection { shared, client, .. } = &**connection;
    let version = request.version();
    let mut log = None;
    let mut idle_timeout = None;

    let decision =
        if exchange.is_flood() { Err(Refusal::Flood) } else { decide(&shared.table, client, &request) };
    let mut response = match decision {
        Ok(Decision::Forward(target, authority)) => {
            idle_timeout = Some(timeouts::within_response(&target.route, &request));
            let origin = forwarding::origin(client, &target.route.trusted, request.headers());
            let mut observation =
                Observation::begin(&shared.access_log, &target, origin, &authority, &request);
            observation.forwarding();

            let response =
                forward(connection, &target, authority, request).await.unwrap_or_else(|unanswered| {
                    observation.unanswered(&unanswered);
                    refuse(unanswered.refusal())
                });
            log = observation.finish(response.status(), response.body().task());
            response
        }
        Ok(Decision::Answer(response)) => response,
        Err(refusal) => refuse(refusal),
    };

    if version <= Version::HTTP_11 && shared.retiring.is_cancelled() {
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
    }

    exchange.begin_response(idle_timeout);
    response.map(|content| ResponseBody { content, exchange, log })
}

pub fn decide<B>(table: &Table, client: &Client, request: &Request<B>) -> Result<Decision, Refusal> {
    let authority = headers::check(request)?;
    let path = request.uri().path();
    let host = authority.host().trim_end_matches('.').to_ascii_lowercase();

    if let Some(answer) =
        path.strip_prefix(CHALLENGE_PATH).and_then(|token| table.key_authorization(&host, token))
    {
        return Ok(Decision::Answer(text(StatusCode::OK, answer)));
    }

    let target = table.find(&host, path, request.headers()).ok_or(Refusal::NoRoute)?;
    let route = &target.route;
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
        return Ok(Decision::Forward(target, authority));
    }

    // Without a certificate, the redirect would end in a failed handshake.
    if table.certificate(&host).is_none() && table.passthrough(&host).is_none() {
        return Err(Refusal::NoCertificate);
    }
    let location =
        format!("https://{host}{}", request.uri().path_and_query().map_or("/", PathAndQuery::as_str));
    let mut redirect = text(StatusCode::PERMANENT_REDIRECT, String::new());
    redirect.headers_mut().insert(LOCATION, location.try_into().map_err(|_| Refusal::Path)?);
    Ok(Decision::Answer(redirect))
}

fn refuse(refusal: Refusal) -> Response<Content> {
    let mut response = text(refusal.status(), format!("{}\n{refusal}\n", refusal.status()));
    if refusal == Refusal::Framing {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

fn text(status: StatusCode, text: String) -> Response<Content> {
    let mut response = Response::new(Content::Own(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}
