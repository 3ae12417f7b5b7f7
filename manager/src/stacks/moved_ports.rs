//! Frees the published ports that a revision gives to another service or to routes, so that the order of the
//! services does not matter.

use std::sync::Arc;

use proto::model::{Port, PortConfig, Service, ServiceSpec, StackService};
use raft_store::Transaction;

use crate::error::Error;
use crate::network::routes;

/// Releases the ports for `apply`, which writes the taker. If that fails, the givers keep them.
pub(super) fn hand_over(
    tx: &mut Transaction,
    services: &[StackService],
    taker: &ServiceSpec,
    apply: impl Fn(&mut Transaction) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut trial = tx.trial();
    release(&mut trial, services, taker);

    let moves_ports = trial.changes().next().is_some();
    if moves_ports {
        apply(&mut trial)?;
        release(tx, services, taker);
    }
    apply(tx)
}

/// Takes the ports that `taker` needs from the services that no longer have them in the revision.
pub(super) fn release(tx: &mut Transaction, services: &[StackService], taker: &ServiceSpec) {
    let proxy_ports = routes::PORTS.into_iter().filter(|_| !taker.routes.is_empty());

    for port in taker.ports.iter().filter_map(PortConfig::port).chain(proxy_ports) {
        let is_giver = |stored: &Service| {
            stored.name() != taker.annotations.name
                && stored.spec.annotations.stack() == taker.annotations.stack()
                && publishes(&stored.spec, port)
                && services.iter().any(|it| it.name() == stored.name() && !publishes(&it.spec, port))
        };

        let givers = tx.services().by_port(port).filter(|service| is_giver(service));
        for service in Vec::from_iter(givers.map(|service| without(service, port))) {
            tx.update(service);
        }
    }
}

fn publishes(spec: &ServiceSpec, port: Port) -> bool {
    spec.ports.iter().any(|config| config.port() == Some(port))
}

fn without(service: &Service, port: Port) -> Service {
    let mut spec = ServiceSpec::clone(&service.spec);
    spec.ports.retain(|config| config.port() != Some(port));

    let mut next = service.with_spec(Arc::new(spec));
    next.endpoint.ports.retain(|config| config.port() != Some(port));
    next
}
