//! Repeats errors that were found by seeds or by reading, step by step. So they stay covered even when the seeds take
//! other paths.

mod upstream;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::storage::Snapshot;
use openraft::{ChangeMembers, Membership, ServerState};
use proto::model::{Availability, Node, Reachability};
use proto::raft as wire;
use tokio::time::{Instant, sleep};

use super::disk::{Death, Disk, Loss};
use super::machine::Machine;
use super::run::{audit, boot, run_with, start_group, step};
use super::{World, clients};
use crate::raft::read_index::leader_read_index;
use crate::raft::replicated::Replicated;
use crate::raft::service::install;
use crate::raft::transport::ConnectionClass;
use crate::raft_types::codec::{put_log_id, put_vote};
use crate::raft_types::{Address, Payload, SnapshotMeta, StoredMembers, Vote, log_id};
use crate::state::machine::ReplicatedState;
use crate::{Actor, Member, Term, Timing, Transaction};

fn simulate(machines: usize, story: impl AsyncFnOnce(&Arc<World>)) {
    let loud = std::env::var_os("SWARMD_SIM_LOUD").is_some();
    run_with(World::plan(7, machines, 0, loud), story).unwrap();
}

/// Runs the simulation until the condition holds.
async fn wait_until(world: &Arc<World>, what: &str, condition: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < end, "not within a minute: {what}");
        sleep(Duration::from_millis(5)).await;
        step(world).await;
    }
}

async fn wait(world: &Arc<World>, duration: Duration) {
    let end = Instant::now() + duration;
    wait_until(world, "time passes", || Instant::now() >= end).await;
}

async fn leader(world: &Arc<World>) -> usize {
    let leads = |machine: usize| {
        let store = world.machines[machine].store();
        store.is_some_and(|store| store.leadership().borrow().leading.is_some())
    };
    wait_until(world, "a manager leads", || (0..world.machines.len()).any(leads)).await;
    (0..world.machines.len()).find(|machine| leads(*machine)).expect("a manager leads")
}

/// Creates an object through `machine`, which is committed once this returns. An attempt without an answer may have
/// succeeded. Then further attempts are refused, since the object exists.
async fn make(world: &Arc<World>, machine: usize, id: &'static str) {
    let made = || {
        let store = world.machines[machine].store();
        world.checks.lock().answers.made.contains(id)
            || store.is_some_and(|store| store.view().node(&id.into()).is_some())
    };
    while !made() {
        let (process, store) =
            world.machines[machine].process().zip(world.machines[machine].store()).unwrap();
        let there = world.clone();
        let task = {
            let process = process.clone();
            process.clone().spawn(async move { clients::make(&there, &process, &store, id).await })
        };
        wait_until(world, id, || task.is_finished()).await;
    }
}

async fn everywhere(world: &Arc<World>, machines: &[usize], id: &'static str) {
    let has = |machine: &usize| {
        let store = world.machines[*machine].store();
        store.is_some_and(|store| store.view().node(&id.into()).is_some())
    };
    wait_until(world, "all have it", || machines.iter().all(has)).await;
    audit(world);
}

#[test]
fn a_restarted_leader_does_not_lead_again_in_the_same_term() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        // The others commit the entry before it is on the disk of the leader.
        world.machines[leading].set_disk(Duration::from_secs(30));
        make(world, leading, "first").await;
        world.machines[leading].kill();
        world.machines[leading].clear().await;
        world.machines[leading].set_disk(Duration::from_millis(1));
        boot(world, leading);
        wait_until(world, "it is up", || world.machines[leading].store().is_some()).await;
        make(world, leading, "second").await;
        everywhere(world, &[0, 1, 2], "second").await;
    });
}

/// One of two managers that form the quorum is `stopped` between a write and its fsync. It starts again, acknowledges
/// the entry that is only in its page cache, and loses its power.
async fn lose_a_cache_that_counted(world: &Arc<World>, stopped: impl FnOnce(&Disk)) {
    start_group(world).await;
    let leading = leader(world).await;
    let (one, other) = ((leading + 1) % 3, (leading + 2) % 3);
    for (from, to) in [(leading, other), (one, other), (other, leading), (other, one)] {
        world.network.cut(from, to);
    }
    // Waits until there are no more writes.
    wait(world, Duration::from_millis(200)).await;
    stopped(&world.machines[one].disk);
    make(world, leading, "kept").await;
    let process = world.machines[one].process().unwrap();
    assert!(process.number() > 0, "it was not stopped");
    // The leader never comes back.
    world.machines[leading].kill();
    world.machines[leading].clear().await;
    world.machines[leading].stay_down();
    world.machines[one].disk.power_off(Loss::Everything);
    world.network.mend_between(one, other);
    wait_until(world, "it is up", || world.machines[one].store().is_some()).await;
    make(world, one, "afterwards").await;
    everywhere(world, &[one, other], "afterwards").await;
}

