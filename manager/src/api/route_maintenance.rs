//! Begins or ends the maintenance of a route in all its services, in one transaction.

use proto::model::{Maintenance, Route, parse_address_or_subnet};
use proto::wire::{SetRouteMaintenanceRequest, SetRouteMaintenanceResponse};
use raft_store::Transaction;
use tonic::Status;

use super::Control;
use crate::error::{Error, status};
use crate::rules::edit;
use crate::rules::validate::limits;

pub(super) async fn set(
    api: &Control,
    request: SetRouteMaintenanceRequest,
) -> Result<SetRouteMaintenanceResponse, Status> {
    limits::length("route", &request.route)?;
    limits::length("page", &request.page)?;
    limits::count("allowed", request.allowed.len())?;

    let location = Route::parse_location(&request.route)
        .map_err(|expected| Error::invalid("route", &request.route, format!("expected {}", expected.0)))?;
    let maintenance = if request.is_on { Some(read(request)?) } else { None };

    // An outdated view could make the change look unnecessary.
    api.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
    api.store.update(&api.actor, |tx| apply(tx, &location, maintenance.as_ref())).await.map_err(status)?;
    Ok(SetRouteMaintenanceResponse {})
}

fn read(request: SetRouteMaintenanceRequest) -> Result<Maintenance, Error> {
    let subnets = request.allowed.iter().map(|text| {
        parse_address_or_subnet(text)
            .ok_or_else(|| Error::invalid("allowed", text, "expected an address or a subnet"))
    });
    let allowed = subnets.collect::<Result<_, _>>()?;
    Ok(Maintenance { page: (!request.page.is_empty()).then_some(request.page), allowed })
}

fn apply(tx: &mut Transaction, location: &str, maintenance: Option<&Maintenance>) -> Result<(), Error> {
    let shares =
        Vec::from_iter(tx.routes().at(location).map(|(service, route)| (service.clone(), route.clone())));
    if shares.is_empty() {
        return Err(Error::not_found("route", location));
    }

    for (service, mut route) in shares {
        route.maintenance = maintenance.cloned();
        route
            .check_options()
            .map_err(|expected| Error::invalid("route", location, format!("expected {}", expected.0)))?;
        edit::route::set_maintenance(tx, &service, location, maintenance)?;
    }
    Ok(())
}
