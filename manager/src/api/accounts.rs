//! Serves the calls about access tokens, the dashboard's settings, and the audit log. `access` decides who may make them.

mod audit_log;
mod dashboard;
pub(crate) mod tokens;

use std::sync::Arc;
use std::time::Duration;

use proto::account::*;
use proto::model::{self, NodeId, TokenId};
use raft_store::{Kind, Store};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

pub use self::dashboard::{DashboardLink, Served};
use crate::infra::audit::Audit;
use crate::infra::audit::rate_limit::RateLimit;
use crate::infra::caller;
use crate::infra::managers::Managers;

pub struct Accounts {
    store: Store,
    audit: Audit,
    served: watch::Receiver<Served>,
    /// A viewer must not be able to fill the audit log with logins.
    logins: RateLimit<TokenId>,
    /// Nor must a worker, with reports.
    execs: RateLimit<NodeId>,
}

impl Accounts {
    pub fn new(store: Store, audit: Audit, served: watch::Receiver<Served>) -> Self {
        let (logins, execs) =
            (RateLimit::new(30, Duration::from_secs(60)), RateLimit::new(200, Duration::from_secs(5)));
        Self { store, audit, served, logins, execs }
    }
}

/// Announces revoked tokens and the dashboard's settings. One watch serves all streams, so a stalled one retains no commits.
pub async fn announce_changes(
    store: Store,
    revocations: watch::Sender<()>,
    settings: watch::Sender<Option<Arc<model::Dashboard>>>,
) {
    loop {
        let mut watch = store.watch_except_new_data();
        let current = watch.view.dashboard().cloned();
        settings.send_if_modified(|known| std::mem::replace(known, current) != *known);
        revocations.send_replace(());
        while let Ok(commit) = watch.next().await
            && !commit.changes.iter().any(|change| {
                matches!(change.object().kind(), Kind::Token | Kind::Dashboard | Kind::OidcProvider)
            })
        {}
    }
}

/// `None` for the local socket and for managers.
fn token_of<T>(request: &Request<T>) -> Option<&model::Token> {
    request.extensions().get::<Arc<model::Token>>().map(Arc::as_ref)
}

#[compile_once::async_trait]
impl accounts_server::Accounts for Accounts {
    async fn create_token(
        &self,
        request: Request<CreateTokenRequest>,
    ) -> Result<Response<IssuedToken>, Status> {
        tokens::create(&self.store, &caller::actor(&request), token_of(&request), request.get_ref())
            .await
            .map(Response::new)
    }

    async fn list_tokens(
        &self,
        _: Request<ListTokensRequest>,
    ) -> Result<Response<ListTokensResponse>, Status> {
        let tokens = self.store.view().tokens().iter().map(|token| (&**token).into()).collect();
        Ok(Response::new(ListTokensResponse { tokens }))
    }

    async fn revoke_token(
        &self,
        request: Request<RevokeTokenRequest>,
    ) -> Result<Response<RevokeTokenResponse>, Status> {
        tokens::revoke(&self.store, &caller::actor(&request), &request.into_inner().id.into())
            .await
            .map(Response::new)
    }

    async fn resume_token(
        &self,
        request: Request<ResumeTokenRequest>,
    ) -> Result<Response<ResumeTokenResponse>, Status> {
        tokens::resume(&self.store, &caller::actor(&request), &request.into_inner().id.into())
            .await
            .map(Response::new)
    }

    async fn who_am_i(&self, request: Request<WhoAmIRequest>) -> Result<Response<WhoAmIResponse>, Status> {
        let (name, grant) = self.identify(&request);
        let manager_addrs = Managers::of(&self.store).addrs();
        Ok(Response::new(WhoAmIResponse { name, grant: Some((&grant).into()), manager_addrs }))
    }

    async fn get_dashboard(
        &self,
        _: Request<GetDashboardRequest>,
    ) -> Result<Response<DashboardStatus>, Status> {
        Ok(Response::new(dashboard::status(self).await))
    }

    async fn set_dashboard(
        &self,
        request: Request<SetDashboardRequest>,
    ) -> Result<Response<DashboardStatus>, Status> {
        dashboard::set(self, &caller::actor(&request), request.into_inner()).await.map(Response::new)
    }

    async fn create_login(
        &self,
        request: Request<CreateLoginRequest>,
    ) -> Result<Response<IssuedToken>, Status> {
        let (name, grant) = self.identify(&request);
        let role = request.get_ref().role.map(|_| request.get_ref().role().into());
        self.limit_logins(token_of(&request))?;
        tokens::create_login(&self.store, &caller::actor(&request), token_of(&request), name, grant, role)
            .await
            .map(Response::new)
    }

    async fn log_in(&self, request: Request<LogInRequest>) -> Result<Response<IssuedToken>, Status> {
        let token =
            token_of(&request).ok_or_else(|| Status::failed_precondition("logging in needs a token"))?;
        self.limit_logins(Some(token))?;
        tokens::log_in(&self.store, &caller::actor(&request), token).await.map(Response::new)
    }

    async fn log_out(
        &self,
        request: Request<LogOutRequest>,
    ) -> Result<Response<RevokeTokenResponse>, Status> {
        let session = token_of(&request).filter(|token| token.kind == model::TokenKind::Session);
        let session = session.ok_or_else(|| Status::failed_precondition("only a session can log out"))?;
        tokens::revoke(&self.store, &caller::actor(&request), &session.id).await.map(Response::new)
    }

    async fn list_audit(
        &self,
        request: Request<ListAuditRequest>,
    ) -> Result<Response<ListAuditResponse>, Status> {
        Ok(Response::new(audit_log::list(&self.store.view(), request.get_ref())))
    }

    async fn report_exec(
        &self,
        request: Request<ReportExecRequest>,
    ) -> Result<Response<ReportExecResponse>, Status> {
        audit_log::report_exec(self, caller::node_id(&request)?, &request)?;
        Ok(Response::new(ReportExecResponse {}))
    }
}

impl Accounts {
    /// The name and the rights of the caller.
    fn identify<T>(&self, request: &Request<T>) -> (String, model::Grant) {
        if let Some(token) = token_of(request) {
            return (token.name.clone(), token.grant.clone());
        }
        let sender = self.audit.attempt(request.extensions(), "");
        (format!("{}@{}", sender.who, sender.from), model::Grant::FULL)
    }

    fn limit_logins(&self, token: Option<&model::Token>) -> Result<(), Status> {
        match token {
            Some(token) if !self.logins.admit(token.id.clone()) => {
                Err(Status::resource_exhausted("too many logins with this token: try again in a minute"))
            }
            _ => Ok(()),
        }
    }
}
