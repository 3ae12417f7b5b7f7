//! Connects to registries, with the right transport and credentials, and explains their errors to users.
//!
//! Registries are reached by HTTPS with a verified certificate. For an insecure registry, HTTPS without verification
//! and then plain HTTP are tried as well, and the one that has worked comes first the next time.

mod certificates;
pub(crate) mod distribution;
mod insecure;
mod manifest_cache;
mod mirrors;
pub(crate) mod remote;
pub(crate) mod retry;
mod upload;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::root_cause;
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, StatusCode};
use tokio::time::Instant;

use super::RegistryAuth;
use super::manifest::Fetched;
use super::name::Name;
use crate::{Error, TlsFault};
use certificates::Certificates;
use distribution::{Blob, Distribution, ErrorCode, Failure, Identity, Login, Refusal, Transport};
use insecure::Insecure;
use manifest_cache::ManifestCache;
pub(crate) use mirrors::Mirrors;
pub(super) use upload::Upload;

/// As in Docker. It includes the DNS lookup, in which a dead name server costs 5 s, and the library divides it
/// among the server's addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest pause between two parts of a response.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for getting a manifest, with name resolution, authentication and all transports.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(75);
/// The same limit if there is a local image to use instead. It allows for slow lookups of both the registry and
/// its token server.
const FALLBACK_TIMEOUT: Duration = Duration::from_secs(15);
/// For this time, a registry that did not answer is not queried again, so that many tasks do not all wait for it.
const FALLBACK_FOR: Duration = Duration::from_secs(60);
/// The beginning of rustls's error for an invalid certificate.
const CERTIFICATE: &str = "invalid peer certificate";
/// The beginning of its error for a server that ends the handshake.
const ALERT: &str = "received fatal alert";
/// The number of clients that are kept. Each new client reads all root certificates.
const MAX_CACHED_CLIENTS: usize = 64;

pub(crate) struct Registries {
    insecure: Insecure,
    mirrors: Mirrors,
    certs_dir: PathBuf,
    connections: Mutex<Connections>,
    pub(super) manifests: ManifestCache,
}

#[derive(Default)]
struct Connections {
    /// The transport that has worked for each registry.
    transports: HashMap<String, Transport>,
    /// The last time at which a registry did not answer.
    unreachable_since: HashMap<String, Instant>,
    clients: HashMap<(String, Transport, Option<RegistryAuth>), Distribution>,
}

/// A connection to the registry of one image.
pub(super) struct Session {
    client: Distribution,
    name: Name,
}

