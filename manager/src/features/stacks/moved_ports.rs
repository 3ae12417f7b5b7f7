//! Moves the published ports that a revision gives to another service or to routes. See `docs/internals/switching.md`.
//!
//! Invariant: a port that stays in the mesh keeps its service until the taker runs.

use std::borrow::Cow;
use std::sync::Arc;

use proto::model::{Port, PortConfig, Rollout, Service, ServiceSpec, Stack, StackService, StepState};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::edit::service::amended;
use crate::rules::published_ports::{self, Attempt};
use crate::rules::routes;

/// A port of the mesh that waits for its taker.
pub(super) struct Move<'a> {
    pub port: Port,
    pub giver: Arc<Service>,
    pub taker: &'a str,
}

/// The ports that a rollout of these services moves.
#[derive(Clone, Copy)]
pub(super) struct MovedPorts<'a> {
    pub rollout: &'a Rollout,
    pub services: &'a [StackService],
}

impl<'a> MovedPorts<'a> {
    pub fn pending(self, tables: &Tables) -> Vec<Move<'a>> {
        let mut moves = Vec::new();
        for taker in self.services {
            for port in taker.spec.ports.iter().filter_map(PortConfig::port) {
                let givers = self.givers(tables, &taker.spec, port).into_iter();
                let waiting = givers.filter(|giver| can_wait(giver, self.services, port));
                moves.extend(waiting.map(|giver| Move { port, giver, taker: taker.name() }));
            }
        }
        moves
    }

    /// Releases the ports for `apply`, which writes the taker. If that fails, the givers keep them.
    pub fn hand_over(
        self,
        tx: &mut Transaction,
        taker: &ServiceSpec,
        apply: impl Fn(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut trial = tx.trial();
        self.release(&mut trial, taker);

        let moves_ports = trial.changes().next().is_some();
        if moves_ports {
            apply(&mut trial)?;
            self.release(tx, taker);
        }
        apply(tx)
    }

    /// Gives a service whose step is ending the ports that have waited for it, even if their giver is gone.
    pub fn make_due(self, tx: &mut Transaction, name: &str) -> Result<(), Error> {
        let Some(wanted) = self.services.iter().find(|it| it.name() == name) else { return Ok(()) };
        let Some(taker) = tx.services().by_name(name).cloned() else { return Ok(()) };
        let ports = missing(&taker.spec, &wanted.spec);
        if ports.is_empty() {
            return Ok(());
        }

        let due = ServiceSpec { ports, ..wanted.spec.clone() };
        self.hand_over(tx, &due, |tx| {
            let mut next = amended(&taker, |spec| spec.ports.extend(missing(spec, &due)));
            let attempt = Attempt { id: rand::random(), is_first: true };
            next.endpoint = published_ports::publish(tx, &taker.id, &next.spec, Some(&taker), attempt)?;
            tx.update(next);
            Ok(())
        })
    }

    /// Takes the ports that `taker` needs from the services that no longer have them in the revision.
    pub fn release(self, tx: &mut Transaction, taker: &ServiceSpec) {
        let proxy_ports = routes::PORTS.into_iter().filter(|_| !taker.routes.is_empty());

        for port in taker.ports.iter().filter_map(PortConfig::port).chain(proxy_ports) {
            for giver in self.givers(tx, taker, port) {
                tx.update(without(&giver, port));
            }
        }
    }

    fn givers(self, tables: &Tables, taker: &ServiceSpec, port: Port) -> Vec<Arc<Service>> {
        let drops_port = |stored: &Service| {
            self.rollout.obsolete.services.contains(&stored.id)
                || self.services.iter().any(|it| it.name() == stored.name() && !publishes(&it.spec, port))
        };

        let givers = tables.services().by_port(port).filter(|stored| {
            stored.name() != taker.annotations.name
                && stored.spec.annotations.stack() == taker.annotations.stack()
                && publishes(&stored.spec, port)
                && drops_port(stored)
        });
        givers.filter_map(|giver| tables.service(&giver.id)).cloned().collect()
    }
}

/// Returns the moves whose takers the stack's rollout has not finished. Any other pending one was caused by hand.
pub(super) fn unfinished<'a>(
    tables: &Tables,
    stack: &'a Stack,
    services: &'a [StackService],
) -> Vec<Move<'a>> {
    let rollout = &stack.rollout;
    let mut moves = MovedPorts { rollout, services }.pending(tables);
    moves.retain(|it| rollout.steps.get(it.taker).is_some_and(|step| step.state != StepState::Done));
    moves
}

/// Returns the spec that a service has until the moves are made.
pub(super) fn interim<'a>(moves: &[Move<'_>], service: &'a StackService) -> Cow<'a, StackService> {
    let mut interim = Cow::Borrowed(service);

    for Move { port, giver, taker } in moves {
        if *taker == service.name() {
            interim.to_mut().spec.ports.retain(|config| config.port() != Some(*port));
        } else if giver.name() == service.name() && !publishes(&interim.spec, *port) {
            interim.to_mut().spec.ports.extend(configs(&giver.spec, *port).cloned());
        }
    }
    interim
}

/// Returns whether the giver can keep a port while the tasks of its taker start.
pub(super) fn can_wait(giver: &Service, services: &[StackService], port: Port) -> bool {
    let networking = |spec: &ServiceSpec| (spec.endpoint, spec.task.network_mode);
    let next = services.iter().find(|it| it.name() == giver.name());
    let mut wanted = services.iter().flat_map(|service| configs(&service.spec, port)).peekable();

    wanted.peek().is_some()
        && wanted.chain(configs(&giver.spec, port)).all(PortConfig::is_in_mesh)
        && next.is_none_or(|next| networking(&next.spec) == networking(&giver.spec))
}

/// The fixed mesh ports of `wanted` that `spec` lacks.
fn missing(spec: &ServiceSpec, wanted: &ServiceSpec) -> Vec<PortConfig> {
    let in_mesh = wanted.ports.iter().filter(|config| config.is_in_mesh());
    in_mesh.filter(|config| config.port().is_some_and(|port| !publishes(spec, port))).cloned().collect()
}

fn configs(spec: &ServiceSpec, port: Port) -> impl Iterator<Item = &PortConfig> {
    spec.ports.iter().filter(move |config| config.port() == Some(port))
}

fn publishes(spec: &ServiceSpec, port: Port) -> bool {
    configs(spec, port).next().is_some()
}

fn without(service: &Service, port: Port) -> Service {
    let mut next = amended(service, |spec| spec.ports.retain(|config| config.port() != Some(port)));
    // Only an update of the tasks frees a port in host mode.
    if !configs(&service.spec, port).all(PortConfig::is_in_mesh) {
        next = service.with_spec(next.spec);
    }

    next.endpoint.ports.retain(|config| config.port() != Some(port));
    next
}
