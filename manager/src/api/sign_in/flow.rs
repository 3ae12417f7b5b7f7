//! Serves the browsers' calls, and gives a person the session that their groups allow.
//!
//! Invariant: these calls need no token, so they hold nothing between two requests, and are limited in number.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use identity::listener::address_group;
use oidc::{ClaimNames, Identity, Verifier};
use proto::account::IssuedToken;
use proto::account::audit_entry::Outcome;
use proto::model::{OidcProvider, Person};
use proto::oidc::{BeginRequest, BeginResponse, FinishRequest, GetOfferRequest, Offer, sign_in_server};
use proto::printable;
use raft_store::{Actor, Store};
use reqwest::Url;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Request, Response, Status};

use super::settings;
use crate::api::accounts::tokens::{self, Draft};
use crate::error::{self, Error, enumerate};
use crate::infra::audit::rate_limit::RateLimit;
use crate::infra::audit::{Attempt, Audit};
use crate::infra::caller;

/// Well below the limit on one address's anonymous calls, which the checks of tokens also count against.
const MAX_WAITING_FOR_PROVIDER: usize = 32;
const MAX_NAME_BYTES: usize = 128;
/// OpenID Connect Core 1.0, section 2.
const MAX_SUBJECT_BYTES: usize = 255;

pub struct SignIn {
    store: Store,
    audit: Audit,
    waiting: Semaphore,
    /// A stranger must not be able to flood the provider through the managers.
    calls: RateLimit<IpAddr>,
    /// By subject. A viewer must not be able to fill the audit log.
    sessions: RateLimit<String>,
}

#[compile_once::async_trait]
impl sign_in_server::SignIn for SignIn {
    async fn get_offer(&self, _: Request<GetOfferRequest>) -> Result<Response<Offer>, Status> {
        let issuer = self.settings().and_then(|settings| Url::parse(&settings.issuer).ok());
        let provider = issuer.as_ref().and_then(Url::host_str).unwrap_or_default().into();
        Ok(Response::new(Offer { provider }))
    }

    async fn begin(&self, request: Request<BeginRequest>) -> Result<Response<BeginResponse>, Status> {
        let _permit = self.admit(caller::remote_ip(&request))?;
        let origin = &request.get_ref().origin;
        let settings = self.settings_for(origin)?;

        let provider = settings::discover(&settings, origin).await.map_err(failure)?;
        let verifier = Verifier::generate();
        let url = provider.begin(&verifier, &settings.scopes);
        Ok(Response::new(BeginResponse { url, verifier: verifier.into_secret() }))
    }

    async fn finish(&self, request: Request<FinishRequest>) -> Result<Response<IssuedToken>, Status> {
        let _permit = self.admit(caller::remote_ip(&request))?;
        let mut attempt = self.audit.attempt(request.extensions(), "dashboard login");

        match Box::pin(self.sign_in(request.get_ref(), &mut attempt)).await {
            Ok(session) => Ok(Response::new(session)),
            Err(status) => Err(self.audit.record_error(&attempt, status)),
        }
    }
}

impl SignIn {
    pub fn new(store: Store, audit: Audit) -> Self {
        Self {
            store,
            audit,
            waiting: Semaphore::new(MAX_WAITING_FOR_PROVIDER),
            calls: RateLimit::new(60, Duration::from_secs(1)),
            sessions: RateLimit::new(30, Duration::from_secs(60)),
        }
    }