#[test]
fn entries_in_the_page_cache_are_made_durable_before_they_count() {
    let killed = |disk: &Disk| disk.die_in_or_after(1, Death::Process, false);
    simulate(3, async |world| lose_a_cache_that_counted(world, killed).await);
}

#[test]
fn entries_of_a_failed_sync_are_written_again_before_they_count() {
    let failed = |disk: &Disk| disk.fail_next_sync(Some(Loss::Everything));
    simulate(3, async |world| lose_a_cache_that_counted(world, failed).await);
}

async fn set(world: &Arc<World>, machine: usize, availability: Availability) {
    let (process, store) = world.machines[machine].process().zip(world.machines[machine].store()).unwrap();
    let setting = process.spawn(async move {
        let set = |tx: &mut Transaction| {
            let mut node = Node::clone(tx.node(&"set".into()).unwrap());
            node.spec.availability = availability;
            tx.update(node);
            Ok::<_, Infallible>(())
        };
        Box::pin(store.update(&Actor::System, set)).await.unwrap();
    });
    wait_until(world, "it is set", || setting.is_finished()).await;
}

#[test]
fn a_lagging_manager_can_revert_a_change_that_it_has_not_seen() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let behind = (leading + 1) % 3;
        make(world, leading, "set").await;
        everywhere(world, &[0, 1, 2], "set").await;
        for other in (0..3).filter(|other| *other != behind) {
            world.network.cut(other, behind);
        }
        set(world, leading, Availability::Drain).await;
        world.network.mend();
        set(world, behind, Availability::Active).await;
        make(world, leading, "afterwards").await;
        everywhere(world, &[0, 1, 2], "afterwards").await;
        let view = world.machines[behind].store().unwrap().view();
        assert_eq!(view.node(&"set".into()).unwrap().spec.availability, Availability::Active);
    });
}

#[test]
fn a_manager_that_returns_after_a_partition_causes_no_election() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let leads = || world.machines[leading].store().unwrap().leadership().borrow().leading;
        let (term, cut_off) = (leads(), (leading + 1) % 3);
        for other in (0..3).filter(|other| *other != cut_off) {
            world.network.cut(other, cut_off);
            world.network.cut(cut_off, other);
        }
        let long = Timing::default().election_max * 10;
        wait(world, long).await;
        make(world, leading, "without-it").await;
        world.network.mend();
        wait(world, long).await;
        assert_eq!(leads(), term);
        everywhere(world, &[0, 1, 2], "without-it").await;
    });
}

#[test]
fn a_leader_that_stops_costs_no_election_timeout() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let begun = Instant::now();
        world.machines[leading].shut_down(world);
        let leads = |machine: &Machine| {
            machine.index != leading
                && machine.store().is_some_and(|store| store.leadership().borrow().leading.is_some())
        };
        wait_until(world, "another one leads", || world.machines.iter().any(leads)).await;
        assert!(begun.elapsed() < Timing::default().heartbeat, "{:?}", begun.elapsed());
    });
}

#[test]
fn a_leader_hands_over_while_it_waits_for_a_manager_to_catch_up() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let newcomer = &world.machines[(leading + 1) % 3];
        newcomer.kill();
        newcomer.clear().await;
        newcomer.disk.replace();
        boot(world, newcomer.index);
        wait_until(world, "it is up", || newcomer.store().is_some()).await;
        // Its writes never become durable.
        newcomer.set_disk(Duration::from_secs(1000));
        let (process, store) =
            world.machines[leading].process().zip(world.machines[leading].store()).unwrap();
        let lost = |member: &Member| member.reachability == Reachability::Unreachable;
        wait_until(world, "the old member is unreachable", || store.membership().members().iter().any(lost))
            .await;
        let (node_id, addr, leader) = (newcomer.node_id(), newcomer.addr(), store.clone());
        let adding = process.spawn(async move { leader.membership().add(node_id, addr).await });
        wait_until(world, "it is a learner", || store.membership().members().len() == 4).await;

        let begun = Instant::now();
        world.machines[leading].hand_over();
        let other = &world.machines[(leading + 2) % 3];
        let leads = || other.store().unwrap().leadership().borrow().leading.is_some();
        wait_until(world, "the other one leads", leads).await;
        assert!(begun.elapsed() < Timing::default().election_min, "{:?}", begun.elapsed());
        adding.abort();
    });
}

