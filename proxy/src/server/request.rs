//! Decides what answers a request: a task, a redirect, an ACME challenge or a refusal.

use std::sync::Arc;

use http::header::{CONNECTION, CONTENT_TYPE, LOCATION};
use http::uri::{Authority, PathAndQuery};
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use proto::model::Tls;
use tokio::time::Instant;

use super::access_log::Entry;
use super::body::{Content, ResponseBody};
use super::connection::{Connection, Exchange};
use super::forward::forward;
use super::headers;
use super::refusal::Refusal;
use super::table::Target;

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

enum Decision {
    Forward(Arc<Target>, Authority),
    Answer(Response<Content>),
}

pub async fn handle(mut exchange: Exchange, request: Request<Incoming>) -> Response<ResponseBody> {
    let (connection, version) = (&exchange.connection, request.version());
    let decision = if exchange.is_flood() { Err(Refusal::Flood) } else { decide(connection, &request) };
    let (mut log, mut idle_timeout) = (None, None);
    let mut response = match decision {
        Ok(Decision::Forward(target, authority)) => {
            let start = Instant::now();
            idle_timeout = Some(target.route.idle_timeout);
            log = target.route.is_logged.then(|| {
                Entry::begin(&connection.shared.access_log, &connection.client, &target, &authority, &request)
            });
            let response = forward(connection, &target, authority, request).await.unwrap_or_else(refuse);
            target.service.count(response.status(), start.elapsed());
            response
        }
        Ok(Decision::Answer(response)) => response,
        Err(refusal) => refuse(refusal),
    };
    if version <= Version::HTTP_11 && connection.shared.retiring.is_cancelled() {
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
    }
    log.iter_mut().for_each(|entry| entry.answered(response.status(), response.body().task()));
    exchange.begin_response(idle_timeout);
    response.map(|content| ResponseBody { content, exchange, log })
}

fn decide(connection: &Connection, request: &Request<Incoming>) -> Result<Decision, Refusal> {
    let authority = headers::check(request)?;
    let (table, path) = (&connection.shared.table, request.uri().path());
    let host = authority.host().trim_end_matches('.').to_ascii_lowercase();
    if let Some(answer) =
        path.strip_prefix(CHALLENGE_PATH).and_then(|token| table.key_authorization(&host, token))
    {
        return Ok(Decision::Answer(text(StatusCode::OK, answer)));
    }
    let target = table.find(&host, path).ok_or(Refusal::NoRoute)?;
    if connection.client.has_tls
        || target.route.tls == Tls::None
        || headers::was_https(&connection.client, &target.route, request.headers())
    {
        return Ok(Decision::Forward(target, authority));
    }
    table.certificate(&host).ok_or(Refusal::NoCertificate)?;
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
