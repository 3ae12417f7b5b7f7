//! Serves the admins' calls about the provider and its groups. Only `Set` needs the provider to be up.
//!
//! Invariant: a change ends the sessions that depend on a changed role, in the same transaction.

use std::sync::Arc;

use prost::Message as _;
use proto::capabilities::Capability;
use proto::model::{OidcProvider, Token};
use proto::oidc::{
    GetRequest, GrantGroupRequest, Provider, RemoveRequest, RevokeGroupRequest, SetRequest, Settings,
    providers_server,
};
use raft_store::{Actor, Store, Tables, Transaction};
use tonic::{Request, Response, Status};

use super::{settings, warnings};
use crate::api::accounts::tokens;
use crate::error::{self, Error};
use crate::infra::caller;
use crate::rules::capabilities;
use crate::rules::validate::limits;

const MAX_STORED_BYTES: usize = 512 << 10;

pub struct Providers {
    pub store: Store,
}

#[compile_once::async_trait]
impl providers_server::Providers for Providers {
    async fn get(&self, _: Request<GetRequest>) -> Result<Response<Settings>, Status> {
        let view = self.store.view();
        Ok(Response::new(describe(&view, view.oidc_provider().map(Arc::as_ref))))
    }

    async fn set(&self, request: Request<SetRequest>) -> Result<Response<Settings>, Status> {
        self.catch_up().await?;
        let stored = self.store.view().oidc_provider().cloned();
        let next = settings::merge(stored.as_deref(), request.get_ref())?;

        let refusal =
            |error| Error::Precondition(format!("{error}; nothing was changed: {}", remedy(&error)));
        let issuer = settings::confirm_issuer(&next).await.map_err(refusal)?;

        let edit = |stored: Option<&OidcProvider>| {
            let mut merged = settings::merge(stored, request.get_ref())?;
            if settings::is_same_issuer(&merged.issuer, &issuer) {
                merged.issuer.clone_from(&issuer);
            }
            Ok(Some(merged))
        };
        let mut answer = self.change(&caller::actor(&request), edit).await?;
        answer
            .get_mut()
            .warnings
            .extend(stored.iter().flat_map(|stored| warnings::of_dropped(stored, &next)));
        Ok(answer)
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<Settings>, Status> {
        self.change(&caller::actor(&request), |_| Ok(None)).await
    }

    async fn grant_group(&self, request: Request<GrantGroupRequest>) -> Result<Response<Settings>, Status> {
        let group = settings::name("group", &request.get_ref().group)?;
        let grant = tokens::check_grant(request.get_ref().grant.clone())?;

        let actor = caller::actor(&request);
        let changed = self.change(&actor, |stored| {
            let mut provider = required(stored)?;
            provider.groups.insert(group.clone(), grant.clone());
            limits::count("groups", provider.groups.len())?;
            Ok(Some(provider))
        });

        let mut answer = changed.await?;
        answer.get_mut().warnings.extend(warnings::of_grant(&self.store.view(), &group, &grant));
        Ok(answer)
    }

    async fn revoke_group(&self, request: Request<RevokeGroupRequest>) -> Result<Response<Settings>, Status> {
        let group = request.get_ref().group.trim();

        self.change(&caller::actor(&request), |stored| {
            let mut provider = required(stored)?;
            provider.groups.remove(group).ok_or_else(|| Error::not_found("group", group))?;
            Ok(Some(provider))
        })
        .await
    }
}

impl Providers {
    async fn catch_up(&self) -> Result<(), Status> {
        self.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))
    }

    /// Stores the provider that `edit` returns, or removes it for `None`.
    async fn change(
        &self,
        actor: &Actor,
        edit: impl Fn(Option<&OidcProvider>) -> Result<Option<OidcProvider>, Error> + Send + Sync,
    ) -> Result<Response<Settings>, Status> {
        self.catch_up().await?;
        let now = self.store.wall_clock().now();

        let changed = self.store.update(actor, |tx| {
            let next = edit(tx.oidc_provider().map(Arc::as_ref))?;
            write(tx, next.clone())?;

            let is_ended = |token: &Token| !token.has_expired(now) && !token.agrees_with(next.as_ref());
            let ended_sessions = tx.base().tokens().iter().filter(|token| is_ended(token)).count() as u32;
            tokens::remove_where(tx, is_ended);

            Ok(Settings { ended_sessions, ..describe(tx, next.as_ref()) })
        });
        changed.await.map(Response::new).map_err(error::status)
    }
}

fn remedy(error: &oidc::Error) -> &'static str {
    match error {
        oidc::Error::Untrusted { .. } => "check --issuer, and give --ca if the provider has a private CA",
        oidc::Error::Unreachable { .. } => "check --issuer, and that the managers can reach the provider",
        oidc::Error::Metadata(_) => "--issuer must be the provider's issuer, including its path",
        oidc::Error::NoSigningKey => {
            "give the provider a signing key, in Authentik under its protocol settings"
        }
        _ => "check the settings here and at the provider",
    }
}

fn write(tx: &mut Transaction, next: Option<OidcProvider>) -> Result<(), Error> {
    if let Some(next) = &next {
        capabilities::check(tx, Capability::Oidc)?;
        limits::size("provider", Provider::from(next).encoded_len(), MAX_STORED_BYTES)?;
    }

    match (tx.oidc_provider().cloned(), next) {
        (None, Some(next)) => tx.create(next),
        (Some(_), Some(next)) => tx.update(next),
        (Some(stored), None) => tx.remove(&stored.id),
        (None, None) => {}
    }
    Ok(())
}

fn required(stored: Option<&OidcProvider>) -> Result<OidcProvider, Error> {
    let remedy = "the swarm has no OIDC provider: add one with \"swarmctl oidc set\"";
    stored.cloned().ok_or_else(|| Error::Precondition(remedy.into()))
}

fn describe(tables: &Tables, provider: Option<&OidcProvider>) -> Settings {
    let Some(provider) = provider else { return Settings::default() };

    let mut warnings = Vec::new();
    if provider.groups.is_empty() {
        warnings.push("nobody can sign in until \"swarmctl oidc grant\" gives a group a role".into());
    }
    if tables.dashboard().is_none() {
        warnings.push("nobody can sign in until \"swarmctl dashboard\" switches the dashboard on".into());
    }

    Settings {
        provider: Some(Provider { client_secret: String::new(), ..Provider::from(provider) }),
        has_client_secret: !provider.client_secret.expose().is_empty(),
        ended_sessions: 0,
        warnings,
    }
}
