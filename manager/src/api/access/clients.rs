//! Serves the calls of people and their tools, and records them in the audit log.
//!
//! The token, its role and the request's target are checked before the handler runs. The handler's writes
//! are checked as it makes them, and its answer is redacted on the way back.

use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use futures_util::future::BoxFuture;
use http::header::ORIGIN;
use identity::{Connection, Peer};
use proto::model::{AccessRole, Grant, Token};
use raft_store::Actor;
use tonic::Status;

use super::bearer::{self, Tokens};
use super::call_limits::CallLimits;
use super::denied::Denied;
use super::redact::{Reader, Redactor};
use super::review::CallReview;
use super::rule::{Call, Scope};
use super::target::Target;
use super::{messages, request_size, table};
use crate::infra::audit::{Attempt, Audit};
use crate::infra::caller;

/// Passes a request to its service.
pub type Serve<'a> = Box<dyn FnOnce(Request) -> BoxFuture<'a, Result<Response, Status>> + Send + 'a>;

pub(super) struct Clients {
    pub tokens: Tokens,
    pub audit: Audit,
    pub limits: CallLimits,
}

impl Clients {
    /// Serves a call with the rights of its token, whatever the connection would allow.
    pub async fn call_with_token(&self, mut request: Request, serve: Serve<'_>) -> Result<Response, Status> {
        let call = find_call(request.uri().path())?;
        let token = self.authenticate(&mut request, call).await?;
        let permit = self.limits.begin_with_token(&token)?;
        let request = request.map(|body| self.tokens.while_valid(body, token.id.clone(), None));

        let response = self.call_with_rights_of(&token, request, call, serve).await?;

        // A change may revoke its own token, and must still be answered. An error has no body.
        if call.is_audited || response.headers().contains_key(Status::GRPC_STATUS) {
            return Ok(response);
        }
        Ok(response.map(|body| self.tokens.while_valid(body, token.id.clone(), Some(permit))))
    }

    /// Serves the call of a process that this manager has started. Its token is in no store.
    pub async fn call_as_delegate(
        &self,
        request: Request,
        token: Arc<Token>,
        serve: Serve<'_>,
    ) -> Result<Response, Status> {
        let call = find_call(request.uri().path())?;
        self.call_with_rights_of(&token, request, call, serve).await
    }

    async fn call_with_rights_of(
        &self,
        token: &Arc<Token>,
        mut request: Request,
        call: &Call,
        serve: Serve<'_>,
    ) -> Result<Response, Status> {
        request.extensions_mut().insert(Arc::clone(token));
        let response = self.call(request, call, Some(token), serve).await?;

        Ok(match call.redactor.filter(|_| token.grant != Grant::FULL) {
            Some(redactor) => self.redact(response, redactor, token.grant.clone()),
            None => response,
        })
    }

    /// Serves a call, and records it if it changes something, discloses a secret or is refused. A caller
    /// without a token must have been admitted by the guard, and has all rights.
    pub async fn call(
        &self,
        request: Request,
        call: &Call,
        token: Option<&Token>,
        serve: Serve<'_>,
    ) -> Result<Response, Status> {
        let grant = token.map_or(Grant::FULL, |token| token.grant.clone());
        let mut attempt = self.audit.attempt(request.extensions(), call.action);

        // The target comes first, so that the entry of a refusal names it.
        let request = request_size::check(request).await?;
        let (mut request, target) = self.find_target(request, call, &grant).await?;
        attempt.target.clone_from(&target.name);
        attempt.arguments.clone_from(&target.arguments);

        if let Some(token) = token {
            call.check_role(token).map_err(|reason| self.refuse(&attempt, reason))?;
            target.check(&grant).map_err(|reason| self.refuse(&attempt, reason))?;
        }

        // The review records a successful change, in the change's own transaction.
        let sees_secret = grant.role == AccessRole::Admin && !target.declines_secret;
        let review =
            Arc::new(CallReview::new(attempt, grant, token.map(|token| token.id.clone()), call.is_audited));
        request.extensions_mut().insert(Actor::Client(review.clone()));
        let response = serve(request).await?;

        if let Some(failure) = Status::from_header_map(response.headers()) {
            if call.is_audited {
                return Err(self.audit.record_error(&review.attempt, failure));
            }
        } else if sees_secret && let Some(action) = call.discloses {
            self.audit.record_disclosure(review.attempt.clone(), action);
        }
        Ok(response)
    }

    /// `request` is borrowed mutably only because its body is not `Sync`.
    async fn authenticate(&self, request: &mut Request, call: &Call) -> Result<Arc<Token>, Status> {
        let attempt = self.audit.attempt(request.extensions(), call.action);

        // The dashboard passes this header on only if it is not its own origin.
        if let Some(origin) = request.headers().get(ORIGIN) {
            let origin = String::from_utf8_lossy(origin.as_bytes());
            return Err(self.refuse(&attempt, format!("the request comes from another origin: {origin}")));
        }

        let connection = Connection::of(request.extensions()).cloned();
        let id = bearer::presented(request.headers());
        let find_token = || self.tokens.find(id.as_ref()?);

        // Another manager may just have created or revoked the token. But guessing must not cause messages
        // between the managers.
        let is_guessing = find_token().is_none() && self.audit.is_rate_limited(&attempt);
        if !is_guessing {
            let address = connection.as_ref().and_then(caller::address);
            let _permit = self.limits.begin(&Peer::Anonymous, address)?;
            self.tokens.catch_up().await?;
        }

        let Some(token) = find_token() else {
            return Err(self.audit.record_error(&attempt, bearer::invalid()));
        };
        if token.is_suspended {
            return Err(self.audit.record_error(&attempt, bearer::suspended(&token)));
        }
        self.tokens.record_use(&token).await;

        if let Some(connection) = &connection {
            connection.keep_open();
        }
        Ok(token)
    }

    /// Also returns the request, completed with the token's stack if it names none.
    async fn find_target(
        &self,
        request: Request,
        call: &Call,
        grant: &Grant,
    ) -> Result<(Request, Target), Status> {
        match call.scope {
            Scope::Swarm => Ok((request, Target::whole_swarm())),
            Scope::Shared => Ok((request, Target::shared())),
            Scope::Tunnel => {
                let target = Target::of_tunnel(request.headers(), &self.tokens.store.view());
                Ok((request, target))
            }
            Scope::Target(find) => {
                let (mut request, mut message) = messages::peek(request).await?;
                if !grant.is_for_whole_swarm()
                    && let Some(complete) = call.completer
                    && let Some(completed) = complete(message.clone(), grant)
                {
                    message = completed;
                    messages::replace(&mut request, message.clone());
                }

                let target = find(message, &self.tokens.store.view());
                Ok((request, target))
            }
        }
    }

    fn redact(&self, response: Response, redactor: Redactor, grant: Grant) -> Response {
        let store = self.tokens.store.clone();
        let rewrite = move |message| redactor(message, &Reader { grant: &grant, tables: &store.view() });
        response.map(|body| messages::map(body, rewrite))
    }

    fn refuse(&self, attempt: &Attempt, reason: String) -> Status {
        self.audit.record_error(attempt, Status::permission_denied(reason))
    }
}

fn find_call(path: &str) -> Result<&'static Call, Denied> {
    table::rule(path).map(|rule| rule.call).ok_or_else(|| Denied::UnknownCall { path: path.into() })
}
