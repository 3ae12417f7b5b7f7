//! Checks a service's routes against the other routes, the published ports, and the secrets that they name.

pub(crate) mod acme_secrets;
pub(crate) mod bundle;
pub(crate) mod certificate_secrets;
pub(crate) mod default_certificate;
pub(crate) mod entry_nodes;
pub(crate) mod files;
pub(crate) mod options;
pub(crate) mod settings;
pub(crate) mod shares;

use ipnet::IpNet;
use proto::model::{
    CertificateSource, DataKind, HTTP_PORT, HTTPS_PORT, Port, Protocol, Route, ServiceId, ServiceSpec, Tls,
};
use raft_store::Tables;

use self::bundle::read_certificate;
use self::settings::MissingSetting;
use crate::error::Error;
use crate::rules::validate::{port_refusal, route_refusal};

/// The ports of the proxy.
pub(crate) const PORTS: [Port; 2] = [
    Port { protocol: Protocol::Tcp, number: HTTP_PORT },
    Port { protocol: Protocol::Tcp, number: HTTPS_PORT },
];

/// Refuses routes that are taken or lack their secret, and any competition for the proxy's ports.
pub(crate) fn check(tables: &Tables, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Error> {
    check_ports(tables, id, spec)?;
    files::check_service(tables, id, spec)?;

    for route in &spec.routes {
        shares::check(tables, id, spec, route)?;
        options::check_passthrough(tables, id, spec, route)?;
        let Some(name) = route.secret() else { continue };
        let secret = tables
            .data_objects()
            .by_name(DataKind::Secret, name)
            .ok_or_else(|| files::missing(route, DataKind::Secret, name))?;
        read_certificate(
            &route.host,
            CertificateSource::Secret(secret.id.clone()),
            secret.spec.data.expose(),
        )
        .map_err(|reason| route_refusal(route, format!("secret {name:?} cannot be used: {reason}")))?;
    }
    Ok(())
}

fn check_ports(tables: &Tables, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Error> {
    let mut routes = spec
        .routes
        .iter()
        .chain(tables.routes().iter().filter(|(other, _)| other.id != *id).map(|(_, route)| route));
    if let Some(config) =
        spec.ports.iter().find(|config| config.port().is_some_and(|port| PORTS.contains(&port)))
        && let Some(route) = routes.next()
    {
        let remedy =
            format!("the route {} needs this port: use --route, or choose another port", route.location());
        return Err(port_refusal(config, remedy));
    }
    let Some(route) = spec.routes.first() else { return Ok(()) };
    for port in PORTS {
        if let Some(other) = tables.services().by_port(port).find(|other| other.id != *id) {
            let remedy = format!(
                "routes need port {port}, which service {:?} publishes: remove that port first",
                other.name()
            );
            return Err(route_refusal(route, remedy));
        }
    }
    Ok(())
}

/// Warns about routes that are accepted, but do not work as they ask.
pub(crate) fn warnings(tables: &Tables, spec: &ServiceSpec) -> impl Iterator<Item = String> {
    spec.routes.iter().flat_map(|route| [warning(tables, route), shares::warning(tables, route)]).flatten()
}

fn warning(tables: &Tables, route: &Route) -> Option<String> {
    if route.tls == Tls::Default {
        return default_certificate::warning(tables);
    }
    if !route.tls.has_own_certificate() {
        return None;
    }
    let chosen = tables.routes().certifying(&route.host)?;
    let location = route.location();

    if chosen.tls != route.tls {
        return Some(format!(
            "a host name has one certificate, so {location} shares it with {} (tls={})",
            chosen.location(),
            chosen.tls
        ));
    }
    if let Some(missing) = MissingSetting::of(tables, route) {
        return Some(format!("{location} gets no certificate until you run \"{}\"", missing.command()));
    }
    certificate_secrets::warning(tables, route.secret()?)
}

/// Returns whether each of the `subnets` lies within one of the `wider` ones.
pub(crate) fn are_covered(subnets: &[IpNet], wider: &[IpNet]) -> bool {
    subnets.iter().all(|subnet| wider.iter().any(|net| net.contains(subnet)))
}
