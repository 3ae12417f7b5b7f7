//! The checks for the calls of people and their tools: tokens, roles, and the audit log. See `docs/internals/access.md`.

use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use futures_util::future::BoxFuture;
use http::header::ORIGIN;
use identity::{Connection, Peer};
use proto::model::{AccessRole, Grant, Token, TokenKind};
use raft_store::Actor;
use tonic::Status;

use super::bearer::{self, Tokens};
use super::call_limits::CallLimits;
use super::denied::Denied;
use super::redact::Reader;
use super::review::CallReview;
use super::rule::{Call, Scope};
use super::target::Target;
use super::{caller, messages, request_size, table};
use crate::security::audit::{Attempt, Audit};
use crate::security::rights::needs_role;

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
        let path = request.uri().path();
        let call = table::rule(path).ok_or_else(|| Denied::UnknownCall { path: path.into() })?.call;
        let token = self.authenticate(&mut request, call).await?;
        let permit = self.limits.begin_with_token(&token)?;
        request.extensions_mut().insert(Arc::clone(&token));
        let request = request.map(|body| self.tokens.limit(body, token.id.clone(), ()));
        let mut response = self.call(request, call, Some(&token), serve).await?;
        if let Some(redact) = call.redactor.filter(|_| token.grant != Grant::FULL) {
            let (store, grant) = (self.tokens.store.clone(), token.grant.clone());
            let rewrite = move |message| redact(message, &Reader { grant: &grant, tables: &store.view() });
            response = response.map(|body| messages::map(body, rewrite));
        }
        // A change may revoke its own token, and must still be answered. An error has no body.
        if call.is_audited || response.headers().contains_key(Status::GRPC_STATUS) {
            return Ok(response);
        }
        Ok(response.map(|body| self.tokens.limit(body, token.id.clone(), permit)))
    }

    /// Serves a call, and records it if it changes something or is refused. Without a token, the caller has been admitted.
    pub async fn call(
        &self,
        request: Request,
        call: &Call,
        token: Option<&Token>,
        serve: Serve<'_>,
    ) -> Result<Response, Status> {
        let mut attempt = self.attempt(&request, call);
        let grant = token.map_or(Grant::FULL, |token| token.grant.clone());
        let (mut request, target) =
            self.find_target(request_size::check(request).await?, call, &grant).await?;
        attempt.target.clone_from(&target.name);
        attempt.arguments.clone_from(&target.arguments);
        if let Some(token) = token
            && let Err(reason) = check_role(call, token).and_then(|()| target.check(&token.grant))
        {
            return Err(self.audit.record_error(&attempt, Status::permission_denied(reason)));
        }

        let disclosure =
            call.discloses.filter(|_| grant.role == AccessRole::Admin && !target.declines_secret);
        let review = Arc::new(CallReview::new(attempt, grant, call.is_audited));
        request.extensions_mut().insert(Actor::Client(review.clone()));
        let response = serve(request).await?;

        match (Status::from_header_map(response.headers()), disclosure) {
            (Some(status), _) if call.is_audited => {
                return Err(self.audit.record_error(&review.attempt, status));
            }
            (None, Some(action)) => self.audit.record_disclosure(review.attempt.clone(), action),
            _ => {}
        }
        Ok(response)
    }

    async fn authenticate(&self, request: &mut Request, call: &Call) -> Result<Arc<Token>, Status> {
        let attempt = self.attempt(request, call);
        // The dashboard passes this header on only if it is not its own origin.
        if let Some(origin) = request.headers().get(ORIGIN) {
            let reason = format!(
                "the request comes from another origin: {}",
                String::from_utf8_lossy(origin.as_bytes())
            );
            return Err(self.audit.record_error(&attempt, Status::permission_denied(reason)));
        }
        let (id, connection) =
            (bearer::presented(request.headers()), Connection::of(request.extensions()).cloned());
        let find = || self.tokens.find(id.as_ref()?);
        // Guessing must not cause messages between the managers.
        if find().is_some() || !self.audit.is_rate_limited(&attempt) {
            let _waiting =
                self.limits.begin(&Peer::Anonymous, connection.as_ref().and_then(caller::address))?;
            self.tokens.catch_up().await?;
        }
        let token = find().ok_or_else(|| self.audit.record_error(&attempt, bearer::invalid()))?;
        connection.iter().for_each(Connection::keep_open);
        Ok(token)
    }

    fn attempt(&self, request: &Request, call: &Call) -> Attempt {
        self.audit.attempt(request.extensions(), call.action)
    }

    async fn find_target(
        &self,
        request: Request,
        call: &Call,
        grant: &Grant,
    ) -> Result<(Request, Target), Status> {
        match call.scope {
            Scope::Swarm => Ok((request, Target::of_swarm(""))),
            Scope::Tunnel => {
                let target = Target::of_tunnel(request.headers(), &self.tokens.store.view());
                Ok((request, target))
            }
            Scope::Shared => Ok((request, Target::default())),
            Scope::Target(find) => {
                let (mut request, mut message) = messages::peek(request).await?;
                if !grant.is_for_whole_swarm()
                    && let Some(completed) =
                        call.completer.and_then(|complete| complete(message.clone(), grant))
                {
                    message = completed;
                    messages::replace(&mut request, message.clone());
                }

                // The service explains a malformed request.
                Ok((
                    request,
                    find(message, &self.tokens.store.view()).unwrap_or_else(|| Target::of_swarm("")),
                ))
            }
        }
    }
}

fn check_role(call: &Call, token: &Token) -> Result<(), String> {
    match call.role {
        _ if token.kind == TokenKind::Login && call.name != table::LOG_IN => {
            Err("a one-time login only opens the dashboard".into())
        }
        None => Err(format!(
            "no token allows {}: run the command on that machine, or use --host ssh://…",
            call.name
        )),
        Some(_) if call.serves_exec && token.grant.may_exec => Ok(()),
        Some(role) if call.serves_exec && token.grant.role < role => {
            let refusal = needs_role(call.action, role, &token.grant);
            Err(format!("{refusal}; for \"task exec\", an operator's token with --allow-exec is enough"))
        }
        Some(role) if token.grant.role < role => Err(needs_role(call.action, role, &token.grant)),
        Some(_) => Ok(()),
    }
}
