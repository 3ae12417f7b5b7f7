//! Leads one request through the gates of its route. It has already passed `screening`.

use std::net::IpAddr;

use bytes::Bytes;
use http::header::SET_COOKIE;
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Response};
use tokio::time::{Instant, timeout};

use super::basic_auth::BasicAuth;
use super::forward_auth::{self, ForwardAuth};
use super::gate::{Gate, Settings};
use super::rate::whole_seconds;
use super::spelling;
use crate::server::connection::Connection;
use crate::server::error::{AuthError, Error};
use crate::server::fields::remove_if;
use crate::server::forwarding::{self, SUBREQUEST, is_within};
use crate::server::refusal::Refusal;
use crate::server::target::Target;

pub struct Checkpoint<'a> {
    pub connection: &'a Connection,
    pub target: &'a Target,
    pub authority: &'a Authority,
}

/// The terms on which a request gets in.
#[derive(Default)]
pub struct Pass {
    pub identity: HeaderMap,
    /// The name that an authentication server has given.
    pub user: Option<String>,
    /// An authentication server renews its session with these.
    pub cookies: Vec<HeaderValue>,
    pub max_body_bytes: Option<u64>,
}

pub enum Denial {
    Refused(Refusal),
    Maintenance(Bytes),
    /// The authentication server has its own answer, such as a redirect to its login page.
    Answered(Box<Response<Bytes>>),
    Undecided(Error),
}

impl From<Refusal> for Denial {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Checkpoint<'_> {
    /// `declared_bytes` is the length of the request's body, or 0 if that is unknown.
    pub async fn check(&self, head: &mut Parts, declared_bytes: u64) -> Result<Pass, Denial> {
        let mut pass = Pass::default();
        for gate in &self.target.gates {
            self.check_gate(gate, head, declared_bytes, &mut pass).await?;
        }

        // The server has seen the client's credentials. If it vouches for such a header, only its own value counts.
        for auth in self.target.gates.iter().filter_map(|gate| gate.forward_auth.as_ref()) {
            remove_if(&mut head.headers, |name| auth.reserves(name));
        }
        Ok(pass)
    }

    /// A preflight request has no credentials, and reaches no task.
    pub fn check_preflight(&self, head: &Parts) -> Result<(), Refusal> {
        self.target.gates.iter().try_for_each(|gate| check_client(gate, self.origin(gate, head)))
    }

    /// Judges a request that is under way. It counts against no limit.
    pub async fn recheck(&self, gate: &Gate, head: &Parts) -> Result<(), Denial> {
        let origin = self.origin(gate, head);
        if !gate.allows(origin) {
            return Err(Refusal::Address.into());
        }
        check_maintenance(gate, origin)?;

        if let Some(auth) = basic_auth(gate)? {
            auth.recheck(origin, &head.headers).await?;
        }
        if let Some(auth) = &gate.forward_auth {
            self.ask(auth, &gate.settings, head).await?;
        }
        Ok(())
    }

    /// The user of `basic-auth` whom the request claims to be.
    pub fn claimed_user(&self, headers: &HeaderMap) -> Option<String> {
        self.target.gates.iter().find_map(|gate| gate.basic_auth.as_ref()?.user(headers))
    }

    fn origin(&self, gate: &Gate, head: &Parts) -> IpAddr {
        forwarding::origin(&self.connection.client, &gate.settings.trusted, &head.headers)
    }

    async fn check_gate(
        &self,
        gate: &Gate,
        head: &Parts,
        declared_bytes: u64,
        pass: &mut Pass,
    ) -> Result<(), Denial> {
        let settings = &gate.settings;
        let origin = self.origin(gate, head);
        check_client(gate, origin)?;
        check_maintenance(gate, origin)?;

        if let Some(max_bytes) = settings.access.max_body_bytes {
            if declared_bytes > max_bytes {
                return Err(Refusal::BodyTooLarge.into());
            }
            pass.max_body_bytes = Some(max_bytes.min(pass.max_body_bytes.unwrap_or(u64::MAX)));
        }

        if let Some(auth) = basic_auth(gate)? {
            auth.check(origin, &head.headers).await?;
        }

        if let Some(auth) = &gate.forward_auth {
            let approval = Box::pin(self.ask(auth, settings, head)).await?;
            pass.identity.extend(auth.identity(&approval));
            pass.user = forward_auth::user(&approval);
            pass.cookies.extend(approval.get_all(SET_COOKIE).iter().cloned());
        }
        Ok(())
    }

    /// Returns the headers of the server's approval.
    async fn ask(&self, auth: &ForwardAuth, settings: &Settings, head: &Parts) -> Result<HeaderMap, Denial> {
        if head.headers.contains_key(&SUBREQUEST) {
            return Err(Refusal::AuthLoop.into());
        }
        // The server may have its own rules for paths.
        if spelling::may_traverse(head.uri.path()) {
            return Err(Refusal::AmbiguousPath.into());
        }

        let Connection { shared, client, .. } = self.connection;
        let service = settings.auth_service.as_deref().and_then(|id| shared.table.service(id));
        let subrequest = auth
            .subrequest(head, self.authority, client, &settings.trusted, &settings.trusted_headers)
            .map_err(|_| Refusal::Path)?;

        let answer = timeout(self.target.route.timeout, auth.server.ask(service, &subrequest)).await;
        match answer.unwrap_or(Err(AuthError::Timeout)) {
            Ok(answer) if answer.status().is_success() => Ok(answer.into_parts().0.headers),
            Ok(answer) => Err(Denial::Answered(answer.into())),
            Err(error) => Err(Denial::Undecided(Error::ForwardAuth(error.into()))),
        }
    }
}

fn check_client(gate: &Gate, origin: IpAddr) -> Result<(), Refusal> {
    if !gate.allows(origin) {
        return Err(Refusal::Address);
    }

    let Some(rate) = &gate.rate else { return Ok(()) };
    rate.admit(origin, Instant::now()).map_err(|wait| Refusal::Rate { wait_secs: whole_seconds(wait) })
}

fn check_maintenance(gate: &Gate, origin: IpAddr) -> Result<(), Denial> {
    match &gate.settings.maintenance {
        Some(maintenance) if !is_within(origin, &maintenance.allowed) => {
            Err(Denial::Maintenance(gate.settings.page.clone()))
        }
        _ => Ok(()),
    }
}

/// Returns `None` if the gate asks for no password.
fn basic_auth(gate: &Gate) -> Result<Option<&BasicAuth>, Denial> {
    match &gate.basic_auth {
        None if gate.settings.access.basic_auth.is_some() => Err(Denial::Undecided(Error::Htpasswd)),
        auth => Ok(auth.as_ref()),
    }
}
