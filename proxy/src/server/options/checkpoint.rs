//! Leads one request through the gates of its route. It has already passed `screening`.

use std::net::IpAddr;

use bytes::Bytes;
use http::header::SET_COOKIE;
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Response};
use tokio::time::{Instant, timeout};

use super::forward_auth::{ForwardAuth, SUBREQUEST};
use super::gate::{Gate, Settings};
use super::spelling;
use crate::server::connection::Connection;
use crate::server::error::{AuthError, Error};
use crate::server::fields::remove_if;
use crate::server::forwarding::{self, is_within};
use crate::server::refusal::Refusal;
use crate::server::target::Target;

pub struct Checkpoint<'a> {
    pub connection: &'a Connection,
    pub target: &'a Target,
    pub authority: &'a Authority,
    /// The length of the request's body, or 0 if that is unknown.
    pub declared_bytes: u64,
}

/// The terms on which a request gets in.
#[derive(Default)]
pub struct Pass {
    pub identity: HeaderMap,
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
    pub async fn check(&self, head: &mut Parts) -> Result<Pass, Denial> {
        let mut pass = Pass::default();
        for gate in &self.target.gates {
            self.check_gate(gate, head, &mut pass).await?;
        }

        // The server has seen the client's credentials. If it vouches for such a header, only its own value counts.
        for auth in self.target.gates.iter().filter_map(|gate| gate.forward_auth.as_ref()) {
            remove_if(&mut head.headers, |name| auth.reserves(name));
        }
        Ok(pass)
    }

    async fn check_gate(&self, gate: &Gate, head: &Parts, pass: &mut Pass) -> Result<(), Denial> {
        let settings = &gate.settings;
        let origin = forwarding::origin(&self.connection.client, &settings.trusted, &head.headers);
        check_origin(gate, origin)?;

        if let Some(max_bytes) = settings.access.max_body_bytes {
            if self.declared_bytes > max_bytes {
                return Err(Refusal::BodyTooLarge.into());
            }
            pass.max_body_bytes = Some(max_bytes.min(pass.max_body_bytes.unwrap_or(u64::MAX)));
        }

        if settings.access.basic_auth.is_some() {
            let auth = gate.basic_auth.as_ref().ok_or(Denial::Undecided(Error::Htpasswd))?;
            auth.check(origin, &head.headers).await?;
        }

        if let Some(auth) = &gate.forward_auth {
            let approval = Box::pin(self.ask(auth, settings, head)).await?;
            pass.identity.extend(auth.identity(&approval));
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
        let subrequest =
            auth.subrequest(head, self.authority, client, &settings.trusted).map_err(|_| Refusal::Path)?;

        let answer = timeout(self.target.route.timeout, auth.server.ask(service, &subrequest)).await;
        match answer.unwrap_or(Err(AuthError::Timeout)) {
            Ok(answer) if answer.status().is_success() => Ok(answer.into_parts().0.headers),
            Ok(answer) => Err(Denial::Answered(answer.into())),
            Err(error) => Err(Denial::Undecided(Error::ForwardAuth(error.into()))),
        }
    }
}

fn check_origin(gate: &Gate, origin: IpAddr) -> Result<(), Denial> {
    let Settings { maintenance, page, .. } = &gate.settings;
    if !gate.allows(origin) {
        return Err(Refusal::Address.into());
    }

    if let Some(rate) = &gate.rate
        && let Err(wait) = rate.admit(origin, Instant::now())
    {
        return Err(Refusal::Rate { wait_secs: wait.as_secs_f64().ceil() as u32 }.into());
    }

    match maintenance {
        Some(maintenance) if !is_within(origin, &maintenance.allowed) => {
            Err(Denial::Maintenance(page.clone()))
        }
        _ => Ok(()),
    }
}
