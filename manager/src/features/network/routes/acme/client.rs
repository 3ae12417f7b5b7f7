//! The HTTP client through which the ACME library reaches a CA.

use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, HttpClient, Problem};
use prost::bytes::Bytes;

use super::error::Error;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(3600);

/// Without `roots_pem`, the machine's roots verify the CA.
pub(super) fn connect(roots_pem: &str) -> Result<AccountBuilder, Error> {
    let roots = reqwest::Certificate::from_pem_bundle(roots_pem.as_bytes()).map_err(Error::crypto)?;

    let mut builder = reqwest::Client::builder()
        .https_only(true)
        .timeout(REQUEST_TIMEOUT)
        .user_agent(concat!("swarmd/", env!("CARGO_PKG_VERSION")));
    builder = proxy_env::configure(builder).map_err(Error::unreachable)?;
    if !roots.is_empty() {
        builder = builder.tls_certs_only(roots);
    }

    let client = builder.build().map_err(Error::unreachable)?;
    Ok(Account::builder_with_http(Box::new(Client(client))))
}

struct Client(reqwest::Client);

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let client = self.0.clone();
        Box::pin(async move { send(&client, request).await.map_err(instant_acme::Error::Other) })
    }
}

async fn send(
    client: &reqwest::Client,
    request: Request<BodyWrapper<Bytes>>,
) -> Result<BytesResponse, tower::BoxError> {
    let is_get = request.method() == Method::GET;
    let (head, body) = request.into_parts();
    let request = Request::from_parts(head, body.collect().await?.to_bytes());

    let (head, body) = Response::from(client.execute(request.try_into()?).await?).into_parts();
    let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?.to_bytes();
    let mut response = Response::from_parts(head, body);

    check_status(&response)?;
    // The library would discard a renewal window that comes without this header.
    if is_get {
        response.headers_mut().entry(RETRY_AFTER).or_insert(DEFAULT_RETRY_AFTER.as_secs().into());
    }
    Ok(response.map(Full::new).into())
}

/// Catches rate limits and outages before the library does, because its errors lack `Retry-After`.
fn check_status(response: &Response<Bytes>) -> Result<(), Error> {
    let status = response.status();
    if status != StatusCode::TOO_MANY_REQUESTS && !status.is_server_error() {
        return Ok(());
    }

    let detail = match serde_json::from_slice(response.body()) {
        Ok(Problem { detail: Some(detail), .. }) => detail,
        // A load balancer in front of the CA answers with a page of its own.
        _ => status.to_string(),
    };
    Err(match retry_after(response) {
        Some(retry_after) => Error::RateLimited { detail, retry_after },
        None if status.is_server_error() => Error::ServerFailed { detail },
        None => Error::RateLimited { detail, retry_after: DEFAULT_RETRY_AFTER },
    })
}

/// The header holds either seconds or a date.
fn retry_after(response: &Response<Bytes>) -> Option<Duration> {
    let value = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::network::routes::retry::FailureKind;

    #[test]
    fn rate_limits_and_outages_pass_through_the_library() {
        let limit = |seconds| FailureKind::RateLimit { retry_after: Duration::from_secs(seconds) };
        let busy = r#"{"detail": "busy"}"#;
        let cases = [
            (429, "90000", busy, limit(90_000), "the CA asks to wait: busy"),
            (429, "", busy, limit(3600), "the CA asks to wait: busy"),
            (503, "5", busy, limit(5), "the CA asks to wait: busy"),
            (502, "", "<html>", FailureKind::Outage, "the CA has failed: 502 Bad Gateway"),
        ];

        for (status, header, body, kind, message) in cases {
            let response = Response::builder().status(status).header(RETRY_AFTER, header);
            let caught = check_status(&response.body(body.into()).unwrap()).unwrap_err();

            let error = Error::from(instant_acme::Error::Other(caught.into()));
            assert_eq!(error.kind(), kind);
            assert_eq!(error.to_string(), message);
        }
    }
}
