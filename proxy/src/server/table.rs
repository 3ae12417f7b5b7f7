//! Finds the route and the certificate for a request. The cost depends on the depth of its path, not on the number of routes.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::iter::{once, once_with};
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use http::HeaderMap;
use identity::PrivateKey;
use identity::web::{self, Bundle};
use parking_lot::RwLock;
use proto::model::HostName;
use proto::route::proxy_command::Kind;
use proto::route::{ProxyCommand, Routing, ServiceTraffic};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::sync::watch;

use super::draining::Draining;
use super::error::Error;
use super::error_log::ErrorLog;
use super::hello::server_name;
use super::host::Host;
use super::options::edits::Edits;
use super::options::gate::{Gate, GateCache};
use super::service::Service;
use super::target::Target;
use super::task_tls::TlsClient;

/// A CDN may redirect the first ACME challenge of a name to HTTPS, and then needs a certificate, even an untrusted one.
static PLACEHOLDER: LazyLock<Option<Arc<CertifiedKey>>> = LazyLock::new(|| placeholder().ok());

#[derive(Default)]
pub struct Table {
    maps: RwLock<Maps>,
    /// Notified when a location may have got other protections.
    protections: watch::Sender<()>,
}

#[derive(Default)]
struct Maps {
    hosts: HashMap<String, Host>,
    default_certificate: Option<Arc<CertifiedKey>>,
    /// The services by their ids, each with its routes.
    services: HashMap<String, (Arc<Service>, Vec<Arc<Target>>)>,
    draining: Draining,
    gates: GateCache,
}

pub struct Match {
    pub target: Arc<Target>,
    /// The gates of the routes that the request would have reached with another path.
    pub neighbours: Vec<Arc<Gate>>,
}

impl Table {
    /// An exact host name comes before a wildcard and the catch-all, and a longer path before a shorter one.
    pub fn find(&self, host: &str, path: &str, headers: &HeaderMap) -> Option<Match> {
        let maps = self.maps.read();
        let mut target: Option<&Arc<Target>> = None;
        let mut neighbours = Vec::new();

        for host in maps.matching(host) {
            target = target.or_else(|| host.find(path)?.choose(headers));
            let is_own = |gate: &Gate| target.is_some_and(|target| target.route.path == gate.settings.path);
            neighbours.extend(host.gates.iter().filter(|gate| !is_own(gate)).cloned());

            // A host without a route for `/` leaves its other paths to a wildcard, which may protect them.
            if target.is_some_and(|it| {
                it.route.path.is_empty() || maps.gates.is_empty() || host.find("").is_some()
            }) {
                break;
            }
        }
        Some(Match { target: target?.clone(), neighbours })
    }

    pub fn service(&self, id: &str) -> Option<Arc<Service>> {
        self.maps.read().services.get(id).map(|(service, _)| service.clone())
    }

    pub fn certificate(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        let default = self.default_certificate();
        self.of_host(host, |host| host.certificate(default.as_ref()))
    }

    fn default_certificate(&self) -> Option<Arc<CertifiedKey>> {
        self.maps.read().default_certificate.clone()
    }

    /// An empty `pem` removes the certificate, and a damaged one keeps the previous certificate.
    pub fn set_default_certificate(&self, pem: &[u8]) -> Result<(), Error> {
        let bundle =
            (!pem.is_empty()).then(|| Bundle::from_pem(pem)).transpose().map_err(Error::Certificate)?;
        self.maps.write().default_certificate = bundle.map(|bundle| bundle.key);
        Ok(())
    }

    /// Returns the route that gets the TLS connections for this name, unless the proxy terminates them.
    pub fn passthrough(&self, host: &str) -> Option<Arc<Target>> {
        self.of_host(host, |host| (!host.is_moving_in()).then(|| host.passthrough())).flatten()
    }

    pub fn key_authorization(&self, host: &str, token: &str) -> Option<String> {
        self.of_host(host, |host| host.key_authorization(token))
    }

    fn of_host<T>(&self, host: &str, get: impl Fn(&Host) -> Option<T>) -> Option<T> {
        self.maps.read().matching(host).find_map(get)
    }

    /// Returns whether some route's `forward-auth` has this URL.
    pub fn is_auth_url(&self, host: &str, path: &str) -> bool {
        self.maps.read().gates.has_auth_url(host, path)
    }

    pub fn protection_changes(&self) -> watch::Receiver<()> {
        self.protections.subscribe()
    }

    pub fn busy_tasks(&self) -> Vec<String> {
        self.maps.write().draining.busy_tasks()
    }

