//! No revert uses up its source, and each source opens as a new volume. These tests go through the service.

use std::sync::Arc;
use std::time::SystemTime;

use proto::copy::command::Kind;
use proto::field::FieldError;
use proto::model::*;
use proto::operation::operations_server::Operations as _;
use proto::operation::revert_into_request::Moment;
use proto::operation::{RevertIntoRequest, RevertRequest, Started};
use raft_store::Actor;
use tokio::time::sleep;
use tonic::{Code, Request, Response, Status};

use super::history::write_later;
use super::standbys::{MINUTE, asking_for, promote, protect, set_state, update};
use super::swarm::{Fault, Swarm};
use super::{KEEP, SETTLING, assert_tidy, start_move, succeeds};
use crate::features::copies::inventory::surveyor::Surveyor;
use crate::features::copies::operations::activity::Activities;
use crate::features::copies::operations::lifecycle;
use crate::features::copies::operations::service::Operations;
use crate::features::copies::standbys::promotion::Loss;
use crate::features::copies::state::group;
use crate::features::copies::state::side_copies::CopySet;
use crate::fixtures::service_id;
use crate::infra::nodes::fixtures::connections;

const SOURCES: [CopyPurpose; 6] = [
    CopyPurpose::Checkpoint,
    CopyPurpose::Replaced,
    CopyPurpose::Found,
    CopyPurpose::Diverged,
    CopyPurpose::Standby,
    CopyPurpose::History,
];

type Answer = Result<Response<Started>, Status>;

fn operations(swarm: &Swarm) -> Operations {
    Operations {
        store: swarm.store.clone(),
        link: swarm.link(),
        surveyor: Surveyor::default(),
        activities: Activities::default(),
        connections: connections(),
    }
}

fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(Actor::System);
    request
}

async fn revert(swarm: &Swarm, copy: &CopyId, consume: bool) -> Answer {
    swarm.disks.lock().accepts_loss = true;
    let message =
        RevertRequest { volume: "db".into(), copy_id: copy.to_string(), consume, ..Default::default() };
    operations(swarm).revert(request(message)).await
}

async fn open(swarm: &Swarm, moment: Moment, into: &str) -> Answer {
    swarm.disks.lock().accepts_loss = true;
    let message = RevertIntoRequest { volume: "db".into(), into: into.into(), moment: Some(moment) };
    operations(swarm).revert_into(request(message)).await
}

fn at(time: SystemTime) -> Moment {
    Moment::At(time.into())
}

fn id_of(answer: Answer) -> OperationId {
    answer.unwrap().into_inner().operation_ids.remove(0).into()
}

/// Runs a service with the volumes `db` and `wal`, which get a copy of this kind.
async fn source(swarm: &Swarm, purpose: CopyPurpose) -> SideCopy {
    match purpose {
        CopyPurpose::Checkpoint => {
            swarm.create(1, &["db", "wal"]).await;
            let group = group::of_volume(&swarm.store.view(), &"db".into()).unwrap();
            let kind = || OperationKind::Checkpoint { keep: KEEP };
            succeeds(swarm, &swarm.update(|tx| lifecycle::start_on(tx, &group, kind())).await).await;
        }
        CopyPurpose::Replaced | CopyPurpose::Found => {
            swarm.create(1, &["db", "wal"]).await;
            succeeds(swarm, &start_move(swarm, "db", 2).await).await;
        }
        CopyPurpose::Diverged => {
            protect(swarm).await;
            set_state(swarm, 1, NodeState::Down).await;
            succeeds(swarm, &promote(swarm, Loss::Accepted).await).await;
            update(swarm, asking_for(0)).await;
            set_state(swarm, 1, NodeState::Ready).await;
        }
        CopyPurpose::History => {
            protect(swarm).await;
            update(swarm, asking_for(0)).await;
        }
        _ => _ = protect(swarm).await,
    }
    sleep(SETTLING).await;

    if purpose == CopyPurpose::Found {
        let copies = CopySet::by_id(&swarm.store.view(), &swarm.volume("db").side_copies[0].id).unwrap();
        let forget = |copy: &mut SideCopy| (copy.purpose, copy.expiry) = (purpose, Expiry::Never);
        swarm
            .update(|tx| {
                copies.edit(tx, forget);
                Ok(())
            })
            .await;
    }
    swarm.volume("db").side_copies.iter().find(|copy| copy.purpose == purpose).unwrap().clone()
}

