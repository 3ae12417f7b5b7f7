//! Sends the requests of a pull to a registry (OCI distribution specification).
//!
//! A refusal keeps its status and the pause that it asks for, which decide whether the request is repeated. The crate
//! `oci-client` returns neither of them, so it is not used.

mod authorization;
mod upload;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::model::ImageReference;
use reqwest::header::{ACCEPT, DATE, HeaderMap, HeaderName, HeaderValue, RANGE, RETRY_AFTER};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde::Deserialize;

use crate::image::manifest::{self, DOCUMENT_BYTES, MANIFEST_TYPES};

/// The server for the images of `docker.io`. Firewalls and proxies know it by this name.
const DOCKER_HUB: &str = "registry-1.docker.io";
/// The longest refusal that is read. Its text is shown to users.
const REFUSAL_BYTES: usize = 4 << 10;
/// The specification's descriptions of `UNAUTHORIZED` and `DENIED`, which many registries send for any cause.
const STOCK_MESSAGES: [&str; 2] = ["authentication required", "requested access to the resource is denied"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Transport {
    Https,
    /// HTTPS with any certificate. Like plain HTTP, it is only for registries that the operator has called insecure.
    Unverified,
    Http,
}

/// The rights that a client asks a token server for.
#[derive(Clone, Copy)]
pub(crate) enum Access {
    Login,
    Pull,
    Push,
}

/// A client of one registry with one login. All clones share its connections and tokens.
#[derive(Clone)]
pub(super) struct Distribution {
    http: reqwest::Client,
    transport: Transport,
    login: Login,
    identity: Option<Identity>,
    access: Access,
    credentials: Arc<authorization::Credentials>,
}

/// The credentials that a request carries.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Login {
    Anonymous,
    /// A user name and a password.
    Basic(String, String),
    Bearer(String),
}

/// An OAuth 2 refresh token in place of a password. Only the server that issues the registry's tokens gets it.
#[derive(Clone)]
pub(super) struct Identity {
    pub token: String,
    /// A client that follows no redirects, which could take the token to another server.
    pub http: reqwest::Client,
}

/// The part of a layer that a request returns.
pub(in crate::image) struct Blob {
    answer: Response,
    /// The bytes at the beginning that were not requested.
    skip: u64,
}

#[derive(Debug)]
pub(super) enum Failure {
    Refused(Refusal),
    /// An error below HTTP.
    Connection(reqwest::Error),
    /// An answer that does not follow the specification.
    Unusable(String),
}

/// An answer that is an error.
#[derive(Debug)]
pub(super) struct Refusal {
    pub status: StatusCode,
    /// The pause that the server asks for.
    pub retry_after: Option<Duration>,
    /// Empty if the answer names no reason in a known format.
    pub errors: Vec<Reason>,
    /// The answer is that of the server that issues the registry's tokens.
    pub by_token_server: bool,
}

/// The body of a refusal (OCI distribution specification, "Error Codes").
#[derive(Deserialize)]
pub(super) struct Envelope {
    pub errors: Vec<Reason>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Reason {
    code: ErrorCode,
    #[serde(default)]
    message: String,
}

/// The codes that change what happens next.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum ErrorCode {
    Denied,
    Unauthorized,
    ManifestUnknown,
    NameUnknown,
    NotFound,
    #[serde(rename = "TOOMANYREQUESTS")]
    TooManyRequests,
    #[serde(other)]
    Other,
}

impl Distribution {
    pub(super) fn new(
        http: reqwest::Client,
        transport: Transport,
        login: Login,
        identity: Option<Identity>,
    ) -> Self {
        Self { http, transport, login, identity, access: Access::Pull, credentials: Arc::default() }
    }

    /// Gets a manifest or index, with its digest. If the image's name has a digest, the document is verified.
    pub(super) async fn manifest(&self, image: &ImageReference) -> Result<(Vec<u8>, String), Failure> {
        let answer = self.send(Method::GET, image, &manifest_path(image), accept_manifests()).await?;
        let document = read(answer, DOCUMENT_BYTES).await?;
        match image.digest.as_deref() {
            Some(digest) if !manifest::is_digest_of(digest, &document) => {
                Err(Failure::Unusable(format!("the registry has sent another document than {digest}")))
            }
            Some(digest) => Ok((document, digest.to_owned())),
            None => {
                let digest = manifest::digest(&document);
                Ok((document, digest))
            }
        }
    }

    /// The digest of the manifest or index, without downloading it; `None` if the registry does not name it.
    pub(super) async fn digest(&self, image: &ImageReference) -> Result<Option<String>, Failure> {
        let answer = self.send(Method::HEAD, image, &manifest_path(image), accept_manifests()).await?;
        let digest = answer.headers().get("docker-content-digest");
        Ok(digest.and_then(|digest| digest.to_str().ok()).map(str::to_owned))
    }

    /// Gets a layer or configuration from the byte `offset` on.
    pub(super) async fn blob(
        &self,
        image: &ImageReference,
        digest: &str,
        offset: u64,
    ) -> Result<Blob, Failure> {
        let headers = match offset {
            0 => HeaderMap::new(),
            _ => header(RANGE, &format!("bytes={offset}-")),
        };
        let answer = self.send(Method::GET, image, &format!("blobs/{digest}"), headers).await?;
        // A registry may ignore the range and send everything.
        let skip = if answer.status() == StatusCode::PARTIAL_CONTENT { 0 } else { offset };
        Ok(Blob { answer, skip })
    }

