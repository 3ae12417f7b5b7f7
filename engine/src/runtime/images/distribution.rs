//! Sends the requests of a pull to a registry (OCI distribution specification), with the login, or with a token for it
//! (Docker's token authentication).
//!
//! A refusal keeps its status and the pause that it asks for, which decide whether the request is repeated. The client
//! of `oci-client` returns neither of them, so only the types of that library are used.

mod upload;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http_auth::ChallengeParser;
use oci_client::Reference;
use oci_client::errors::{OciEnvelope, OciError, OciErrorCode};
use oci_client::secrets::RegistryAuth as Login;
use parking_lot::{Mutex, MutexGuard};
use reqwest::header::{
    ACCEPT, DATE, HeaderMap, HeaderName, HeaderValue, RANGE, RETRY_AFTER, WWW_AUTHENTICATE,
};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde::Deserialize;

use super::content::DOCUMENT_BYTES;
use super::manifest::{self, MANIFEST_TYPES};

/// The longest refusal that is read. Its text is shown to users.
const REFUSAL_BYTES: usize = 4 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Transport {
    Https,
    /// HTTPS with any certificate. Like plain HTTP, it is only for registries that the operator has called insecure.
    Unverified,
    Http,
}

/// The rights that a client asks a token server for.
#[derive(Clone, Copy)]
pub(super) enum Access {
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
    /// The login or token that the registry wants, by repository.
    credentials: Arc<Mutex<HashMap<String, Login>>>,
}

/// An OAuth 2 refresh token in place of a password. Only the server that issues the registry's tokens gets it.
#[derive(Clone)]
pub(super) struct Identity {
    pub token: String,
    /// A client that follows no redirects, which could take the token to another server.
    pub http: reqwest::Client,
}

/// The part of a layer that a request returns.
pub(super) struct Blob {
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
    /// Empty if the answer is not in the format of the specification.
    pub errors: Vec<OciError>,
    /// The answer is that of the server that issues the registry's tokens.
    pub by_token_server: bool,
}