    fn admit(&self, from: Option<IpAddr>) -> Result<SemaphorePermit<'_>, Status> {
        if from.is_some_and(|from| !self.calls.admit(address_group(from))) {
            return Err(too_many());
        }
        self.waiting.try_acquire().map_err(|_| too_many())
    }

    /// `None` without a provider, and while the dashboard is off.
    fn settings(&self) -> Option<Arc<OidcProvider>> {
        let view = self.store.view();
        view.dashboard().and(view.oidc_provider()).cloned()
    }

    fn settings_for(&self, origin: &str) -> Result<Arc<OidcProvider>, Error> {
        let settings = self.settings().ok_or_else(switched_off)?;
        if !settings.dashboard_urls.iter().any(|url| url == origin) {
            let urls = enumerate(&settings.dashboard_urls);
            return Err(Error::Precondition(format!("to sign in, open the dashboard at {urls}")));
        }
        Ok(settings)
    }

    /// Puts the person into `attempt` as soon as the provider has named them.
    async fn sign_in(&self, request: &FinishRequest, attempt: &mut Attempt) -> Result<IssuedToken, Status> {
        let settings = self.settings_for(&request.origin)?;
        let identity = identify(&settings, request).await.map_err(failure)?;
        attempt.who = format!("user {}", identity.name);
        attempt.arguments = format!("subject {}", identity.subject);

        if !self.sessions.admit(identity.subject.clone()) {
            return Err(too_many());
        }

        // Another manager may just have changed the groups.
        self.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let issued = self.store.update(&Actor::System, |tx| {
            let current = tx.oidc_provider().cloned().ok_or_else(switched_off)?;
            let person = Person {
                issuer: settings.issuer.clone(),
                subject: identity.subject.clone(),
                groups: current
                    .groups
                    .keys()
                    .filter(|group| identity.groups.contains(group))
                    .cloned()
                    .collect(),
            };
            let Some(grant) = current.grant_for(&person) else {
                // The person's earlier sessions rest on groups that they have left.
                tokens::remove_where(tx, |token| tokens::subject(token) == Some(person.subject.as_str()));
                return Ok(None);
            };

            let detail = format!("{grant}, as a member of {}", enumerate(&person.groups));
            tx.audit(attempt.entry(tx.now(), Outcome::Done, &detail));

            let session = Draft::of_person(identity.name.clone(), person, grant, current.session_lifetime);
            session.issue(tx, self.store.wall_clock().now()).map(Some)
        });
        issued.await.map_err(error::status)?.ok_or_else(|| no_role(&settings, &identity).into())
    }
}

async fn identify(settings: &OidcProvider, request: &FinishRequest) -> Result<Identity, oidc::Error> {
    let verifier = request.verifier.parse()?;
    let names = ClaimNames { name: settings.name_claim.as_deref(), groups: &settings.groups_claim };

    let provider = settings::discover(settings, &request.origin).await?;
    let identity = provider.finish(&verifier, &request.callback_query, names).await?;
    if !(1..=MAX_SUBJECT_BYTES).contains(&identity.subject.len()) {
        return Err(oidc::Error::InvalidToken("its subject is empty or too long".into()));
    }

    let name = printable::abridged_to(&printable::cell(&identity.name), MAX_NAME_BYTES).into_owned();
    Ok(Identity { name, ..identity })
}

fn failure(error: oidc::Error) -> Error {
    use oidc::Error::*;

    match error {
        Unreachable { .. } | Untrusted { .. } => {
            Error::Unavailable(format!("{error}; access tokens still work"))
        }
        Refused(_) | ForeignCallback | InvalidToken(_) | TooManyGroups(_) => Error::Denied(error.to_string()),
        Insecure(_)
        | Metadata(_)
        | Unusable { .. }
        | NoSigningKey
        | ClientRefused
        | ScopeRefused(_)
        | NoName(_) => Error::Precondition(error.to_string()),
    }
}

fn no_role(settings: &OidcProvider, Identity { name, groups, .. }: &Identity) -> Error {
    Error::Denied(if groups.is_empty() {
        format!(
            "the provider has sent no groups for {name} in the claim {:?}: an admin must check the \
             memberships, --scope and --groups-claim",
            settings.groups_claim
        )
    } else {
        format!(
            "no group of {name} ({}) has a role here: an admin can give one with \"swarmctl oidc grant\"",
            enumerate(groups)
        )
    })
}

fn switched_off() -> Error {
    Error::Precondition("sign-in through OIDC is switched off: use an access token".into())
}

fn too_many() -> Status {
    Status::resource_exhausted("too many sign-ins: try again in a minute, or use an access token")
}
