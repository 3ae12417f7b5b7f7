//! Tells which protections a service would keep or lose by a rollback, before anybody asks for it.

use proto::stats::{RollbackPreview, RollbackQuery};
use raft_store::Transaction;

use crate::error::Error;
use crate::features::monitoring::problems::Snapshot;
use crate::rules::edit::service::protections::{self, RouteTransition};
use crate::rules::protections::rolled_back;

pub(super) fn preview(snapshot: &Snapshot, query: &RollbackQuery) -> Result<RollbackPreview, Error> {
    let id = query.service_id.as_str();
    let service = snapshot.tables.service(&id.into()).ok_or_else(|| Error::not_found("service", id))?;
    let Some(previous) = &service.previous_spec else { return Ok(RollbackPreview::default()) };

    let mut trial = Transaction::trial_on(snapshot.tables.clone(), snapshot.now);
    let (previous, kept) = rolled_back(&trial, service, previous);
    trial.update(service.with_spec(previous.clone()));

    let own = protections::lost(&service.spec, &previous).into_iter().map(|loss| loss.warning);
    let of_routes = RouteTransition::of_service(&trial, &service.id).warnings();
    Ok(RollbackPreview { warnings: kept.into_iter().chain(own).chain(of_routes).collect() })
}