/// The server that issues the registry's tokens.
struct TokenServer {
    realm: String,
    service: Option<String>,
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
    pub(super) async fn manifest(&self, image: &Reference) -> Result<(Vec<u8>, String), Failure> {
        let answer = self.send(Method::GET, image, &manifest_path(image), accept_manifests()).await?;
        let document = read(answer, DOCUMENT_BYTES).await?;
        match image.digest() {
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
    pub(super) async fn digest(&self, image: &Reference) -> Result<Option<String>, Failure> {
        let answer = self.send(Method::HEAD, image, &manifest_path(image), accept_manifests()).await?;
        let digest = answer.headers().get("docker-content-digest");
        Ok(digest.and_then(|digest| digest.to_str().ok()).map(str::to_owned))
    }

    /// Gets a layer or configuration from the byte `offset` on.
    pub(super) async fn blob(&self, image: &Reference, digest: &str, offset: u64) -> Result<Blob, Failure> {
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
        image: &Reference,
        path: &str,
        headers: HeaderMap,
    ) -> Result<Response, Failure> {
        let url = self.url(image, path);
        self.send_authorized(image, || self.http.request(method.clone(), &url).headers(headers.clone())).await
    }

    async fn send_authorized(
        &self,
        image: &Reference,
        request: impl Fn() -> RequestBuilder,
    ) -> Result<Response, Failure> {
        let attempt = |credentials: &Login| with_credentials(request(), credentials).send();
        let known = self.lock().get(image.repository()).cloned();
        if let Some(credentials) = known {
            let answer = attempt(&credentials).await?;
            // A token expires.
            if answer.status() != StatusCode::UNAUTHORIZED {
                return accepted(answer, false).await;
            }
        }
        let credentials = self.authenticate(image).await?;
        accepted(attempt(&credentials).await?, false).await
    }

    /// Finds out what the registry wants: nothing, the login, or a token.
    async fn authenticate(&self, image: &Reference) -> Result<Login, Failure> {
        let credentials = match &self.login {
            Login::Bearer(_) => self.login.clone(),
            Login::Anonymous | Login::Basic(..) => {
                let answer = self.http.get(self.base(image)).send().await?;
                if is_momentary(answer.status()) {
                    return Err(Failure::Refused(Refusal::read(answer, false).await));
                }
                let wants_login = answer.headers().contains_key(WWW_AUTHENTICATE);
                match token_server(answer.headers()) {
                    Some(server) => self.token(image, &server).await?,
                    None if wants_login => self.login.clone(),
                    None => Login::Anonymous,
                }
            }
        };
        self.lock().insert(image.repository().to_owned(), credentials.clone());
        Ok(credentials)
    }

    async fn token(&self, image: &Reference, server: &TokenServer) -> Result<Login, Failure> {
        #[derive(Deserialize)]
        struct Answer {
            token: Option<String>,
            access_token: Option<String>,
        }
        let answer = self.token_request(image, server)?.send().await?;
        let document = read(accepted(answer, true).await?, DOCUMENT_BYTES).await?;
        let answer = serde_json::from_slice::<Answer>(&document).ok();
        let mut tokens = answer.into_iter().flat_map(|answer| [answer.token, answer.access_token]).flatten();
        let token = tokens.find(|token| !token.is_empty());
        // The answer is not shown, since it may have a secret.
        let none = || Failure::Unusable(format!("the token server {} has sent no token", server.realm));
        token.map(Login::Bearer).ok_or_else(none)
    }

    fn token_request(&self, image: &Reference, server: &TokenServer) -> Result<RequestBuilder, Failure> {
        let scope = |actions| ("scope", format!("repository:{}:{actions}", image.repository()));
        let mut query = match self.access {
            Access::Login => Vec::new(),
            Access::Pull => vec![scope("pull")],
            Access::Push => vec![scope("pull,push")],
        };
        query.extend(server.service.clone().map(|service| ("service", service)));
        let has_secret = self.identity.is_some() || self.login != Login::Anonymous;
        if has_secret && self.transport == Transport::Https && !server.realm.starts_with("https:") {
            return Err(Failure::Unusable(format!(
                "the token server {} has no TLS, so it gets no login: give it TLS, or start swarmd with \
                 --insecure-registry {}",
                server.realm,
                image.registry()
            )));
        }
        let Some(Identity { token, http }) = &self.identity else {
            return Ok(with_credentials(self.http.get(&server.realm).query(&query), &self.login));
        };
        query.extend([
            ("grant_type", "refresh_token".to_owned()),
            ("refresh_token", token.clone()),
            ("client_id", "swarmd".to_owned()),
        ]);
        Ok(http.post(&server.realm).form(&query))
    }

    fn url(&self, image: &Reference, path: &str) -> String {
        format!("{}{}/{path}", self.base(image), image.repository())
    }

    fn base(&self, image: &Reference) -> String {
        let scheme = if self.transport == Transport::Http { "http" } else { "https" };
        format!("{scheme}://{}/v2/", image.resolve_registry())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Login>> {
        self.credentials.lock()
    }
}

impl Blob {
    /// Appends the next bytes to `data`. Returns false at the end.
    pub(super) async fn read(&mut self, data: &mut Vec<u8>) -> Result<bool, reqwest::Error> {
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

impl Refusal {
    async fn read(answer: Response, by_token_server: bool) -> Self {
        let (status, retry_after) = (answer.status(), retry_after(answer.headers()));
        // Many refusals have a text for humans, or none.
        let body = read(answer, REFUSAL_BYTES).await.unwrap_or_default();
        let envelope = serde_json::from_slice::<OciEnvelope>(&body);
        let errors = envelope.map(|envelope| envelope.errors).unwrap_or_default();
        Self { status, retry_after, errors, by_token_server }
    }

    /// Returns whether the same request may succeed later.
    pub(super) fn is_momentary(&self) -> bool {
        is_momentary(self.status) || self.has_code(&[OciErrorCode::Toomanyrequests])
    }

    pub(super) fn has_code(&self, codes: &[OciErrorCode]) -> bool {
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
            write!(f, " ({})", error.message)?;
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

fn manifest_path(image: &Reference) -> String {
    format!("manifests/{}", image.digest().or(image.tag()).unwrap_or("latest"))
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

/// `None` if the registry wants no token.
fn token_server(headers: &HeaderMap) -> Option<TokenServer> {
    let values = headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
    let mut challenges = values.flat_map(ChallengeParser::new).flatten();
    let bearer = challenges.find(|challenge| challenge.scheme.eq_ignore_ascii_case("Bearer"))?;
    let parameter = |name: &str| {
        let found = bearer.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.to_unescaped())
    };
    Some(TokenServer { realm: parameter("realm")?, service: parameter("service") })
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
