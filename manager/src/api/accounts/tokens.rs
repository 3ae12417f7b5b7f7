//! Issues and revokes access tokens, one-time logins and sessions.
//!
//! Invariant: a login or session has no more rights than the token with which it was made, and does not outlive it.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use identity::{AccessToken, RootDigest};
use proto::account::{self, CreateTokenRequest, IssuedToken, ResumeTokenResponse, RevokeTokenResponse};
use proto::capabilities::Capability;
use proto::convert::{self, Within as _};
use proto::model::{AccessRole, Grant, Person, Token, TokenId, TokenKind};
use raft_store::{Actor, Store, Transaction};
use tonic::Status;

use crate::error::{Error, status};
use crate::rules::{capabilities, rights, validate};

const LOGIN_LIFETIME: Duration = Duration::from_secs(15 * 60);
pub const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);
const MAX_LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// The most logins and sessions of one token or person. A further one ends the oldest.
const MAX_SESSIONS: usize = 64;
const ID_DIGITS_IN_NAME: usize = 6;

/// A token that has no secret yet.
pub struct Draft<'a> {
    name: String,
    kind: TokenKind,
    grant: Grant,
    lifetime: Option<Duration>,
    /// The caller's token, for a login or a session.
    source: Option<&'a Token>,
    person: Option<Person>,
}

pub(super) async fn create(
    store: &Store,
    actor: &Actor,
    caller: Option<&Token>,
    request: &CreateTokenRequest,
) -> Result<IssuedToken, Status> {
    refuse_session(caller)?;
    issue(store, actor, check(request)?).await
}

pub(super) async fn create_login(
    store: &Store,
    actor: &Actor,
    caller: Option<&Token>,
    name: String,
    own: Grant,
    role: Option<AccessRole>,
) -> Result<IssuedToken, Status> {
    refuse_session(caller)?;
    let role = role.unwrap_or(own.role);
    if role > own.role {
        return Err(Status::permission_denied(rights::needs_role("such a login", role, &own)));
    }
    let grant = Grant { role, may_exec: own.may_exec && role == own.role, ..own };
    let lifetime = Some(LOGIN_LIFETIME);
    issue(store, actor, Draft { name, kind: TokenKind::Login, grant, lifetime, source: caller, person: None })
        .await
}

pub(super) async fn log_in(store: &Store, actor: &Actor, caller: &Token) -> Result<IssuedToken, Status> {
    refuse_session(Some(caller))?;

    let session = Draft {
        name: caller.name.clone(),
        kind: TokenKind::Session,
        grant: caller.grant.clone(),
        lifetime: Some(SESSION_LIFETIME),
        source: Some(caller),
        person: None,
    };
    issue(store, actor, session).await
}

pub(super) async fn revoke(
    store: &Store,
    actor: &Actor,
    id: &TokenId,
) -> Result<RevokeTokenResponse, Status> {
    let revoked = store.update(actor, |tx| {
        tx.tokens().get(id).ok_or_else(|| Error::not_found("token", id))?;
        remove_where(tx, |token| token.id == *id || token.parent.as_ref() == Some(id));
        Ok(RevokeTokenResponse {})
    });
    revoked.await.map_err(status)
}

pub(super) async fn resume(
    store: &Store,
    actor: &Actor,
    id: &TokenId,
) -> Result<ResumeTokenResponse, Status> {
    let resumed = store.update(actor, |tx| {
        let token = tx.tokens().get(id).cloned().ok_or_else(|| Error::not_found("token", id))?;
        if token.is_suspended {
            tx.update(Token { is_suspended: false, ..Token::clone(&token) });
        }
        Ok(ResumeTokenResponse {})
    });
    resumed.await.map_err(status)
}

pub fn remove_where(tx: &mut Transaction, is_removed: impl Fn(&Token) -> bool) {
    let removed = Vec::from_iter(
        tx.base().tokens().iter().filter(|token| is_removed(token)).map(|token| token.id.clone()),
    );
    removed.into_iter().for_each(|id| tx.remove(id));
}

/// Otherwise a stolen session could renew itself for ever.
fn refuse_session(caller: Option<&Token>) -> Result<(), Error> {
    match caller {
        Some(Token { kind: TokenKind::Session, .. }) => {
            Err(Error::Denied("a session cannot make further tokens".into()))
        }
        _ => Ok(()),
    }
}

pub fn check_grant(grant: Option<account::Grant>) -> Result<Grant, Error> {
    let grant = grant.ok_or_else(|| convert::Error::missing("grant"))?;
    let grant = Grant::try_from(grant).within("grant")?;
    validate::limits::count("grant.stack", grant.stacks.len())?;
    if grant.may_exec && grant.role != AccessRole::Operator {
        let reason =
            "it is for the role operator: a viewer never runs commands, and an admin always may".into();
        return Err(Error::Refused { field: "grant.may_exec".into(), reason });
    }
    for stack in &grant.stacks {
        validate::service_name("grant.stack", stack)?;
        if grant.role == AccessRole::Admin {
            let remedy =
                "an admin controls the nodes, and so cannot be limited to a stack: use the role operator";
            return Err(Error::invalid("grant.stack", stack, remedy));
        }
    }
    Ok(grant)
}

