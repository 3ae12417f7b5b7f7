//! Answers a registry's challenges with the login, or with a token for it (Docker's token authentication).
//!
//! The challenge of the refused request counts: a registry may protect only some of its repositories, or
//! redirect to a server with a token server of its own.
//!
//! Invariant: a server gets credentials only after it has asked for them, and without TLS only for an insecure registry.

use std::collections::HashMap;
use std::time::Duration;

use http_auth::ChallengeParser;
use parking_lot::Mutex;
use proto::model::ImageReference;
use reqwest::header::{HeaderMap, WWW_AUTHENTICATE};
use reqwest::{RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::{
    Access, DOCUMENT_BYTES, Distribution, Failure, Identity, Login, Refusal, Transport, accepted,
    is_momentary, read, with_credentials,
};
use crate::go_json;

/// The most servers that may refuse a request in turn, each after a redirect by the one before.
const MAX_REDIRECTS: usize = 3;
/// The lifetime of a token without `expires_in`, as the specification sets it.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// The login or token that a server wants, by its origin and the repository.
#[derive(Default)]
pub(super) struct Credentials(Mutex<HashMap<(String, String), Credential>>);

struct Credential {
    login: Login,
    /// `None` unless a token server has issued it.
    renewal: Option<Renewal>,
}

#[derive(Clone)]
struct Renewal {
    server: TokenServer,
    due: Instant,
}

impl From<Login> for Credential {
    fn from(login: Login) -> Self {
        Self { login, renewal: None }
    }
}

/// The server that issues a registry's tokens, as a challenge names it.
#[derive(Clone)]
pub(super) struct TokenServer {
    pub realm: String,
    pub service: Option<String>,
    pub scopes: Vec<String>,
}

impl Credentials {
    pub(super) fn get(&self, url: &Url, image: &ImageReference) -> Option<Login> {
        self.0.lock().get(&key(url, image)).map(|credential| credential.login.clone())
    }

    fn renewal(&self, url: &Url, image: &ImageReference) -> Option<Renewal> {
        self.0.lock().get(&key(url, image))?.renewal.clone()
    }

    fn set(&self, url: &Url, image: &ImageReference, credential: Credential) {
        self.0.lock().insert(key(url, image), credential);
    }
}

fn key(url: &Url, image: &ImageReference) -> (String, String) {
    (url.origin().ascii_serialization(), image.repository.to_owned())
}

impl Distribution {
    /// `request` makes the request for `url`, or for the place to which the registry redirects it.
    pub(super) async fn send_authorized(
        &self,
        image: &ImageReference,
        url: &str,
        request: impl Fn(Url) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        let mut url =
            Url::parse(url).map_err(|error| Failure::Unusable(format!("{url} is no URL: {error}")))?;
        if self.credentials.get(&url, image).is_none() {
            self.greet(image, &url).await?;
        }
        let (mut redirects, mut are_fresh) = (0..MAX_REDIRECTS, false);
        loop {
            let answer = self.send_with_current_token(image, &url, &request).await?;
            if answer.status() != StatusCode::UNAUTHORIZED {
                return accepted(answer, false).await;
            }
            // The library drops the credentials when it follows a redirect to another server.
            let is_redirected = answer.url().origin() != url.origin();
            if is_redirected && redirects.next().is_some() {
                (url, are_fresh) = (answer.url().clone(), false);
                if self.credentials.get(&url, image).is_some() {
                    continue;
                }
            } else if is_redirected {
                return accepted(answer, false).await;
            }
            if are_fresh || !self.answer_challenge(image, &answer).await? {
                return accepted(answer, false).await;
            }
            are_fresh = true;
        }
    }

    /// Renews a token that is about to expire, or that the server refuses without a challenge. Amazon's
    /// registries answer an expired token with 400 or 403.
    async fn send_with_current_token(
        &self,
        image: &ImageReference,
        url: &Url,
        request: &impl Fn(Url) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        let send = || {
            let login = self.credentials.get(url, image).unwrap_or(Login::Anonymous);
            with_credentials(request(url.clone()), &login).send()
        };
        let Some(renewal) = self.credentials.renewal(url, image) else { return Ok(send().await?) };

        if Instant::now() < renewal.due {
            let answer = send().await?;
            if !may_refuse_token(&answer) {
                return Ok(answer);
            }
        }

        let token = self.token(image, renewal.server).await?;
        self.credentials.set(url, image, token);
        Ok(send().await?)
    }

    /// Asks `/v2/` what the registry wants, since some registries hide a private repository from a client without credentials,
    /// and do not challenge it there.
    async fn greet(&self, image: &ImageReference, registry: &Url) -> Result<(), Failure> {
        if let Login::Bearer(_) = self.login {
            self.credentials.set(registry, image, self.login.clone().into());
            return Ok(());
        }
        let answer = self.http.get(self.base(image)).send().await?;
        if is_momentary(answer.status()) {
            return Err(Failure::Refused(Refusal::read(answer, false).await));
        }
        let wants_credentials =
            answer.url().origin() == registry.origin() && self.answer_challenge(image, &answer).await?;
        if !wants_credentials {
            self.credentials.set(registry, image, Login::Anonymous.into());
        }
        Ok(())
    }

    /// Gets the credentials that the server of `answer` asks for. Returns false if it asks for none, or this client has none.
    async fn answer_challenge(&self, image: &ImageReference, answer: &Response) -> Result<bool, Failure> {
        let credentials = match (token_server(answer.headers()), &self.login) {
            _ if !answer.headers().contains_key(WWW_AUTHENTICATE) => return Ok(false),
            (Some(server), Login::Anonymous | Login::Basic(..)) => self.token(image, server).await?,
            (None, Login::Anonymous) => return Ok(false),
            (_, login) => login.clone().into(),
        };
        self.check_tls(image, "server", &answer.url().origin().ascii_serialization())?;
        self.credentials.set(answer.url(), image, credentials);
        Ok(true)
    }

    async fn token(&self, image: &ImageReference, server: TokenServer) -> Result<Credential, Failure> {
        #[derive(Default, Deserialize)]
        struct Answer {
            token: Option<String>,
            access_token: Option<String>,
            /// Seconds. A value of another type does not spoil the token.
            expires_in: Option<Value>,
        }

        let requested = Instant::now();
        let answer = self.token_request(image, &server)?.send().await?;
        let document = read(accepted(answer, true).await?, DOCUMENT_BYTES).await?;
        let answer = go_json::from_slice::<Answer>(&document).unwrap_or_default();

        let mut tokens = [answer.token, answer.access_token].into_iter().flatten();
        let Some(token) = tokens.find(|token| !token.is_empty()) else {
            // The answer is not shown, since it may have a secret.
            return Err(Failure::Unusable(format!("the token server {} has sent no token", server.realm)));
        };

        let seconds = answer.expires_in.and_then(|seconds| seconds.as_u64()).filter(|seconds| *seconds > 0);
        let lifetime = seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs).min(MAX_LIFETIME);
        // The last tenth is left for a request to arrive.
        let due = requested + lifetime * 9 / 10;
        Ok(Credential { login: Login::Bearer(token), renewal: Some(Renewal { server, due }) })
    }

    pub(super) fn token_request(
        &self,
        image: &ImageReference,
        server: &TokenServer,
    ) -> Result<RequestBuilder, Failure> {
        self.check_tls(image, "token server", &server.realm)?;
        let scopes = self.scopes(image, server);
        let service = server.service.clone().map(|service| ("service", service));
        let Some(Identity { token, http }) = &self.identity else {
            let query = Vec::from_iter(scopes.into_iter().map(|scope| ("scope", scope)).chain(service));
            return Ok(with_credentials(self.http.get(&server.realm).query(&query), &self.login));
        };
        let scope = (!scopes.is_empty()).then(|| ("scope", scopes.join(" ")));
        let mut form = Vec::from_iter(scope.into_iter().chain(service));
        form.extend([
            ("grant_type", "refresh_token".to_owned()),
            ("refresh_token", token.clone()),
            ("client_id", "swarmd".to_owned()),
        ]);
        Ok(http.post(&server.realm).form(&form))
    }

    /// The rights that this client needs, and those that the challenge names: after a redirect the repository may have another name.
    fn scopes(&self, image: &ImageReference, server: &TokenServer) -> Vec<String> {
        let actions = match self.access {
            Access::Login => None,
            Access::Pull => Some("pull"),
            Access::Push => Some("pull,push"),
        };
        let own = actions.map(|actions| format!("repository:{}:{actions}", image.repository));
        let others = server.scopes.iter().filter(|scope| Some(*scope) != own.as_ref());
        own.iter().chain(others).cloned().collect()
    }

    fn check_tls(&self, image: &ImageReference, role: &str, url: &str) -> Result<(), Failure> {
        let has_secret = self.identity.is_some() || self.login != Login::Anonymous;
        if has_secret && self.transport == Transport::Https && !url.starts_with("https:") {
            return Err(Failure::Unusable(format!(
                "the {role} {url} has no TLS, so it gets no login: give it TLS, or start swarmd with --insecure-registry {}",
                image.registry
            )));
        }
        Ok(())
    }
}

fn may_refuse_token(answer: &Response) -> bool {
    match answer.status() {
        StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN => true,
        StatusCode::UNAUTHORIZED => !answer.headers().contains_key(WWW_AUTHENTICATE),
        _ => false,
    }
}

/// `None` if the server wants no token.
pub(super) fn token_server(headers: &HeaderMap) -> Option<TokenServer> {
    let values = headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
    let mut challenges = values.flat_map(ChallengeParser::new).flatten();
    let bearer = challenges.find(|challenge| challenge.scheme.eq_ignore_ascii_case("Bearer"))?;
    let parameter = |name: &str| {
        let found = bearer.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.to_unescaped())
    };
    let scopes = parameter("scope").unwrap_or_default().split_whitespace().map(str::to_owned).collect();
    Some(TokenServer { realm: parameter("realm")?, service: parameter("service"), scopes })
}