impl Registries {
    pub(crate) fn new(insecure: &[String], certs_dir: PathBuf) -> Result<Self, Error> {
        // An error means that a provider is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        Ok(Self {
            insecure: Insecure::parse(insecure)?,
            mirrors: Mirrors::default(),
            certs_dir,
            connections: Mutex::default(),
            manifests: ManifestCache::default(),
        })
    }

    pub(crate) fn with_mirrors(self, mirrors: Mirrors) -> Self {
        Self { mirrors, ..self }
    }

    /// Asks the mirrors for the image's document, and then its registry, which alone gets the login. `fallback`: there is a
    /// local image, which may be outdated.
    pub(super) async fn resolve(
        &self,
        name: &Name,
        auth: Option<&RegistryAuth>,
        fallback: bool,
    ) -> Result<(Session, Fetched), Error> {
        self.find(name, auth, if fallback { Goal::Refresh } else { Goal::Document }).await
    }

    /// Like [`resolve`](Self::resolve), but downloads the document only from a registry that answers no `HEAD`.
    pub(super) async fn digest(&self, name: &Name, auth: Option<&RegistryAuth>) -> Result<String, Error> {
        self.find(name, auth, Goal::Digest).await.map(|(_, fetched)| fetched.digest)
    }

    async fn find(
        &self,
        name: &Name,
        auth: Option<&RegistryAuth>,
        goal: Goal,
    ) -> Result<(Session, Fetched), Error> {
        for mirrored in self.mirrors.names(name) {
            match self.ask(name, &mirrored, None, goal).await {
                Ok(found) => return Ok(found),
                Err(error) => {
                    tracing::info!(image = mirrored.full(), %error, "a mirror does not provide the image");
                }
            }
        }
        self.ask(name, name, auth, goal).await
    }

    /// `name` is the name of `image` at the server that is asked, which may be a mirror.
    async fn ask(
        &self,
        image: &Name,
        name: &Name,
        auth: Option<&RegistryAuth>,
        goal: Goal,
    ) -> Result<(Session, Fetched), Error> {
        let fallback = goal == Goal::Refresh;
        let registry = name.registry();
        let unreachable =
            |reason: String| Error::Unreachable { registry: registry.to_owned(), reason, tls: None };
        if fallback
            && self.lock().unreachable_since.get(registry).is_some_and(|since| since.elapsed() < FALLBACK_FOR)
        {
            return Err(unreachable("it did not answer a moment ago".to_owned()));
        }
        let timeout = if fallback { FALLBACK_TIMEOUT } else { RESOLVE_TIMEOUT };
        let outcome =
            match tokio::time::timeout(timeout, Box::pin(self.try_transports(image, name, auth, goal))).await
            {
                Ok(outcome) => outcome,
                Err(_) => Err(unreachable(format!("no answer within {} s", timeout.as_secs()))),
            };
        let mut connections = self.lock();
        match &outcome {
            Err(Error::Unreachable { .. }) => {
                connections.unreachable_since.insert(registry.to_owned(), Instant::now());
            }
            _ => _ = connections.unreachable_since.remove(registry),
        }
        drop(connections);
        outcome
    }

    async fn try_transports(
        &self,
        image: &Name,
        name: &Name,
        auth: Option<&RegistryAuth>,
        goal: Goal,
    ) -> Result<(Session, Fetched), Error> {
        let mut last = None;
        for transport in self.transports(name.registry()) {
            let client = self.client(name.registry(), transport, auth)?;
            let session = Session { client, name: name.clone() };
            match self.current_manifest(image, &session, goal).await {
                Ok(fetched) => {
                    self.lock().transports.insert(name.registry().to_owned(), transport);
                    return Ok((session, fetched));
                }
                // The next transport is tried only if the registry does not support this one.
                Err(error @ (Error::Unreachable { .. } | Error::PlainHttp { .. })) => {
                    self.forget(name.registry());
                    last = Some(self.with_remedy(error));
                }
                Err(error @ (Error::Busy { .. } | Error::NoSuchImage { .. })) => return Err(error),
                // A server may refuse a client without a certificate in any way.
                Err(error) => {
                    self.forget(name.registry());
                    return Err(error);
                }
            }
        }
        Err(last.expect("there is at least one transport"))
    }

    /// Downloads the document only if its digest is unknown.
    async fn current_manifest(&self, image: &Name, session: &Session, goal: Goal) -> Result<Fetched, Error> {
        if (goal == Goal::Digest || self.manifests.knows_repository(image))
            && let Some(digest) = session.digest().await?
        {
            match self.manifests.get(image, &digest) {
                Some(known) => return Ok(known),
                None if goal == Goal::Digest => return Ok(Fetched { document: Vec::new(), digest }),
                None => {}
            }
        }

        let fetched = session.manifest(None).await?;
        self.manifests.insert(image, &fetched.digest, &fetched.document);
        Ok(fetched)
    }

    /// Drops the client, so that the next attempt reads the certificates again, which may have been the reason for
    /// the failure.
    fn forget(&self, registry: &str) {
        self.lock().clients.retain(|(of, ..), _| of != registry);
    }

    fn with_remedy(&self, error: Error) -> Error {
        let Error::Unreachable { registry, reason, tls: Some(fault) } = error else { return error };
        let reason = explain_tls(fault, reason, &self.certs_dir.join(host_of(&registry)));
        Error::Unreachable { registry, reason, tls: Some(fault) }
    }

    fn transports(&self, registry: &str) -> Vec<Transport> {
        if self.mirrors.is_plain(registry) {
            return vec![Transport::Http];
        }
        if !self.insecure.allows(host_of(registry)) {
            return vec![Transport::Https];
        }
        match self.lock().transports.get(registry) {
            Some(Transport::Http) => vec![Transport::Http, Transport::Unverified],
            _ => vec![Transport::Unverified, Transport::Http],
        }
    }

    fn client(
        &self,
        registry: &str,
        transport: Transport,
        auth: Option<&RegistryAuth>,
    ) -> Result<Distribution, Error> {
        let key = (registry.to_owned(), transport, auth.cloned());
        if let Some(client) = self.lock().clients.get(&key) {
            return Ok(client.clone());
        }
        let http = self.http(registry, transport, Policy::default, READ_TIMEOUT)?;
        let identity = match auth {
            Some(auth) if auth.registry_token.is_empty() && !auth.identity_token.is_empty() => {
                let http = self.http(registry, transport, Policy::none, READ_TIMEOUT)?;
                Some(Identity { token: auth.identity_token.clone(), http })
            }
            _ => None,
        };
        let client = Distribution::new(http, transport, credentials(auth), identity);
        let mut connections = self.lock();
        if connections.clients.len() >= MAX_CACHED_CLIENTS {
            connections.clients.clear();
        }
        connections.clients.insert(key, client.clone());
        Ok(client)
    }

    fn http(
        &self,
        registry: &str,
        transport: Transport,
        redirects: fn() -> Policy,
        read_timeout: Duration,
    ) -> Result<reqwest::Client, Error> {
        let Certificates { authorities, identity } =
            Certificates::read(&self.certs_dir.join(host_of(registry)))?;
        let builder = || {
            let builder = reqwest::Client::builder()
                .tls_danger_accept_invalid_certs(transport == Transport::Unverified)
                .connect_timeout(CONNECT_TIMEOUT)
                .read_timeout(read_timeout)
                .redirect(redirects())
                .user_agent(concat!("swarmd/", env!("CARGO_PKG_VERSION")));
            let builder = identity.iter().cloned().fold(builder, ClientBuilder::identity);
            proxy_env::configure(builder)
        };
        // The library makes no client on a machine without CA certificates, although it may never have to verify anything.
        let client = builder().and_then(|builder| builder.tls_certs_merge(authorities.clone()).build());
        let client = client.or_else(|_| builder()?.tls_certs_only(authorities).build());
        client.map_err(|error| Error::Unreachable {
            registry: registry.to_owned(),
            reason: format!("no client can be made: {}", root_cause(&error)),
            tls: None,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.connections.lock()
    }
}

/// The purpose of a lookup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Document,
    /// There is a local image, which may be outdated.
    Refresh,
    /// The document may stay empty.
    Digest,
}

