//! Runs the simulation once: makes a group, lets clients write during faults, repairs everything, and checks that the
//! group recovers.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::faults::Faults;
use super::machine::Process;
use super::membership_changes::MembershipChanges;
use super::{World, clients};
use crate::fixtures as make;
use crate::{Actor, Store, Transaction};

/// The time between two checks of all machines.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The time during which faults happen.
const FAULT_PERIOD: Duration = Duration::from_secs(10);

/// The time limit for the group to recover. Several elections and a snapshot fit in it.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) const CLIENTS: usize = 2;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) digest: u64,
    pub(super) events: u64,
    pub(super) acknowledged: u64,
    pub(super) simulated: Duration,
}

/// Runs a seed. The first error that was found is returned.
pub(super) fn run(seed: u64, loud: bool) -> Result<Report, String> {
    let machines = if seed.is_multiple_of(2) { 3 } else { 5 };
    run_with(World::plan(seed, machines, CLIENTS, loud), async |world| run_with_faults(world).await)
}

/// Runs another scenario in a world.
pub(super) fn run_with(
    plan: impl FnOnce() -> Arc<World>,
    story: impl AsyncFnOnce(&Arc<World>),
) -> Result<Report, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime without I/O needs nothing");
    let (report, guard) = runtime.block_on(async {
        let world = plan();
        let guard = world.enter();
        Box::pin(story(&world)).await;
        for machine in &world.machines {
            machine.clear().await;
        }
        let (digest, events) = world.digest();
        let acknowledged = world.checks.lock().answers.acknowledged;
        let report = Report { digest, events, acknowledged, simulated: world.elapsed() };
        (world.failure().map_or(Ok(report), Err), guard)
    });
    // The tasks that are dropped with the runtime still use the world.
    drop(runtime);
    drop(guard);
    report
}

async fn run_with_faults(world: &Arc<World>) {
    start_group(world).await;
    let (mut faults, mut changes) = (Faults::new(), MembershipChanges::default());
    let end = Instant::now() + FAULT_PERIOD;
    while Instant::now() < end && world.failure().is_none() {
        sleep(CHECK_INTERVAL).await;
        step(world).await;
        changes.step(world).await;
        faults.step(world, &mut changes).await;
    }
    world.note("all faults are repaired");
    faults.end(world);
    world.set_quiet();
    let end = Instant::now() + RECOVERY_TIMEOUT;
    let mut last = FinalWrites::new(world);
    while world.failure().is_none() && !(changes.are_over() && last.is_over(world)) {
        if Instant::now() > end {
            world.fail(format_args!("the group has not recovered: {}; {changes:?}", last.missing(world)));
        }
        sleep(CHECK_INTERVAL).await;
        step(world).await;
        changes.step(world).await;
    }
    if world.failure().is_none() {
        audit(world);
        audit_members(world);
    }
}

/// Checks that the members of the group are the present machines, and that each of them votes.
fn audit_members(world: &World) {
    let there: BTreeSet<_> = world.machines.iter().filter_map(|m| Some(m.store()?.raft_id())).collect();
    for machine in &world.machines {
        let Some(store) = machine.store() else { continue };
        let members = store.membership().members();
        let voters: BTreeSet<_> = members.iter().filter(|member| member.voter).map(|m| m.raft_id).collect();
        if voters != there || members.len() != there.len() {
            world.fail(format_args!("m{} has the members {members:?}", machine.index));
        }
    }
}

/// Checks that every machine has all acknowledged writes.
pub(super) fn audit(world: &World) {
    for machine in &world.machines {
        let Some(store) = machine.store() else { continue };
        let flaws = world.checks.lock().answers.flaws(&store.view());
        flaws.iter().for_each(|flaw| world.fail(format_args!("m{}: {flaw}", machine.index)));
    }
}

/// Starts all machines and makes a group of them.
pub(super) async fn start_group(world: &Arc<World>) {
    (0..world.machines.len()).for_each(|machine| boot(world, machine));
    if timeout(RECOVERY_TIMEOUT, make_group(world)).await.is_err() {
        world.fail("no group was made");
    }
}