fn writes_in(swarm: &Swarm, copy: &SideCopy) -> Option<u64> {
    let key = (copy.node().clone(), "db".into(), copy.id.to_string());
    swarm.disks.lock().side.get(&key).map(|data| data.writes)
}

fn live_writes(swarm: &Swarm, name: &str) -> u64 {
    swarm.disks.lock().live[&(swarm.volume(name).node().unwrap().clone(), name.into())].writes
}

fn running_tasks(swarm: &Swarm) -> Vec<TaskId> {
    let view = swarm.store.view();
    let running = view.tasks().iter().filter(|task| task.desired == TaskState::Running);
    running.map(|task| task.id.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_source_serves_two_reverts_and_stays_until_it_expires() {
    for purpose in SOURCES {
        Swarm::run(async |swarm| {
            let copy = source(swarm, purpose).await;
            let writes = writes_in(swarm, &copy).unwrap();

            for _ in 0..2 {
                succeeds(swarm, &id_of(revert(swarm, &copy.id, false).await)).await;
                assert_tidy(swarm).await;
                assert_eq!(live_writes(swarm, "db"), writes + 1, "{purpose}");
                assert_eq!(writes_in(swarm, &copy), Some(writes), "{purpose}");
            }

            let expiry = swarm.volume("db").side_copy(&copy.id).unwrap().expiry;
            assert!(matches!(expiry, Expiry::At(_)), "{purpose}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn without_room_a_revert_asks_before_it_uses_up_its_source() {
    for purpose in SOURCES {
        Swarm::run(async |swarm| {
            let copy = source(swarm, purpose).await;
            let tasks = running_tasks(swarm);
            swarm.disks.lock().free_bytes = Some(1);

            let refusal = revert(swarm, &copy.id, false).await.unwrap_err();
            assert!(refusal.message().contains("free some space"), "{refusal}");
            assert_eq!(running_tasks(swarm), tasks);

            let has_history = matches!(purpose, CopyPurpose::Standby | CopyPurpose::History);
            assert_eq!(FieldError::of(&refusal).is_none(), has_history, "{purpose}");
            let answer = revert(swarm, &copy.id, true).await;
            if has_history {
                return assert!(answer.unwrap_err().message().contains("leave out --consume"));
            }
            succeeds(swarm, &id_of(answer)).await;
            assert_eq!(writes_in(swarm, &copy), None);
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_that_fails_stops_no_task_and_leaves_nothing() {
    Swarm::run(async |swarm| {
        let copy = source(swarm, CopyPurpose::Checkpoint).await;
        let before = (running_tasks(swarm), swarm.volume("db").side_copies.clone());
        let is_rewind = |command: &Kind| matches!(command, Kind::Rewind(_));

        swarm.inject(Fault::Refusal, is_rewind);
        let failed = swarm.ended(&id_of(revert(swarm, &copy.id, false).await)).await;
        assert!(failed.error.contains("--consume"), "{failed:?}");

        swarm.inject(Fault::Refusal, is_rewind);
        let failed = swarm.ended(&id_of(open(swarm, at(swarm.store.clock().now()), "old").await)).await;
        assert_eq!(failed.state, OperationState::Failed);

        sleep(SETTLING).await;
        assert_eq!((running_tasks(swarm), swarm.volume("db").side_copies.clone()), before);
        assert!(swarm.store.view().volumes().get(&"old".into()).is_none());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_source_opens_beside_the_live_data() {
    for purpose in SOURCES {
        Swarm::run(async |swarm| {
            let copy = source(swarm, purpose).await;
            let state = || (running_tasks(swarm), swarm.volume("db"), writes_in(swarm, &copy));
            let before = state();

            succeeds(swarm, &id_of(open(swarm, Moment::CopyId(copy.id.to_string()), "old").await)).await;
            assert_tidy(swarm).await;
            assert_eq!(state(), before, "{purpose}");
            assert_eq!(swarm.volume("old").node(), Some(copy.node()));
            assert_eq!(Some(live_writes(swarm, "old")), before.2);
        })
        .await;
    }
}

/// Returns false if the operation has fewer commands than `step`.
async fn open_with_fault(swarm: &Swarm, fault: Fault, step: usize) -> bool {
    let before = write_later(swarm).await;
    let tasks = running_tasks(swarm);

    let answer = open(swarm, at(before), "old").await;
    let notes = answer.as_ref().unwrap().get_ref().notes.concat();
    assert!(notes.contains("For wal at the same instant"), "{notes}");
    let mut commands = 0..;
    swarm.inject(fault, move |_| commands.next() == Some(step));

    succeeds(swarm, &id_of(answer)).await;
    assert_eq!([live_writes(swarm, "old"), live_writes(swarm, "db")], [1, 2]);
    assert_eq!(running_tasks(swarm), tasks);
    swarm.has_fault_struck()
}

#[tokio::test(start_paused = true)]
async fn a_point_opens_whatever_fails_at_whatever_step() {
    for fault in [Fault::LostCommand, Fault::LostAnswer, Fault::Election] {
        let mut step = 0;
        while Swarm::run(async |swarm| open_with_fault(swarm, fault, step).await).await {
            step += 1;
        }
        assert!(step >= 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_waits_for_the_new_volume_and_no_refresh_disturbs_it() {
    Swarm::run(async |swarm| {
        let before = write_later(swarm).await;
        swarm.inject(Fault::Delay, |command| matches!(command, Kind::Rewind(_)));
        let id = id_of(open(swarm, at(before), "old").await);
        sleep(SETTLING).await;
        let refreshed_at = || swarm.store.view().standbys().iter().next().unwrap().as_of;
        let last_refresh = refreshed_at();

        let mut reader = Service::clone(swarm.store.view().service(&service_id(1)).unwrap());
        reader = Service { id: service_id(2), meta: Meta::default(), ..reader };
        let spec = Arc::make_mut(&mut reader.spec);
        spec.annotations.name = "reader".into();
        let mounts = &mut Arc::make_mut(&mut spec.task).container.mounts;
        mounts.truncate(1);
        mounts[0].source = "old".into();
        crate::fixtures::put(&swarm.store, [reader]).await;

        sleep(5 * MINUTE).await;
        assert_eq!(refreshed_at(), last_refresh);
        succeeds(swarm, &id).await;
        swarm.running_on(2, 2).await;
        assert_eq!(live_writes(swarm, "old"), 2);

        sleep(2 * MINUTE).await;
        assert!(refreshed_at() > last_refresh);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_new_volume_needs_a_free_name() {
    Swarm::run(async |swarm| {
        let before = write_later(swarm).await;
        swarm.create(2, &["other"]).await;
        succeeds(swarm, &id_of(open(swarm, at(before), "old").await)).await;

        for name in ["db", "wal", "other", "old"] {
            assert_eq!(
                open(swarm, at(before), name).await.unwrap_err().code(),
                Code::AlreadyExists,
                "{name}"
            );
        }
        for name in ["", "../db", "shop:/srv", &"x".repeat(129)] {
            assert_eq!(
                open(swarm, at(before), name).await.unwrap_err().code(),
                Code::InvalidArgument,
                "{name}"
            );
        }
    })
    .await;
}