impl Session {
    /// Asks for the image's digest with `HEAD`. `None` if only a download can tell.
    async fn digest(&self) -> Result<Option<String>, Error> {
        match self.client.digest(self.name.reference()).await {
            Ok(named) => Ok(self.name.digest().map(str::to_owned).or(named)),
            // Some registries do not support `HEAD`, and a refusal of it has no body that gives the reason.
            Err(Failure::Refused(Refusal { by_token_server: false, retry_after: None, .. })) => Ok(None),
            Err(failure) => Err(explain(&self.name, failure)),
        }
    }

    /// Gets the manifest or index with this digest, which is verified. Without `digest` it is that of the image's name.
    pub(super) async fn manifest(&self, digest: Option<&str>) -> Result<Fetched, Error> {
        let reference = match digest {
            Some(digest) => self.name.reference().with_digest(digest),
            None => self.name.reference().clone(),
        };
        let answer = self.client.manifest(&reference).await;
        let (document, digest) = answer.map_err(|failure| explain(&self.name, failure))?;
        Ok(Fetched { document, digest })
    }

    /// Gets a layer or configuration from the byte `offset` on.
    pub(super) async fn blob(&self, digest: &str, offset: u64) -> Result<Blob, Error> {
        let answer = self.client.blob(self.name.reference(), digest, offset).await;
        answer.map_err(|failure| explain(&self.name, failure))
    }
}

/// The address of a mirror may have a path.
fn host_of(address: &str) -> &str {
    address.split_once('/').map_or(address, |(host, _)| host)
}

/// The login that the registry itself may get, which excludes an identity token.
fn credentials(auth: Option<&RegistryAuth>) -> Login {
    match auth {
        Some(auth) if !auth.registry_token.is_empty() => Login::Bearer(auth.registry_token.clone()),
        Some(auth) if auth.identity_token.is_empty() && !auth.username.is_empty() => {
            Login::Basic(auth.username.clone(), auth.password.clone())
        }
        _ => Login::Anonymous,
    }
}

fn explain(name: &Name, failure: Failure) -> Error {
    match failure {
        Failure::Refused(refusal) => refused(name, &refusal),
        Failure::Connection(error) if error.is_timeout() => Error::Unreachable {
            registry: name.registry().to_owned(),
            reason: "it does not answer".to_owned(),
            tls: None,
        },
        Failure::Connection(error) => transport(name, &root_cause(&error).to_string(), error.is_connect()),
        Failure::Unusable(reason) => Error::Pull { image: name.full(), reason, retry: false },
    }
}

fn refused(name: &Name, refusal: &Refusal) -> Error {
    use ErrorCode::{Denied, ManifestUnknown, NameUnknown, NotFound, Unauthorized};
    let (image, status) = (name.full(), refusal.status);
    if refusal.is_momentary() {
        let registry = name.registry().to_owned();
        return Error::Busy { registry, reason: refusal.to_string(), pause: refusal.retry_after };
    }
    let is_denied = refusal.has_code(&[Unauthorized, Denied])
        || matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
        || (refusal.by_token_server && status.is_client_error());
    let is_unknown = refusal.has_code(&[ManifestUnknown, NameUnknown, NotFound])
        || (refusal.errors.is_empty() && status == StatusCode::NOT_FOUND);
    if is_denied {
        return Error::Denied { image, answer: refusal.gives_reason().then(|| refusal.to_string()) };
    }
    match is_unknown {
        true => Error::NoSuchImage { image },
        false => Error::Pull {
            image,
            reason: format!("the registry answers {refusal}"),
            retry: status.is_server_error(),
        },
    }
}