#[test]
fn a_node_that_lost_its_disk_leaves_no_dead_member_behind_if_the_leader_dies_too() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let lost = &world.machines[(leading + 1) % 3];
        lost.kill();
        lost.clear().await;
        lost.disk.replace();
        boot(world, lost.index);
        wait_until(world, "it is up", || lost.store().is_some()).await;

        let (process, store) =
            world.machines[leading].process().zip(world.machines[leading].store()).unwrap();
        let raft_id = lost.store().unwrap().raft_id();
        let address = Address { node_id: lost.node_id().to_string(), addr: lost.addr() };
        let adding = process.spawn(async move {
            let member = store.replicated().expect("it has a disk");
            let learner = ChangeMembers::AddNodes([(raft_id, address.clone())].into());
            member.raft.change_membership(learner, false).await.unwrap();
            member.raft.change_membership(ChangeMembers::AddVoterIds([raft_id].into()), false).await.unwrap();
            store.membership().add(address.node_id.into(), address.addr).await.unwrap();
            store.membership().members()
        });
        wait_until(world, "it is a member", || adding.is_finished()).await;
        let members = adding.await.unwrap();
        assert_eq!(members.len(), 3, "{members:?}");
    });
}

#[test]
fn a_change_of_voters_is_completed_by_the_next_leader() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let (process, store) =
            world.machines[leading].process().zip(world.machines[leading].store()).unwrap();
        let leaving = world.machines[(leading + 1) % 3].store().unwrap().raft_id();
        let first_step = process.spawn(async move {
            let member = store.replicated().expect("it has a disk");
            let now = member.metrics().membership_config.membership().clone();
            let nodes: BTreeMap<_, _> = now.nodes().map(|(id, node)| (*id, node.clone())).collect();
            let all: BTreeSet<_> = now.voter_ids().collect();
            let rest = all.iter().copied().filter(|id| *id != leaving).collect();
            let both = Membership::new(vec![all, rest], nodes).unwrap();
            member.raft.append_membership(both, Payload::Blank, []).await.unwrap();
        });
        wait_until(world, "the first step is made", || first_step.is_finished()).await;
        first_step.await.unwrap();
        let configs = || {
            let store = world.machines[leading].store().unwrap();
            let member = store.replicated().expect("it has a disk");
            member.metrics().membership_config.get_joint_config().clone()
        };
        wait_until(world, "the second step is made", || configs().len() == 1).await;
        assert!(!configs()[0].contains(&leaving));
    });
}

#[test]
fn a_manager_that_is_elected_with_a_full_disk_hands_over_at_once() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let is = |machine: usize, state: ServerState| {
            let store = world.machines[machine].store();
            store
                .is_some_and(|store| store.replicated().is_some_and(|member| member.metrics().state == state))
        };
        // The network is slow, so that the disk becomes full between the own vote and those of the others.
        world.network.set_quality(100..101, 0.0, 0.0);
        world.machines[leading].hand_over();
        let candidate = || (0..3).find(|machine| is(*machine, ServerState::Candidate));
        wait_until(world, "a manager is a candidate", || candidate().is_some()).await;
        let full = candidate().expect("a manager is a candidate");
        world.machines[full].disk.set_full(true);
        wait_until(world, "it is elected", || is(full, ServerState::Leader)).await;

        world.network.set_quality(0..3, 0.0, 0.0);
        let elected = Instant::now();
        wait_until(world, "another one leads", || {
            (0..3).any(|machine| machine != full && is(machine, ServerState::Leader))
        })
        .await;
        assert!(elected.elapsed() < Timing::default().election_min, "{:?}", elected.elapsed());
        make(world, leading, "without-it").await;
    });
}

fn replicated(world: &World, machine: usize) -> Arc<Replicated> {
    let store = world.machines[machine].store().expect("it is up");
    let member = store.replicated().expect("it has a disk");
    member.clone()
}