    pub fn traffic(&self) -> Vec<ServiceTraffic> {
        self.maps.read().services.values().map(|(service, _)| service.traffic()).collect()
    }

    pub fn update(&self, command: ProxyCommand, errors: &ErrorLog) {
        let maps = &mut *self.maps.write();
        let outdated = match command.kind() {
            Kind::Replace => Vec::from_iter(maps.services.keys().cloned()),
            _ => command.set.iter().map(|service| service.id.clone()).chain(command.removed).collect(),
        };

        // All removals come first, since a route may have moved to another service.
        let earlier: HashMap<_, _> =
            outdated.iter().filter_map(|id| maps.services.remove_entry(id)).collect();
        let mut touched = HashSet::new();
        for target in earlier.values().flat_map(|(_, targets)| targets) {
            maps.hosts.entry(target.route.host.to_string()).or_default().remove(target);
            touched.insert(target.route.host.as_str());
        }

        for routed in &command.set {
            let Some(routing) = &routed.routing else { continue };
            let new = || Arc::new(Service::new(routing.service_name.clone()));
            let service = earlier.get(&routed.id).map_or_else(new, |(service, _)| service.clone());
            maps.draining.add(&service, service.update(routed));
            maps.insert(&routed.id, service, routing, errors);
        }

        for (id, (service, _)) in &earlier {
            if !maps.services.contains_key(id) {
                maps.draining.add(service, service.ready_tasks());
            }
        }
        let current = command.set.iter().filter_map(|routed| maps.services.get(&routed.id));
        if !maps.gates.is_empty() && protections(earlier.values()) != protections(current) {
            self.protections.send_replace(());
        }

        maps.gates.forget_unused();
        for host in touched {
            if maps.hosts.get(host).is_some_and(Host::is_empty) {
                maps.hosts.remove(host);
            }
        }
    }
}

impl Maps {
    /// Yields the exact host, its wildcard and the catch-all. Each is looked up only when it is needed.
    fn matching(&self, host: &str) -> impl Iterator<Item = &Host> {
        let wildcard = once_with(move || self.hosts.get(HostName::wildcard_for(host)?.as_str()));
        let catch_all = once_with(move || self.hosts.get(HostName::CATCH_ALL));
        once(self.hosts.get(host)).chain(wildcard).chain(catch_all).flatten()
    }

    fn insert(&mut self, id: &str, service: Arc<Service>, routing: &Routing, errors: &ErrorLog) {
        let report = |error: proto::field::Error| {
            eprintln!("closed a route of {}: {}", routing.service_name, error.within("route"));
        };
        let routes = routing.read_routes(report).into_iter();
        let targets = Vec::from_iter(routes.map(|route| {
            let task_tls = route.task_tls.as_ref().map(|tls| TlsClient::new(tls, routing));
            Arc::new(Target {
                task_tls,
                gates: Vec::from_iter(self.gates.of(&route, routing)),
                edits: Edits::new(&route),
                meter: service.meters.of(id, &route),
                route,
                service: service.clone(),
            })
        }));
        for target in &targets {
            self.hosts.entry(target.route.host.to_string()).or_default().add(target);
        }
        for keys in &routing.hosts {
            if let Some(host) = self.hosts.get_mut(&keys.host)
                && let Err(error) = host.set_keys(keys)
            {
                errors.record(&keys.host, &error);
            }
        }
        self.services.insert(id.into(), (service, targets));
    }
}

/// Each location of the services, with the addresses of its gates.
fn protections<'a>(
    services: impl Iterator<Item = &'a (Arc<Service>, Vec<Arc<Target>>)>,
) -> HashSet<(String, Vec<*const Gate>)> {
    let targets = services.flat_map(|(_, targets)| targets);
    targets.map(|target| (target.route.location(), target.gates.iter().map(Arc::as_ptr).collect())).collect()
}

fn placeholder() -> Result<Arc<CertifiedKey>, web::Error> {
    let key = PrivateKey::generate()?;
    let root = web::new_root(&key, "The certificate has not been issued yet", SystemTime::now())?;
    let pem = web::sign(&root, &key, "not-issued-yet.invalid", SystemTime::now())?;
    Ok(Bundle::from_pem(pem.as_bytes())?.key)
}

impl ResolvesServerCert for Table {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = server_name(&hello);
        let placeholder = || {
            self.of_host(name, |host| host.has_challenge().then_some(())).and_then(|()| PLACEHOLDER.clone())
        };
        self.certificate(name).or_else(|| self.default_certificate()).or_else(placeholder)
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").finish_non_exhaustive()
    }
}
