//! Compares who serves a location before and after a transaction. This finds the losses that no single spec shows.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use proto::model::{HostName, Route, Service, ServiceId, Tls};
use raft_store::{Tables, Transaction};

use super::routes::{is_restricted, weakening};
use crate::error::Error;

pub(crate) struct RouteTransition<'a> {
    before: &'a Tables,
    after: &'a Tables,
    /// The old and new routes of the changed services, by location.
    places: BTreeMap<String, &'a Route>,
}

/// Requests that pass to another service, which protects them less.
struct Opening<'a> {
    giver: &'a str,
    taker: &'a str,
    location: String,
    weakening: String,
    /// The route admitted only some clients, and the taker has the same host name.
    exposes_site: bool,
}

impl<'a> RouteTransition<'a> {
    pub fn of_service(tx: &'a Transaction, id: &ServiceId) -> Self {
        let versions = [tx.base().service(id), tx.service(id)];
        Self::new(tx, versions.into_iter().flatten().flat_map(|service| &service.spec.routes))
    }

    pub fn of_stack(tx: &'a Transaction, stack: &str) -> Self {
        let all = tx.base().routes().iter().chain(tx.routes().iter());
        let own = all.filter(|(service, _)| service.spec.annotations.stack() == Some(stack));
        Self::new(tx, own.map(|(_, route)| route))
    }

    fn new(tx: &'a Transaction, routes: impl Iterator<Item = &'a Route>) -> Self {
        let places = routes.map(|route| (route.location(), route)).collect();
        Self { before: tx.base(), after: tx, places }
    }

    /// Refuses a removal that opens a site, since no rollback undoes it. Returns the warnings for any other.
    pub fn check_removal(&self) -> Result<Vec<String>, Error> {
        let Some(opening) = self.openings().find(|opening| opening.exposes_site) else {
            return Ok(self.losses());
        };

        let Opening { giver, taker, location, weakening, .. } = opening;
        Err(Error::Precondition(format!(
            "service {taker} would serve {location} {weakening}: first protect that route in {taker}, or open it \
             with \"swarmctl service update --route-rm '{location}' {giver}\""
        )))
    }

    pub fn warnings(&self) -> Vec<String> {
        [self.losses(), self.dropped_routes()].concat()
    }

    /// Warns about lost protections and replaced certificates.
    pub fn losses(&self) -> Vec<String> {
        let opened = self.openings().map(|Opening { taker, location, weakening, .. }| {
            format!("route {location} loses a protection: service {taker} serves it {weakening}")
        });
        let certificates = self.places.values().filter_map(|place| self.replaced_certificate(&place.host));
        Vec::from_iter(BTreeSet::from_iter(opened.chain(certificates)))
    }

    /// Warns about the routes that no service has any more.
    pub fn dropped_routes(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (location, place) in &self.places {
            match self.after.routes().find(place.host.as_str(), &place.path) {
                None => warnings.push(format!("{location} is no longer served")),
                Some((_, route)) if route.location() == *location => {}
                Some((_, route)) => {
                    warnings.push(format!(
                        "the requests for {location} now go to the route {}",
                        route.location()
                    ));
                }
            }
        }
        warnings
    }

    fn openings(&self) -> impl Iterator<Item = Opening<'a>> {
        self.places.values().flat_map(|place| self.openings_at(place))
    }

    fn openings_at(&self, place: &Route) -> Vec<Opening<'a>> {
        let takers = serving(self.after, place);
        let shares = Vec::from_iter(takers.iter().map(|(_, route)| *route));
        let Some(&(taker, new)) = takers.iter().find(|(_, route)| route.redirect.is_none()) else {
            return Vec::new();
        };

        let mut openings = Vec::new();
        for (giver, old) in serving(self.before, place) {
            // A new host name is another site, and a service that stays has its two specs compared.
            if old.host != place.host || takers.iter().any(|(service, _)| service.id == giver.id) {
                continue;
            }
            let Some(weakening) = weakening(old, &shares) else {
                continue;
            };

            openings.push(Opening {
                giver: giver.name(),
                taker: taker.name(),
                location: place.location(),
                weakening,
                exposes_site: new.host == old.host && is_private(old),
            });
        }
        openings
    }

    fn replaced_certificate(&self, host: &HostName) -> Option<String> {
        let old = certificate_source(self.before, host)?;
        let new = certificate_source(self.after, host)?;
        (discriminant(old) != discriminant(new))
            .then(|| format!("{host} gets another certificate: tls={new} replaces tls={old}"))
    }
}

/// The shares that get the requests for the location of `place`.
fn serving<'a>(tables: &'a Tables, place: &Route) -> Vec<(&'a Service, &'a Route)> {
    let found = tables.routes().find(place.host.as_str(), &place.path);
    found.into_iter().flat_map(|(_, route)| tables.routes().shares(route)).collect()
}

fn is_private(route: &Route) -> bool {
    let access = &route.access;
    access.basic_auth.is_some() || access.forward_auth.is_some() || is_restricted(route)
}

fn certificate_source<'a>(tables: &'a Tables, host: &HostName) -> Option<&'a Tls> {
    let own = tables.routes().certifying(host).map(|route| &route.tls);
    own.or_else(|| {
        tables.routes().by_host(host).map(|(_, route)| &route.tls).find(|tls| **tls == Tls::Default)
    })
}
