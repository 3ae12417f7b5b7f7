//! Applies a service of a revision, except for the routes and ports that wait for a taker.

use proto::model::{Rollout, StackService, Step};
use raft_store::Transaction;

use super::kind::Kind;
use super::moved_ports::{self, MovedPorts};
use super::{service, switches};
use crate::error::Error;

pub(super) fn apply(
    tx: &mut Transaction,
    rollout: &Rollout,
    services: &[StackService],
    wanted: &StackService,
    step: &Step,
) -> Result<(), Error> {
    let name = wanted.name();
    let ports = MovedPorts { rollout, services };
    let moves = ports.pending(tx);
    let switches = switches::pending(tx, rollout, services);
    let is_taker = switches.iter().any(|it| it.is_taker(name)) || moves.iter().any(|it| it.taker == name);

    let wanted = moved_ports::interim(&moves, wanted);
    ports.hand_over(tx, &wanted.spec, |tx| {
        let before = service::apply(tx, &switches::interim(&switches, &wanted), step, Kind::of(rollout))?;
        if is_taker {
            switches::join_ingress(tx, name, before.as_deref());
        }
        Ok(())
    })
}
