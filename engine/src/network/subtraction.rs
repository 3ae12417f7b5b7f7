//! Takes the tasks that this node has found dead out of a network's backends. See `docs/internals/self-healing.md`.
//!
//! Pure. The work is proportional to the number of such tasks.
//!
//! Invariant: a service that has a ready task keeps one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{NetworkId, ServiceId, TaskId};

use crate::endpoints::{Endpoint, NetworkEndpoints};

/// The tasks of other nodes that have stopped answering probes on one network.
pub type Silent = BTreeMap<TaskId, Silence>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Silence {
    pub since: SystemTime,
    /// The silence has lasted so long that the task's connections are given up.
    pub is_lost: bool,
}

/// A task that the managers consider ready, and this node does not.
#[derive(Debug, Clone)]
pub struct Subtraction {
    pub network: NetworkId,
    pub task: TaskId,
    pub endpoint: Arc<Endpoint>,
    pub cause: Cause,
    /// The task still gets connections, since its service has no better one.
    pub is_last_resort: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The task is on another node, and does not answer.
    Silent(Silence),
    /// The task is on this node, and has exited or is unhealthy.
    Withdrawn,
    /// The task was on this node, and has ended for good.
    Ended,
}

/// Returns the endpoints in which the dead tasks are not ready.
pub fn apply(
    endpoints: &NetworkEndpoints,
    silent: &Silent,
    withdrawn: &BTreeSet<TaskId>,
) -> NetworkEndpoints {
    let is_alive = |task: &TaskId| !silent.contains_key(task) && !withdrawn.contains(task);
    let mut has_survivor = BTreeMap::<&ServiceId, bool>::new();
    let mut usable = endpoints.clone();

    for (task, endpoint, cause) in dead(endpoints, silent, withdrawn) {
        let survives = || endpoints.backends(&endpoint.service, None).any(|(other, _)| is_alive(other));
        if *has_survivor.entry(&endpoint.service).or_insert_with(survives) {
            let lost = matches!(cause, Cause::Silent(Silence { is_lost: true, .. }));
            usable.insert(task.clone(), Endpoint { ready: false, lost, ..Endpoint::clone(endpoint) });
        }
    }
    usable
}

/// Describes what [`apply`] has done to get `usable`.
pub fn list<'a>(
    network: &'a NetworkId,
    endpoints: &'a NetworkEndpoints,
    usable: &'a NetworkEndpoints,
    silent: &'a Silent,
    withdrawn: &'a BTreeSet<TaskId>,
) -> impl Iterator<Item = Subtraction> {
    dead(endpoints, silent, withdrawn).map(|(task, endpoint, cause)| Subtraction {
        network: network.clone(),
        task: task.clone(),
        endpoint: endpoint.clone(),
        cause,
        is_last_resort: usable.get(task).is_some_and(|usable| usable.ready),
    })
}

fn dead<'a>(
    endpoints: &'a NetworkEndpoints,
    silent: &'a Silent,
    withdrawn: &'a BTreeSet<TaskId>,
) -> impl Iterator<Item = (&'a TaskId, &'a Arc<Endpoint>, Cause)> {
    let silent = silent.iter().map(|(task, silence)| (task, Cause::Silent(*silence)));
    let withdrawn = withdrawn.iter().map(|task| (task, Cause::Withdrawn));
    silent.chain(withdrawn).filter_map(|(task, cause)| {
        endpoints.get(task).filter(|endpoint| endpoint.ready).map(|endpoint| (task, endpoint, cause))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proto::network as wire;

    use super::*;

    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    enum State {
        Alive,
        Stopping,
        Silent,
        Lost,
        Withdrawn,
    }

    /// Subtracts from tasks with these services and states, which are numbered in their order.
    fn subtract(tasks: &[(u8, State)]) -> NetworkEndpoints {
        let mut endpoints = NetworkEndpoints::default();
        let mut silent = Silent::new();
        let mut withdrawn = BTreeSet::new();
        for (number, (service, state)) in tasks.iter().enumerate() {
            let wire = wire::Endpoint {
                service_id: format!("s{service}"),
                vtep: "192.0.2.1".into(),
                mac: vec![2; 6],
                addresses: vec![format!("10.0.0.{number}")],
                ready: *state != State::Stopping,
                ..wire::Endpoint::default()
            };
            endpoints.insert(id(number), Endpoint::from_wire(wire).unwrap());

            let silence = Silence { since: SystemTime::UNIX_EPOCH, is_lost: *state == State::Lost };
            match state {
                State::Silent | State::Lost => _ = silent.insert(id(number), silence),
                State::Withdrawn => _ = withdrawn.insert(id(number)),
                State::Alive | State::Stopping => {}
            }
        }
        apply(&endpoints, &silent, &withdrawn)
    }

    fn id(number: usize) -> TaskId {
        format!("t{number}").into()
    }

    proptest! {
        #[test]
        fn dead_tasks_get_connections_only_if_their_service_has_no_live_one(
            tasks in prop::collection::vec(
                (0..3u8, prop::sample::select(&[State::Alive, State::Stopping, State::Silent, State::Lost, State::Withdrawn][..])),
                0..10,
            )
        ) {
            let usable = subtract(&tasks);

            for (number, (service, state)) in tasks.iter().enumerate() {
                let has_survivor = tasks.contains(&(*service, State::Alive));
                let is_used = *state == State::Alive || (*state != State::Stopping && !has_survivor);
                let endpoint = usable.get(&id(number)).unwrap();
                prop_assert_eq!(endpoint.ready, is_used);
                prop_assert_eq!(endpoint.lost, *state == State::Lost && has_survivor);
            }
        }
    }
}
