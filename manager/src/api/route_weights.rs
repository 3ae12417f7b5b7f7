//! Shifts the requests of a split route among its services, in one transaction.

use std::collections::BTreeMap;

use proto::model::Route;
use proto::wire::set_route_weights_response::Share;
use proto::wire::{SetRouteWeightsRequest, SetRouteWeightsResponse};
use raft_store::{Tables, Transaction};
use tonic::Status;

use super::Control;
use crate::error::{Error, enumerate, status};
use crate::features::network::routes::status::is_served;
use crate::rules::edit;
use crate::rules::routes::shares::fraction;
use crate::rules::validate::limits;

pub(super) async fn set(
    api: &Control,
    request: SetRouteWeightsRequest,
) -> Result<SetRouteWeightsResponse, Status> {
    limits::length("route", &request.route)?;
    limits::count("weights", request.weights.len())?;
    let location = Route::parse_location(&request.route)
        .map_err(|expected| Error::invalid("route", &request.route, format!("expected {}", expected.0)))?;

    // An outdated view could make the change look unnecessary.
    api.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let shares =
        api.store.update(&api.actor, |tx| shift(tx, &location, &request.weights)).await.map_err(status)?;
    Ok(SetRouteWeightsResponse { shares })
}

fn shift(tx: &mut Transaction, location: &str, weights: &BTreeMap<String, u32>) -> Result<Vec<Share>, Error> {
    let services = Vec::from_iter(tx.routes().at(location).map(|(service, _)| service.clone()));
    match &services[..] {
        [] => return Err(Error::not_found("route", location)),
        [only] => {
            return Err(Error::Precondition(format!(
                "only service {} has the route {location}: first add it to another service, with weight=0",
                only.name()
            )));
        }
        _ => {}
    }
    let was_served = is_served(tx, location);

    for (name, weight) in weights {
        let Some(service) = services.iter().find(|service| service.name() == name) else {
            let names = Vec::from_iter(services.iter().map(|service| service.name().to_owned()));
            return Err(Error::invalid(
                "service",
                name,
                format!("{location} is split among {}", enumerate(&names)),
            ));
        };
        let Some(weight) = u16::try_from(*weight).ok().filter(|weight| *weight <= Route::MAX_WEIGHT) else {
            return Err(Error::invalid(
                "weight",
                weight,
                format!("at most {} is allowed", Route::MAX_WEIGHT),
            ));
        };
        edit::route::set_weight(tx, service, location, weight)?;
    }

    if tx.routes().at(location).all(|(_, route)| route.effective_weight() == 0) {
        return Err(Error::Precondition(format!(
            "all weights of {location} would be 0: give one service a higher weight"
        )));
    }
    if was_served && !is_served(tx, location) {
        return Err(Error::Precondition(format!(
            "{location} would lead only to services without a ready task: see \"swarmctl route ls\""
        )));
    }
    Ok(describe(tx, location))
}

fn describe(tables: &Tables, location: &str) -> Vec<Share> {
    let mut described = Vec::from_iter(tables.routes().at(location).map(|(service, route)| Share {
        service_name: service.name().into(),
        weight: route.effective_weight().into(),
        fraction: fraction(tables, route),
    }));
    described.sort_by(|a, b| a.service_name.cmp(&b.service_name));
    described
}
