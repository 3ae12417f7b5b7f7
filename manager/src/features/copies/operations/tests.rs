mod checkpoints;
mod disks;
mod history;
mod inventory;
mod protection;
mod restores;
mod reverts;
mod standbys;
mod swarm;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::copy::command::Kind;
use proto::copy::copy_group::Mode as CopyMode;
use proto::model::*;
use raft_store::{Actor, Transaction, UpdateError};
use tokio::time::{Instant, sleep};

use self::swarm::{Fault, Swarm};
use super::{drain, found, lifecycle, moving, reverting, service};
use crate::error::Error;
use crate::features::copies::inventory::survey::Survey;
use crate::features::copies::state::group;
use crate::features::copies::state::side_copies::CopySet;
use crate::fixtures::{node, node_id, put, service_id};
use crate::rules::tasks::wait_reason::wait_reasons;
use crate::rules::volumes::edit;

const KEEP: Duration = Duration::from_mins(30);
const OPTIONS: moving::Options = moving::Options { keep: Some(KEEP), bytes_per_second: None };
/// The loops have done all that they can after this much of the paused time.
const SETTLING: Duration = Duration::from_secs(20);

async fn start_move(swarm: &Swarm, volume: &str, to: u8) -> OperationId {
    let group = group::of_volume(&swarm.store.view(), &volume.into()).unwrap();
    swarm.update(|tx| moving::start_with(tx, &group, Some(&node_id(to)), OPTIONS)).await
}

/// Drains node 1, which has only what the managers know.
fn start_drain(tx: &mut Transaction) -> Result<Vec<OperationId>, Error> {
    let order =
        drain::Order { node: &node_id(1), survey: &Survey::default(), options: OPTIONS, force: false };
    Ok(order.start(tx)?.operations)
}

async fn succeeds(swarm: &Swarm, id: &OperationId) {
    let operation = swarm.ended(id).await;
    assert_eq!(operation.state, OperationState::Done, "{}", operation.error);
}

fn is_last_pass(command: &Kind) -> bool {
    matches!(command, Kind::Copy(copy) if copy.mode() == CopyMode::Stopped)
}

fn is_activation(command: &Kind) -> bool {
    matches!(command, Kind::Activate(_))
}

/// Only the current copy of each volume is live, and the store knows each side copy.
async fn assert_tidy(swarm: &Swarm) {
    sleep(SETTLING).await;
    let view = swarm.store.view();
    let disks = swarm.disks.lock();

    let current = view.volumes().iter().map(|volume| (volume.node().unwrap().clone(), volume.id.to_string()));
    assert_eq!(BTreeSet::from_iter(disks.live.keys().cloned()), BTreeSet::from_iter(current));
    for (node, name, id) in disks.side.keys() {
        assert_eq!(swarm.volume(name).side_copy(&id.as_str().into()).map(SideCopy::node), Some(node));
    }
    assert!(view.volumes().iter().all(|volume| volume.hold.is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_group_moves_without_waiting_for_a_timer_and_its_old_data_expires() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db", "shared"]).await;
        swarm.create(2, &["shared", "uploads"]).await;
        swarm.create(3, &["other"]).await;
        let bystander = swarm.running_on(3, 1).await;

        let began = Instant::now();
        succeeds(swarm, &start_move(swarm, "db", 2).await).await;
        assert!(began.elapsed() < Duration::from_millis(500), "{:?} of paused time", began.elapsed());
        swarm.running_on(2, 2).await;
        assert_eq!(swarm.running_on(3, 1).await, bystander);

        sleep(KEEP - SETTLING).await;
        assert_eq!(swarm.disks.lock().side.len(), 3);
        sleep(2 * SETTLING).await;
        assert!(swarm.disks.lock().side.is_empty() && swarm.volume("db").side_copies.is_empty());
    })
    .await;
}

/// Returns false if the move has fewer commands than `step`.
async fn move_with_fault(swarm: &Swarm, fault: Fault, step: usize) -> bool {
    swarm.create(1, &["db", "wal"]).await;
    let mut commands = 0..;
    swarm.inject(fault, move |_| commands.next() == Some(step));
    let id = start_move(swarm, "db", 2).await;

    sleep(SETTLING).await;
    if let Fault::Death(dead) = fault {
        if swarm.volume("db").node() != Some(&node_id(dead)) {
            swarm.running_on(1, 3 - dead).await;
        }
        swarm.change_node(dead, |node| node.status.state = NodeState::Ready).await;
    }

    succeeds(swarm, &id).await;
    swarm.running_on(1, 2).await;
    assert_tidy(swarm).await;
    assert_eq!(swarm.disks.lock().side.len(), 2, "only the old data is left");
    swarm.has_fault_struck()
}

