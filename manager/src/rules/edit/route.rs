//! Changes which services get the requests of a route, and leaves their tasks and their updates alone.
//!
//! Invariant: the previous spec gets the same change, so the rollback of one service does not undo half a switch.

use proto::model::{Maintenance, Route, Service};
use raft_store::Transaction;

use super::service::amended;
use crate::error::Error;
use crate::rules::capabilities;
use crate::rules::published_ports::{self, Attempt};
use crate::rules::routes::files;

/// The service stays on the ingress network, because leaving it would replace its tasks.
pub(crate) fn remove(tx: &mut Transaction, service: &Service, location: &str) {
    tx.update(rewritten(service, |routes| routes.retain(|route| route.location() != location)));
}

pub(crate) fn add(tx: &mut Transaction, service: &Service, route: &Route) -> Result<(), Error> {
    let mut next = rewritten(service, |routes| {
        routes.retain(|other| other.location() != route.location());
        routes.push(route.clone());
    });
    capabilities::check_service(tx, &next.spec, Some(&service.spec))?;

    let attempt = Attempt { id: rand::random(), is_first: true };
    next.endpoint = published_ports::publish(tx, &service.id, &next.spec, Some(service), attempt)?;
    tx.update(next);
    Ok(())
}

pub(crate) fn set_weight(
    tx: &mut Transaction,
    service: &Service,
    location: &str,
    weight: u16,
) -> Result<(), Error> {
    let next = rewritten(service, |routes| {
        for route in routes.iter_mut().filter(|route| route.location() == location) {
            route.weight = route.redirect.is_none().then_some(weight);
        }
    });
    capabilities::check_service(tx, &next.spec, Some(&service.spec))?;

    if next.spec != service.spec {
        tx.update(next);
    }
    Ok(())
}

/// Skips a route that cannot have the option, such as a passthrough in the previous spec.
pub(crate) fn set_maintenance(
    tx: &mut Transaction,
    service: &Service,
    location: &str,
    maintenance: Option<&Maintenance>,
) -> Result<(), Error> {
    let next = rewritten(service, |routes| {
        for route in routes.iter_mut().filter(|route| route.location() == location) {
            let changed = Route { maintenance: maintenance.cloned(), ..route.clone() };
            if changed.check_options().is_ok() {
                *route = changed;
            }
        }
    });
    capabilities::check_service(tx, &next.spec, Some(&service.spec))?;
    files::check_service(tx, &service.id, &next.spec)?;

    if next.spec != service.spec {
        tx.update(next);
    }
    Ok(())
}

fn rewritten(service: &Service, change: impl Fn(&mut Vec<Route>)) -> Service {
    amended(service, |spec| change(&mut spec.routes))
}