    async fn send(
        &self,
        method: Method,
        image: &ImageReference,
        path: &str,
        headers: HeaderMap,
    ) -> Result<Response, Failure> {
        let request = |url| self.http.request(method.clone(), url).headers(headers.clone());
        self.send_authorized(image, &self.url(image, path), request).await
    }

    fn url(&self, image: &ImageReference, path: &str) -> String {
        format!("{}{}/{path}", self.base(image), image.repository)
    }

    fn base(&self, image: &ImageReference) -> String {
        let scheme = if self.transport == Transport::Http { "http" } else { "https" };
        let host = if image.registry == "docker.io" { DOCKER_HUB } else { &image.registry };
        format!("{scheme}://{host}/v2/")
    }
}

impl Blob {
    /// Appends the next bytes to `data`. Returns false at the end.
    pub(crate) async fn read(&mut self, data: &mut Vec<u8>) -> Result<bool, reqwest::Error> {
        let Some(part) = self.answer.chunk().await? else { return Ok(false) };
        let skipped = part.len().min(usize::try_from(self.skip).unwrap_or(usize::MAX));
        self.skip -= skipped as u64;
        data.extend_from_slice(&part[skipped..]);
        Ok(true)
    }
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        Self::Connection(error)
    }
}

impl Reason {
    /// Reads a denial that is one line of text. A web page would only clutter an error.
    fn from_line(body: &[u8]) -> Option<Self> {
        let text = str::from_utf8(body).ok()?.trim();
        let is_line = !text.starts_with('<') && !text.contains('\n');
        is_line.then(|| Self { code: ErrorCode::Other, message: text.to_owned() })
    }
}

impl Refusal {
    async fn read(answer: Response, by_token_server: bool) -> Self {
        let (status, retry_after) = (answer.status(), retry_after(answer.headers()));
        // Many refusals have a text for humans, or none.
        let body = read(answer, REFUSAL_BYTES).await.unwrap_or_default();
        let errors = match serde_json::from_slice::<Envelope>(&body) {
            Ok(envelope) => envelope.errors,
            Err(_) if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                Vec::from_iter(Reason::from_line(&body))
            }
            Err(_) => Vec::new(),
        };
        Self { status, retry_after, errors, by_token_server }
    }

    /// Returns whether the server has said more than its status does.
    pub(super) fn gives_reason(&self) -> bool {
        self.errors
            .iter()
            .any(|error| !error.message.is_empty() && !STOCK_MESSAGES.contains(&&*error.message))
    }

    /// Returns whether the same request may succeed later.
    pub(super) fn is_momentary(&self) -> bool {
        is_momentary(self.status) || self.has_code(&[ErrorCode::TooManyRequests])
    }

    pub(super) fn has_code(&self, codes: &[ErrorCode]) -> bool {
        self.errors.iter().any(|error| codes.contains(&error.code))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.status)?;
        if self.by_token_server {
            write!(f, " from its token server")?;
        }
        for error in self.errors.iter().filter(|error| !error.message.is_empty()) {
            write!(f, " ({})", error.message.replace(char::is_control, " "))?;
        }
        match self.retry_after {
            Some(pause) if !pause.is_zero() => {
                write!(f, ", try again in {}", humantime::format_duration(pause))
            }
            _ => Ok(()),
        }
    }
}

/// The statuses for something that passes (RFC 9110, section 15; RFC 6585, section 4).
fn is_momentary(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::REQUEST_TIMEOUT
            | StatusCode::TOO_MANY_REQUESTS
            | StatusCode::BAD_GATEWAY
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT
    )
}

fn manifest_path(image: &ImageReference) -> String {
    format!("manifests/{}", image.digest.as_deref().or(image.tag.as_deref()).unwrap_or("latest"))
}

fn accept_manifests() -> HeaderMap {
    header(ACCEPT, &MANIFEST_TYPES.join(", "))
}

fn header(name: HeaderName, value: &str) -> HeaderMap {
    let value = HeaderValue::from_str(value).expect("it has only letters, digits and signs");
    HeaderMap::from_iter([(name, value)])
}

fn with_credentials(request: RequestBuilder, credentials: &Login) -> RequestBuilder {
    match credentials {
        Login::Anonymous => request,
        Login::Basic(username, password) => request.basic_auth(username, Some(password)),
        Login::Bearer(token) => request.bearer_auth(token),
    }
}

async fn accepted(answer: Response, by_token_server: bool) -> Result<Response, Failure> {
    match answer.status().is_success() {
        true => Ok(answer),
        false => Err(Failure::Refused(Refusal::read(answer, by_token_server).await)),
    }
}

async fn read(mut answer: Response, most_bytes: usize) -> Result<Vec<u8>, Failure> {
    let mut document = Vec::new();
    while let Some(part) = answer.chunk().await? {
        document.extend_from_slice(&part);
        if document.len() > most_bytes {
            return Err(Failure::Unusable(format!(
                "the registry has sent a document of over {most_bytes} bytes"
            )));
        }
    }
    Ok(document)
}

/// The pause in the header `Retry-After`: seconds or a date (RFC 9110, section 10.2.3). A date counts from the time of
/// the answer on the server's own clock, if the answer has it.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok()).map(str::trim);
    let wanted = text(RETRY_AFTER)?;
    if let Ok(seconds) = wanted.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = |text: &str| httpdate::parse_http_date(text).ok();
    let answered = text(DATE).and_then(date).unwrap_or_else(SystemTime::now);
    date(wanted).map(|date| date.duration_since(answered).unwrap_or_default())
}

#[cfg(test)]
mod tests;