#[tokio::test(start_paused = true)]
async fn a_move_loses_no_write_whatever_fails_at_whatever_step() {
    for fault in [Fault::LostCommand, Fault::LostAnswer, Fault::Election, Fault::Death(1), Fault::Death(2)] {
        let mut step = 0;
        while Swarm::run(async |swarm| move_with_fault(swarm, fault, step).await).await {
            println!("survived {fault:?} at step {step}");
            step += 1;
        }
        assert!(step >= 9);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_move_restarts_the_service_and_the_next_one_resumes() {
    for step in [is_last_pass, is_activation] {
        Swarm::run(async |swarm| {
            swarm.create(1, &["db"]).await;
            swarm.inject(Fault::Refusal, step);
            let failed = swarm.ended(&start_move(swarm, "db", 2).await).await;
            assert!(failed.error.ends_with("the disk is full"), "{failed:?}");
            swarm.running_on(1, 1).await;
            assert!(matches!(swarm.volume("db").side_copies[0].expiry, Expiry::At(_)));

            succeeds(swarm, &start_move(swarm, "db", 2).await).await;
            assert_tidy(swarm).await;
            assert_eq!(swarm.volume("db").side_copies.len(), 1);
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_activation_of_a_cancelled_move_is_undone_when_its_node_returns() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        swarm.inject(Fault::Death(2), is_activation);
        let id = start_move(swarm, "db", 2).await;
        sleep(SETTLING).await;
        swarm.update(|tx| service::cancel(tx, &id)).await;

        succeeds(swarm, &start_move(swarm, "db", 3).await).await;
        swarm.change_node(2, |node| node.status.state = NodeState::Ready).await;
        assert_tidy(swarm).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_update_and_more_replicas_wait_for_a_hold_and_say_why() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        swarm.inject(Fault::Delay, is_last_pass);
        let id = start_move(swarm, "db", 2).await;
        sleep(SETTLING).await;

        let update = |spec: &mut ServiceSpec| {
            spec.mode = Mode::Replicated { replicas: 2 };
            spec.update.failure_action = FailureAction::Rollback;
            Arc::make_mut(&mut spec.task).force_update += 1;
        };
        swarm.change_service(1, update).await;
        sleep(3 * SETTLING).await;
        let view = swarm.store.view();
        let reasons = wait_reasons(&view, view.service(&service_id(1)).unwrap(), swarm.store.clock().now());
        assert_eq!(reasons.filter(|(_, reason)| reason.ends_with("for the move of volume db")).count(), 2);

        succeeds(swarm, &id).await;
        assert_tidy(swarm).await;
        let status = swarm.store.view().service(&service_id(1)).unwrap().update_status.clone();
        assert_eq!(status.unwrap().state, UpdateState::Completed);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_joins_the_group_meanwhile_moves_too() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        swarm.inject(Fault::Delay, |command| matches!(command, Kind::Copy(_)));
        let id = start_move(swarm, "db", 2).await;
        sleep(SETTLING).await;
        swarm.create(2, &["db", "new"]).await;

        succeeds(swarm, &id).await;
        swarm.running_on(2, 2).await;
        assert_tidy(swarm).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_hold_begins_only_after_a_running_job() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        succeeds(swarm, &start_move(swarm, "db", 2).await).await;
        let server = swarm.running_on(1, 2).await;

        let mut job = crate::fixtures::service(2, &[]);
        let spec = Arc::make_mut(&mut job.spec);
        spec.mode = Mode::ReplicatedJob { max_concurrent: 1, completions: 1 };
        spec.task = swarm.store.view().task(&server).unwrap().spec.clone();
        job.job_status =
            Some(Box::new(JobStatus { iteration: 1, state: JobState::Running, ..JobStatus::default() }));
        put(&swarm.store, [job]).await;
        let migration = swarm.running_on(2, 2).await;

        let id = start_move(swarm, "db", 3).await;
        sleep(SETTLING).await;
        assert_eq!(swarm.running_on(1, 2).await, server);
        swarm.report(&migration, TaskState::Complete).await;
        succeeds(swarm, &id).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn operations_on_one_volume_take_turns() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        swarm.inject(Fault::Delay, is_last_pass);
        let first = start_move(swarm, "db", 2).await;
        sleep(SETTLING).await;
        assert_eq!(start_move(swarm, "db", 2).await, first);

        let second = start_move(swarm, "db", 3).await;
        let jump_queue = |tx: &mut Transaction| {
            lifecycle::activate(tx, &second);
            Ok::<_, Error>(())
        };
        assert!(matches!(
            swarm.store.update(&Actor::System, jump_queue).await,
            Err(UpdateError::Violated(_))
        ));

        succeeds(swarm, &second).await;
        swarm.running_on(1, 3).await;
        assert_tidy(swarm).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_keeps_tasks_running_until_their_volumes_can_move() {
    Swarm::run(async |swarm| {
        let mount = SlotMount { service: "svc1".into(), slot: Slot(1), path: "/data".into() };
        let mut unnamed = Volume::new(mount.volume_name(), VolumeKind::Unnamed(mount));
        unnamed.find_on(&node(1));
        put(&swarm.store, [unnamed]).await;
        swarm.create(1, &[]).await;
        swarm.create(2, &["blocked"]).await;
        let blocked = swarm.running_on(2, 1).await;

        swarm.change_node(3, |node| node.spec.availability = Availability::Pause).await;
        let foreign = (node_id(2), "blocked".to_owned());
        swarm.disks.lock().live.insert(foreign.clone(), Default::default());
        swarm.inject(Fault::Death(2), is_last_pass);
        let ids = swarm.update(start_drain).await;

        sleep(SETTLING).await;
        assert!(swarm.has_fault_struck());
        swarm.running_on(1, 1).await;
        swarm.change_node(2, |node| node.status.state = NodeState::Ready).await;
        swarm.running_on(1, 2).await;

        sleep(KEEP).await;
        assert_eq!(swarm.running_on(2, 1).await, blocked);
        swarm.disks.lock().live.remove(&foreign);
        succeeds(swarm, &ids[0]).await;
        assert_tidy(swarm).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_revert_in_place_keeps_its_hold_until_the_node_has_answered() {
    for fault in [Fault::LostCommand, Fault::LostAnswer, Fault::Election] {
        Swarm::run(async |swarm| {
            swarm.create(1, &["db"]).await;
            succeeds(swarm, &start_move(swarm, "db", 2).await).await;
            let copy = swarm.volume("db").side_copies[0].id.clone();
            succeeds(swarm, &start_move(swarm, "db", 1).await).await;

            swarm.inject(fault, is_activation);
            let id = swarm.update(|tx| reverting::start(tx, &copy, reverting::Options::default())).await;
            let state = |view: &raft_store::Tables| Some(view.volume_operations().get(&id)?.state);
            swarm.until("the switch", |view| state(view).filter(|it| *it == OperationState::Switching)).await;
            // The first task has made two writes.
            swarm.disks.lock().acknowledged.insert("db".into(), 2);
            swarm.store.update(&Actor::System, |tx| service::cancel(tx, &id)).await.unwrap_err();

            succeeds(swarm, &id).await;
            assert_tidy(swarm).await;
            assert!(swarm.disks.lock().side.values().any(|data| data.writes == 6));
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_may_be_the_only_data_does_not_expire() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        succeeds(swarm, &start_move(swarm, "db", 2).await).await;
        swarm.change_node(2, |node| node.status.state = NodeState::Down).await;
        sleep(KEEP + SETTLING).await;
        let states = swarm.disks.lock().states(&node_id(1));
        assert_eq!(states.len(), 1);

        let restore_store = |tx: &mut Transaction| {
            edit::change(tx, &"db".into(), |volume| volume.side_copies.clear());
            found::record(tx, &node_id(1), &states);
            Ok(())
        };
        swarm.update(restore_store).await;
        let copy = swarm.volume("db").side_copies[0].clone();
        assert_eq!((copy.purpose, copy.expiry), (CopyPurpose::Found, Expiry::Never));

        swarm.update(|tx| Ok(CopySet::by_id(tx, &copy.id).inspect(|copies| copies.discard(tx)))).await;
        sleep(SETTLING).await;
        assert!(swarm.disks.lock().side.is_empty());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn replicas_on_several_nodes_are_not_pinned_to_one() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db-{{.Task.Slot}}"]).await;
        let add_cache = |spec: &mut ServiceSpec| {
            let cache = Mount {
                kind: MountType::Volume,
                source: "cache".into(),
                read_only: true,
                ..Mount::default()
            };
            Arc::make_mut(&mut spec.task).container.mounts.push(cache);
            spec.mode = Mode::Replicated { replicas: 3 };
        };
        swarm.change_service(1, add_cache).await;
        sleep(SETTLING).await;

        let view = swarm.store.view();
        assert_eq!(group::of_volume(&view, &"db-1".into()).unwrap().volumes, [VolumeName::from("db-1")]);
        let refusal = group::of_volume(&view, &"cache".into()).unwrap_err().to_string();
        assert!(refusal.starts_with("tasks on several nodes"), "{refusal}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_service_that_would_stay_behind_prevents_the_move() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        let server = swarm.running_on(1, 1).await;

        let mut agent = crate::fixtures::service(2, &[]);
        let spec = Arc::make_mut(&mut agent.spec);
        spec.mode = Mode::Global;
        spec.task = swarm.store.view().task(&server).unwrap().spec.clone();
        Arc::make_mut(&mut spec.task).placement.constraints = vec!["node.hostname==host1".into()];
        put(&swarm.store, [agent]).await;
        swarm.running_on(2, 1).await;

        let failed = swarm.ended(&start_move(swarm, "db", 2).await).await;
        assert!(failed.error.starts_with("service svc2 mounts db"), "{failed:?}");
        assert_eq!(swarm.running_on(1, 1).await, server);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_does_not_stop_a_task_in_vain_again_and_again() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        swarm.inject(Fault::Refusal, is_last_pass);
        let ids = swarm.update(start_drain).await;
        sleep(KEEP).await;
        swarm.running_on(1, 1).await;

        assert_eq!(swarm.update(start_drain).await, ids);
        succeeds(swarm, &ids[0]).await;
    })
    .await;
}
