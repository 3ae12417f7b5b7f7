//! Holds the protections of one route, with their state. Applying them is left to `checkpoint`.
//!
//! Invariant: a gate lives exactly as long as its settings and files stay the same. So a new task resets no
//! rate limit, and a replaced password stops working at once.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use htpasswd::Users;
use ipnet::IpNet;
use proto::model::{AuthUrl, DataKind, Maintenance, Route, RouteAccess};
use proto::route::Routing;
use tokio::time::Instant;

use super::basic_auth::BasicAuth;
use super::forward_auth::ForwardAuth;
use super::rate::RateLimiter;
use crate::server::forwarding::is_within;

const MAINTENANCE_PAGE: &[u8] = include_bytes!("maintenance.html");

pub struct Gate {
    pub settings: Settings,
    pub rate: Option<RateLimiter>,
    /// A missing or damaged file also leaves this empty, so only the settings tell whether a password is needed.
    pub basic_auth: Option<BasicAuth>,
    pub forward_auth: Option<ForwardAuth>,
}

#[derive(PartialEq, Eq)]
pub struct Settings {
    pub path: String,
    pub trusted: Vec<IpNet>,
    pub trusted_headers: Vec<String>,
    pub access: RouteAccess,
    pub maintenance: Option<Maintenance>,
    pub page: Bytes,
    /// The id of the service that `forward-auth` names.
    pub auth_service: Option<String>,
    htpasswd: Option<Bytes>,
    /// The port that the route declares in `X-Forwarded-Port`.
    public_port: Option<u16>,
}

/// The gates in use, by location. The services of a weighted route share a gate if their settings are equal.
#[derive(Default)]
pub struct GateCache(HashMap<String, Vec<Weak<Gate>>>);

impl GateCache {
    /// Returns `None` for a route that is open to all.
    pub fn of(&mut self, route: &Route, routing: &Routing) -> Option<Arc<Gate>> {
        let settings = route.is_protected().then(|| Settings::new(route, routing))?;
        let gates = self.0.entry(route.location()).or_default();
        if let Some(gate) = gates.iter().filter_map(Weak::upgrade).find(|gate| gate.settings == settings) {
            return Some(gate);
        }

        let gate = Arc::new(Gate::new(settings));
        gates.push(Arc::downgrade(&gate));
        Some(gate)
    }

    pub fn has_auth_url(&self, host: &str, path: &str) -> bool {
        let is_wanted =
            |url: &AuthUrl| url.host.eq_ignore_ascii_case(host) && url.path.split('?').next() == Some(path);
        let mut gates = self.0.values().flatten().filter_map(Weak::upgrade);
        gates.any(|gate| gate.forward_auth.as_ref().is_some_and(|auth| is_wanted(&auth.server.url)))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn forget_unused(&mut self) {
        self.0.retain(|_, gates| {
            gates.retain(|gate| gate.strong_count() > 0);
            !gates.is_empty()
        });
    }
}

impl Settings {
    fn new(route: &Route, routing: &Routing) -> Self {
        let file = |kind, name: Option<&str>| routing.file(kind, name?).map(Bytes::copy_from_slice);
        let page = route.maintenance.as_ref().and_then(|maintenance| maintenance.page.as_deref());
        let auth_service = route.access.forward_auth.as_ref().and_then(|auth| auth.url.service());
        let port =
            route.request_headers.iter().find(|edit| edit.name.eq_ignore_ascii_case("x-forwarded-port"));

        Self {
            path: route.path.clone(),
            trusted: route.trusted.clone(),
            trusted_headers: route.trusted_headers.clone(),
            access: route.access.clone(),
            maintenance: route.maintenance.clone(),
            page: file(DataKind::Config, page).unwrap_or(Bytes::from_static(MAINTENANCE_PAGE)),
            auth_service: auth_service.and_then(|name| routing.auth_services.get(name)).cloned(),
            htpasswd: file(DataKind::Secret, route.access.basic_auth.as_deref()),
            public_port: port.and_then(|edit| edit.value.as_ref()?.parse().ok()),
        }
    }
}

impl Gate {
    pub fn allows(&self, client: IpAddr) -> bool {
        let allowed = &self.settings.access.allowed;
        allowed.is_empty() || is_within(client, allowed)
    }

    fn new(settings: Settings) -> Self {
        let users = settings.htpasswd.as_deref().and_then(|file| Users::parse(file).ok());
        let forward_auth = settings.access.forward_auth.as_ref();

        Self {
            rate: settings.access.rate_limit.map(|limit| RateLimiter::new(&limit, Instant::now())),
            basic_auth: users.as_ref().map(BasicAuth::new),
            forward_auth: forward_auth.map(|auth| ForwardAuth::new(auth, settings.public_port)),
            settings,
        }
    }
}