pub(super) fn boot(world: &Arc<World>, machine: usize) {
    world.checks.lock().begin(machine);
    let there = world.clone();
    world.machines[machine].boot(world, move |store, process| async move {
        for client in 0..there.clients {
            let name = format!("m{machine}-{}-{client}", process.number());
            let writing = clients::run(there.clone(), process.clone(), store.clone(), name);
            process.spawn(writing);
        }
        let reason = store.failed().await;
        there.machines[machine].failed(&there, &process, &reason);
    });
}

/// Makes a group on the first machine, which then adds the others.
async fn make_group(world: &Arc<World>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let open: Option<Vec<(Store, Arc<Process>)>> =
            world.machines.iter().map(|machine| machine.store().zip(machine.process())).collect();
        let Some(open) = open else { continue };
        let (first, process) = open[0].clone();
        let others: Vec<_> =
            world.machines[1..].iter().map(|machine| (machine.node_id(), machine.addr())).collect();
        let making = process.spawn(async move {
            first.bootstrap(clients::objects()).await.map_err(|error| error.to_string())?;
            for (node_id, addr) in others {
                first.membership().add(node_id, addr).await.map_err(|error| error.to_string())?;
            }
            Ok::<_, String>(())
        });
        match making.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => world.fail(error),
            Err(error) => world.fail(error),
        }
        return;
    }
}

/// Restarts dead machines after a while, and checks the others.
pub(super) async fn step(world: &Arc<World>) {
    for machine in &world.machines {
        if machine.is_dead() {
            machine.clear().await;
            machine.rest(world);
        }
        if machine.is_empty() && machine.has_rested() {
            boot(world, machine.index);
        }
        if let Some(store) = machine.store() {
            world.checks.lock().look(world, machine.index, &store);
        }
    }
}

/// The final writes, one on each machine, after which all machines must have the same state.
struct FinalWrites {
    begun: Vec<Option<(u32, tokio::task::JoinHandle<bool>)>>,
    written: Vec<bool>,
}

impl FinalWrites {
    fn new(world: &World) -> Self {
        let count = world.machines.len();
        Self { begun: (0..count).map(|_| None).collect(), written: vec![false; count] }
    }

    fn is_over(&mut self, world: &World) -> bool {
        for machine in &world.machines {
            self.write(machine.index, machine.store().zip(machine.process()));
        }
        let views: Vec<_> = world.machines.iter().filter_map(|m| Some(m.store()?.view().index())).collect();
        let all = views.len() == world.machines.len() && views.iter().all(|index| *index == views[0]);
        all && self.written.iter().all(|written| *written)
    }

    fn write(&mut self, machine: usize, alive: Option<(Store, Arc<Process>)>) {
        let Some((store, process)) = alive.filter(|_| !self.written[machine]) else { return };
        let begun = &mut self.begun[machine];
        if begun.as_ref().is_some_and(|(number, task)| *number == process.number() && !task.is_finished()) {
            return;
        }
        if store.view().node(&format!("last-{machine}").into()).is_some() {
            self.written[machine] = true;
            return;
        }
        let task = process.spawn(async move {
            let create = |tx: &mut Transaction| {
                let last = make::node(&format!("last-{machine}"));
                if tx.node(&last.id).is_none() {
                    tx.create(last);
                }
                Ok::<_, Infallible>(())
            };
            Box::pin(store.update(&Actor::System, create)).await.is_ok()
        });
        *begun = Some((process.number(), task));
    }

    fn missing(&self, world: &World) -> String {
        let state = |machine: &super::machine::Machine| match machine.store() {
            None => format!("m{} is not up", machine.index),
            Some(store) => format!(
                "m{} is at {}, {:?}, {}",
                machine.index,
                store.view().index(),
                *store.leadership().borrow(),
                if self.written[machine.index] { "can write" } else { "cannot write" }
            ),
        };
        world.machines.iter().map(state).collect::<Vec<_>>().join("; ")
    }
}