fn check(request: &CreateTokenRequest) -> Result<Draft<'static>, Error> {
    let grant = check_grant(request.grant.clone())?;
    if !request.name.is_empty() {
        validate::object_name("name", &request.name)?;
    }
    let lifetime = convert::duration("lifetime", request.lifetime)?;
    if let Some(lifetime) = lifetime.filter(|time| time.is_zero() || *time > MAX_LIFETIME) {
        return Err(Error::invalid(
            "lifetime",
            proto::units::duration(lifetime),
            "it must be above 0 and below 100 years",
        ));
    }
    Ok(Draft {
        name: request.name.clone(),
        kind: TokenKind::Api,
        grant,
        lifetime,
        source: None,
        person: None,
    })
}

async fn issue(store: &Store, actor: &Actor, draft: Draft<'_>) -> Result<IssuedToken, Status> {
    store.update(actor, |tx| draft.issue(tx, store.wall_clock().now())).await.map_err(status)
}

impl Draft<'_> {
    pub fn of_person(name: String, person: Person, grant: Grant, lifetime: Duration) -> Self {
        Self {
            name,
            kind: TokenKind::Session,
            grant,
            lifetime: Some(lifetime),
            source: None,
            person: Some(person),
        }
    }

    pub fn issue(&self, tx: &mut Transaction, now: SystemTime) -> Result<IssuedToken, Error> {
        capabilities::check(tx, Capability::Accounts)?;
        if self.grant.needs_stack_rights() {
            capabilities::check(tx, Capability::StackRights)?;
        }

        let cluster = tx.cluster().ok_or_else(|| Error::Unavailable("this manager is starting".into()))?;
        let secret = AccessToken::generate(RootDigest::of(&cluster.root_ca.cert));
        let secret = secret.map_err(|error| Error::Internal(error.to_string()))?;

        let token = self.complete(secret.id(), now, tx)?;
        let issued = IssuedToken { token: Some((&token).into()), secret: secret.to_string() };
        remove_old_sessions(tx, &token, now);
        tx.create(token);
        Ok(issued)
    }

    /// Uses up the source, if that is a login.
    fn complete(&self, id: TokenId, now: SystemTime, tx: &mut Transaction) -> Result<Token, Error> {
        if self.kind != TokenKind::Api && tx.dashboard().is_none() {
            return Err(Error::Precondition(
                "the dashboard is off: an admin can switch it on with \"swarmctl dashboard\"".into(),
            ));
        }
        let parent = match self.source {
            Some(source) if tx.tokens().get(&source.id).is_none() => {
                return Err(Error::Denied("the token is no longer valid".into()));
            }
            Some(login @ Token { kind: TokenKind::Login, .. }) => {
                tx.remove(&login.id);
                login.parent.clone()
            }
            source => source.map(|source| source.id.clone()),
        };
        let parent_end = parent.as_ref().and_then(|parent| tx.base().tokens().get(parent)?.expires_at);
        let expires_at: Option<SystemTime> =
            self.lifetime.map(|time| now + time).into_iter().chain(parent_end).min();
        let name = match &*self.name {
            "" => format!("{}-{}", self.grant.role.name(), &id.as_str()[..ID_DIGITS_IN_NAME]),
            name => name.to_owned(),
        };
        Ok(Token {
            id,
            meta: Default::default(),
            name,
            kind: self.kind,
            grant: self.grant.clone(),
            expires_at,
            parent,
            person: self.person.clone(),
            is_suspended: false,
            last_used_at: None,
        })
    }
}

/// Expired API tokens stay, so that their owners can see why they no longer work.
fn remove_old_sessions(tx: &mut Transaction, new: &Token, now: SystemTime) {
    let is_sibling = |token: &Token| {
        token.kind != TokenKind::Api && token.parent == new.parent && subject(token) == subject(new)
    };

    let mut versions =
        Vec::from_iter(tx.base().tokens().iter().filter(|it| is_sibling(it)).map(|it| it.meta.version));
    versions.sort_unstable_by_key(|version| Reverse(*version));
    let newest_surplus = versions.get(MAX_SESSIONS - 1).copied();

    // A person's earlier sessions may rest on a group that the person has left since.
    let is_outdated =
        |token: &Token| Some(token.meta.version) <= newest_surplus || token.person != new.person;
    remove_where(tx, |token| {
        (token.kind != TokenKind::Api && token.has_expired(now)) || (is_sibling(token) && is_outdated(token))
    });
}

pub fn subject(token: &Token) -> Option<&str> {
    token.person.as_ref().map(|person| person.subject.as_str())
}