/// Converts an error below HTTP. Only the text of rustls's error shows that the registry has answered in plain text.
fn transport(name: &Name, reason: &str, connecting: bool) -> Error {
    let registry = name.registry().to_owned();
    if reason.contains("InvalidContentType") {
        return Error::PlainHttp { registry };
    }

    let tls = tls_fault(reason);
    match connecting || tls.is_some() {
        true => Error::Unreachable { registry, reason: reason.to_owned(), tls },
        false => Error::Pull { image: name.full(), reason: reason.to_owned(), retry: true },
    }
}

/// Reads the text of rustls's error, which is all that the HTTP client passes on.
fn tls_fault(text: &str) -> Option<TlsFault> {
    if text.contains(ALERT) {
        return Some(if text.contains("Certificate") { TlsFault::ClientRefused } else { TlsFault::Alert });
    }

    let (_, detail) = text.split_once(CERTIFICATE)?;
    Some(if detail.contains("CaUsedAsEndEntity") {
        TlsFault::CaCertificate
    } else if detail.contains("UnknownIssuer") || detail.contains("BadSignature") {
        TlsFault::UnknownIssuer
    } else {
        TlsFault::InvalidCertificate
    })
}

/// Adds the remedy, and replaces rustls's names for the faults of a certificate. `folder` holds the certificates for
/// the registry.
fn explain_tls(fault: TlsFault, reason: String, folder: &Path) -> String {
    match fault {
        TlsFault::CaCertificate => format!(
            "{CERTIFICATE}: it is a CA certificate; give the registry one with CA:FALSE, or start swarmd with \
             --insecure-registry"
        ),
        TlsFault::UnknownIssuer => format!(
            "{CERTIFICATE}: signed by unknown authority; a public registry needs the package ca-certificates; for any \
             other, put its CA into {} on each node",
            folder.join("ca.crt").display()
        ),
        TlsFault::InvalidCertificate => {
            format!("{reason}; replace the registry's certificate, or start swarmd with --insecure-registry")
        }
        TlsFault::ClientRefused => format!(
            "{reason}; put a client certificate that it accepts into {} as client.cert and client.key",
            folder.display()
        ),
        TlsFault::Alert => reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_authority_is_mended_by_its_certificate() {
        let explained = |fault| {
            let reason = format!("{CERTIFICATE}: {fault}");
            explain_tls(tls_fault(&reason).unwrap(), reason, Path::new("/"))
        };
        assert!(explained("UnknownIssuer").ends_with("put its CA into /ca.crt on each node"));
        assert!(explained("Other(OtherError(CaUsedAsEndEntity))").contains("CA:FALSE"));
        assert!(!explained("certificate expired").contains("/ca.crt"));
    }

    fn message(status: u16, body: &str, by_token_server: bool) -> String {
        let errors = serde_json::from_str::<distribution::Envelope>(body);
        let refusal = Refusal {
            status: StatusCode::from_u16(status).unwrap(),
            retry_after: (status == 429).then_some(Duration::from_secs(90)),
            errors: errors.map(|envelope| envelope.errors).unwrap_or_default(),
            by_token_server,
        };
        refused(&Name::parse("r:5000/app:v1").unwrap(), &refusal).to_string()
    }

    #[test]
    fn refusals_are_explained() {
        let denied = "access to image r:5000/app:v1 denied: it does not exist, or it needs other credentials \
                      (--with-registry-auth)";
        let busy = "registry r:5000 refuses requests for the moment";
        let limit = r#"{"errors":[{"code":"TOOMANYREQUESTS","message":"limit reached"}]}"#;
        for (status, body, by_token_server, expected) in [
            (429, "slow down", false, format!("{busy}: 429 Too Many Requests, try again in 1m 30s")),
            (403, limit, false, format!("{busy}: 403 Forbidden (limit reached)")),
            (503, "", true, format!("{busy}: 503 Service Unavailable from its token server")),
            (401, "", true, denied.to_owned()),
            (401, "", false, denied.to_owned()),
            (404, r#"{"errors":[{"code":"DENIED"}]}"#, false, denied.to_owned()),
            (404, "<html>", false, "No such image: r:5000/app:v1".to_owned()),
            (
                400,
                r#"{"errors":[{"code":"NAME_UNKNOWN"}]}"#,
                false,
                "No such image: r:5000/app:v1".to_owned(),
            ),
            (
                500,
                "",
                false,
                "pull of r:5000/app:v1 failed: the registry answers 500 Internal Server Error".to_owned(),
            ),
        ] {
            assert_eq!(message(status, body, by_token_server), expected, "{status} {body}");
        }
    }
}
