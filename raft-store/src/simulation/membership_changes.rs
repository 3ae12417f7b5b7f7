//! Removes machines from the group and adds them again with an empty disk, while other faults happen.
//!
//! A machine is removed at the request of any manager, or it loses its disk and joins again as a new member. Only one
//! does so at a time, since Raft cannot bear the loss of two disks of three.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use proto::model::NodeId;
use rand::RngExt;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::World;
use super::machine::Process;
use crate::{RaftId, Store};

/// The time after which the request goes to another manager. The first one may be cut off, or removed from the group
/// without knowing it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

const PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct MembershipChanges {
    phase: Phase,
    /// The request in progress. Its manager may die before there is an answer.
    request: Option<Request>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Settled,
    Leaving(usize, RaftId),
    Away(usize, Instant),
    Joining(usize),
}

impl fmt::Debug for MembershipChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.phase)
    }
}

struct Request {
    by: Arc<Process>,
    task: JoinHandle<bool>,
}

impl MembershipChanges {
    pub(super) fn are_over(&self) -> bool {
        self.phase == Phase::Settled
    }

    /// Removes one machine for a while.
    pub(super) fn begin(&mut self, world: &World, machine: usize) {
        if let Some(store) = world.machines[machine].store().filter(|_| self.are_over()) {
            world.note(format_args!("m{machine} is to leave the group"));
            self.phase = Phase::Leaving(machine, store.raft_id());
        }
    }

    /// Destroys the data of a machine, which joins again with an empty disk.
    pub(super) async fn lose(&mut self, world: &Arc<World>, machine: usize) {
        if self.are_over() {
            world.note(format_args!("m{machine} loses its disk"));
            self.replace(world, machine).await;
            self.phase = Phase::Joining(machine);
        }
    }

    async fn replace(&mut self, world: &Arc<World>, machine: usize) {
        let machine = &world.machines[machine];
        machine.kill();
        machine.clear().await;
        machine.disk.replace();
    }

    pub(super) async fn step(&mut self, world: &Arc<World>) {
        let done = self.answer().await;
        match self.phase {
            Phase::Settled => {}
            Phase::Leaving(machine, _) if done => {
                self.replace(world, machine).await;
                world.machines[machine].stay_down();
                self.phase = Phase::Away(machine, Instant::now() + world.millis(0..2000));
            }
            Phase::Away(machine, until) if until <= Instant::now() => {
                world.machines[machine].rest(world);
                self.phase = Phase::Joining(machine);
            }
            Phase::Joining(_) if done => self.phase = Phase::Settled,
            Phase::Leaving(machine, _) | Phase::Joining(machine) => self.request(world, machine),
            Phase::Away(..) => {}
        }
    }

    /// Returns whether the request has succeeded. After a failure, or the death of its manager, it goes to another
    /// manager.
    async fn answer(&mut self) -> bool {
        let over = self.request.take_if(|request| request.task.is_finished() || !request.by.alive());
        match over {
            Some(Request { by, task }) if by.alive() => task.await.unwrap_or(false),
            _ => false,
        }
    }

    fn request(&mut self, world: &Arc<World>, machine: usize) {
        if self.request.is_some() {
            return;
        }
        let by = world.draw(|chance| chance.random_range(0..world.machines.len()));
        let Some((store, process)) = world.machines[by].store().zip(world.machines[by].process()) else {
            return;
        };
        let (node_id, addr) = (world.machines[machine].node_id(), world.machines[machine].addr());
        let task = match self.phase {
            Phase::Leaving(_, raft_id) => process.spawn(leave(world.clone(), store, raft_id)),
            // Only another manager can add the machine, which must be running.
            _ if by == machine || world.machines[machine].store().is_none() => return,
            _ => process.spawn(join(world.clone(), store, node_id, addr)),
        };
        self.request = Some(Request { by: process, task });
    }
}

async fn leave(world: Arc<World>, store: Store, raft_id: RaftId) -> bool {
    let left = timeout(REQUEST_TIMEOUT, store.membership().remove(raft_id)).await;
    world.note(format_args!("{raft_id:x} leaves: {left:?}"));
    sleep(PAUSE).await;
    matches!(left, Ok(Ok(())))
}

async fn join(world: Arc<World>, store: Store, node_id: NodeId, addr: String) -> bool {
    let joined = timeout(REQUEST_TIMEOUT, store.membership().add(node_id.clone(), addr)).await;
    world.note(format_args!("{node_id} joins: {joined:?}"));
    sleep(PAUSE).await;
    matches!(joined, Ok(Ok(_)))
}
