//! Connects the ACME library to a CA, and decides how long to wait after each kind of failure.

use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, HttpClient, Problem};
use prost::bytes::Bytes;
use proto::model::{AcmeConfig, CertificateFailure};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Let's Encrypt allows five failed validations of a name in an hour.
const REFUSAL_PAUSES_MINUTES: [u64; 6] = [1, 5, 15, 45, 180, 360];
const MAX_OUTAGE_PAUSE: Duration = Duration::from_secs(10 * 60);
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(3600);
pub(super) const MAX_RETRY_AFTER: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// The order is lost.
    #[error("{0}")]
    Refused(String),
    /// The same order can continue later.
    #[error("{0}")]
    Outage(String),
    #[error("the CA asks to wait: {detail}")]
    RateLimited { detail: String, retry_after: Duration },
}

impl Error {
    pub fn refused(reason: impl ToString) -> Self {
        Self::Refused(reason.to_string())
    }

    /// Counts the error, and returns the pause before the next attempt.
    pub fn count(&self, failure: &mut CertificateFailure) -> Duration {
        if let Self::Refused(_) = self {
            let step = (failure.refusals as usize).min(REFUSAL_PAUSES_MINUTES.len() - 1);
            failure.refusals += 1;
            return Duration::from_secs(60 * REFUSAL_PAUSES_MINUTES[step]);
        }
        failure.outages += 1;
        let pause = Duration::from_secs(2_u64.saturating_pow(failure.outages)).min(MAX_OUTAGE_PAUSE);
        match self {
            Self::RateLimited { retry_after, .. } => (*retry_after).clamp(pause, MAX_RETRY_AFTER),
            _ => pause,
        }
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        let is_bad_nonce = problem.r#type.as_ref().is_some_and(|kind| kind.ends_with(":badNonce"));
        let reason = format!("the CA says: {}", problem.detail.or(problem.r#type).unwrap_or_default());
        if is_bad_nonce { Self::Outage(reason) } else { Self::Refused(reason) }
    }
}

impl From<instant_acme::Error> for Error {
    fn from(error: instant_acme::Error) -> Self {
        match error {
            instant_acme::Error::Api(problem) => problem.into(),
            instant_acme::Error::Timeout(_) => Self::Outage("the CA has not finished the order yet".into()),
            instant_acme::Error::Other(error) => {
                error.downcast().map_or_else(|other| unreachable(&*other), |own| *own)
            }
            error => Self::Refused(format!("the CA's answer is not valid ACME: {error}")),
        }
    }
}

fn unreachable(error: &(dyn std::error::Error + 'static)) -> Error {
    Error::Outage(format!("cannot reach the CA: {}", proto::root_cause(error)))
}

pub(super) fn connect(config: &AcmeConfig) -> Result<AccountBuilder, Error> {
    let roots =
        reqwest::Certificate::from_pem_bundle(config.directory_roots.as_bytes()).map_err(Error::refused)?;
    let client = reqwest::Client::builder()
        .https_only(true)
        .timeout(REQUEST_TIMEOUT)
        .user_agent(concat!("swarmd/", env!("CARGO_PKG_VERSION")));
    let client = proxy_env::configure(client).map_err(|error| unreachable(&error))?;
    let client = if roots.is_empty() { client } else { client.tls_certs_only(roots) };
    Ok(Account::builder_with_http(Box::new(Client(client.build().map_err(|error| unreachable(&error))?))))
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
    let (head, body) = request.into_parts();
    let request = Request::from_parts(head, body.collect().await?.to_bytes());
    let (head, body) = Response::from(client.execute(request.try_into()?).await?).into_parts();
    let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?.to_bytes();
    let response = Response::from_parts(head, body);
    check_status(&response)?;
    Ok(response.map(Full::new).into())
}

/// The library's errors do not include `Retry-After`.
fn check_status(response: &Response<Bytes>) -> Result<(), Error> {
    let status = response.status();
    if status != StatusCode::TOO_MANY_REQUESTS && !status.is_server_error() {
        return Ok(());
    }
    let problem = serde_json::from_slice::<Problem>(response.body()).ok();
    let detail = problem.and_then(|problem| problem.detail).unwrap_or_else(|| status.to_string());
    Err(match retry_after(response) {
        None if status.is_server_error() => Error::Outage(format!("the CA has failed: {detail}")),
        pause => Error::RateLimited { detail, retry_after: pause.unwrap_or(DEFAULT_RETRY_AFTER) },
    })
}

fn retry_after(response: &Response<Bytes>) -> Option<Duration> {
    let value = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    let until_date = || httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok();
    value.parse().ok().map(Duration::from_secs).or_else(until_date)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_than_five_validations_fail_in_an_hour() {
        let mut failure = CertificateFailure::default();
        let pauses = Vec::from_iter((0..20).map(|_| Error::refused("").count(&mut failure)));
        assert!(pauses.windows(4).all(|pauses| pauses.iter().sum::<Duration>().as_secs() > 3600));
    }

    #[test]
    fn a_rate_limit_sets_the_pause() {
        let response = Response::builder().status(429).header(RETRY_AFTER, 90_000);
        let limited = check_status(&response.body(r#"{"detail": "too many"}"#.into()).unwrap()).unwrap_err();
        let error = Error::from(instant_acme::Error::Other(limited.into()));
        assert_eq!(error.to_string(), "the CA asks to wait: too many");
        assert_eq!(error.count(&mut CertificateFailure::default()).as_secs(), 90_000);
    }
}
