//! A volume returns to a point of its standby's history, and that history outlasts the standby.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::copy::command::Kind;
use proto::model::*;
use proto::operation::Moment;
use tokio::time::sleep;

use super::standbys::{MINUTE, asking_for, nodes_with, promote, protect, set_state, update, whole_on};
use super::swarm::{Fault, Swarm};
use super::{SETTLING, assert_tidy, start_move, succeeds};
use crate::error::Error;
use crate::features::copies::operations::moments::{self, Moments};
use crate::features::copies::operations::reverting;
use crate::features::copies::standbys::promotion::Loss;
use crate::fixtures::node_id;

/// Returns a time at which the volume has had one write, and which later writes have left behind.
pub(super) async fn write_later(swarm: &Swarm) -> SystemTime {
    protect(swarm).await;
    sleep(SETTLING).await;
    let before = swarm.store.clock().now();

    for name in ["db", "wal"] {
        swarm.disks.lock().write(&node_id(1), &name.into());
    }
    sleep(2 * MINUTE).await;
    before
}

async fn choose(swarm: &Swarm, time: SystemTime) -> Result<Moment, Error> {
    let view = swarm.store.view();
    let link = swarm.link();
    let moments = Moments::of_copies(&link, &view, &swarm.volume("db")).await;
    Ok(moments.choose(&link, &view, &"db".into(), time).await?.moments.remove(0))
}

async fn start_revert(swarm: &Swarm, time: SystemTime) -> OperationId {
    let moment = choose(swarm, time).await.unwrap();
    let id = moment.id.as_str().into();
    let selection =
        moments::select(&swarm.link(), &swarm.store.view(), &"db".into(), &id, moment.point).await;
    let copies = selection.unwrap().copies;

    swarm.disks.lock().accepts_loss = true;
    let options = reverting::Options { point: NonZeroU64::new(moment.point), ..Default::default() };
    swarm.update(|tx| reverting::start_with(tx, copies.clone(), options)).await
}

/// The writes that both volumes had when their task started.
async fn writes_at_start(swarm: &Swarm, node: u8) -> [u64; 2] {
    swarm.running_on(1, node).await;
    ["db", "wal"].map(|name| swarm.disks.lock().live[&(node_id(node), name.into())].writes - 1)
}

/// Returns false if the revert has fewer commands than `step`.
async fn revert_with_fault(swarm: &Swarm, fault: Fault, step: usize) -> bool {
    let before = write_later(swarm).await;
    let id = start_revert(swarm, before).await;
    let mut commands = 0..;
    swarm.inject(fault, move |_| commands.next() == Some(step));

    succeeds(swarm, &id).await;
    let has_struck = swarm.has_fault_struck();
    assert_eq!(writes_at_start(swarm, 2).await, [1, 1]);

    sleep(2 * MINUTE).await;
    assert_tidy(swarm).await;
    assert_eq!(nodes_with(swarm, CopyPurpose::History), [node_id(2)]);
    assert_eq!(nodes_with(swarm, CopyPurpose::Replaced), [node_id(1)]);
    has_struck
}

#[tokio::test(start_paused = true)]
async fn a_group_returns_to_a_point_whatever_fails_at_whatever_step() {
    for fault in [Fault::LostCommand, Fault::LostAnswer, Fault::Election] {
        let mut step = 0;
        while Swarm::run(async |swarm| revert_with_fault(swarm, fault, step).await).await {
            step += 1;
        }
        assert!(step >= 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_revert_is_undone_by_another_one() {
    Swarm::run(async |swarm| {
        let before = write_later(swarm).await;
        let after = swarm.store.clock().now();
        sleep(SETTLING).await;
        succeeds(swarm, &start_revert(swarm, before).await).await;

        succeeds(swarm, &start_revert(swarm, after).await).await;
        assert_eq!(writes_at_start(swarm, 2).await, [2, 2]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_history_outlasts_each_end_of_its_standby_for_its_promised_time() {
    for end in ["promotion", "forced promotion", "no standby"] {
        Swarm::run(async |swarm| {
            let before = write_later(swarm).await;
            match end {
                "promotion" => succeeds(swarm, &promote(swarm, Loss::Refused).await).await,
                "forced promotion" => {
                    set_state(swarm, 1, NodeState::Down).await;
                    succeeds(swarm, &promote(swarm, Loss::Accepted).await).await;
                }
                _ => _ = update(swarm, asking_for(0)).await,
            }

            sleep(HistoryPolicy::DEFAULT_KEEP - Duration::from_hours(1)).await;
            succeeds(swarm, &start_revert(swarm, before).await).await;
            assert_eq!(writes_at_start(swarm, 2).await, [1, 1], "{end}");

            sleep(Duration::from_hours(2)).await;
            assert!(choose(swarm, before).await.is_err(), "{end}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_has_left_for_another_service_stays_out_of_a_revert() {
    Swarm::run(async |swarm| {
        let before = write_later(swarm).await;
        swarm.change_service(1, |spec| _ = Arc::make_mut(&mut spec.task).container.mounts.pop()).await;
        swarm.create(2, &["wal"]).await;
        sleep(2 * MINUTE).await;

        let operation = swarm.ended(&start_revert(swarm, before).await).await;
        assert_eq!((operation.state, &operation.volumes[..]), (OperationState::Done, &["db".into()][..]));
        swarm.running_on(2, 1).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn each_listed_time_chooses_its_own_row() {
    Swarm::run(async |swarm| {
        let before = write_later(swarm).await;
        succeeds(swarm, &start_revert(swarm, before).await).await;
        whole_on(swarm, 1).await;

        let view = swarm.store.view();
        let volume = swarm.volume("db");
        let moments = Moments::of_copies(&swarm.link(), &view, &volume).await;
        let listed = moments.into_listing(&swarm.link(), &view, &volume).await.moments;
        assert_eq!(listed.len(), 4);
        for row in listed {
            let chosen = choose(swarm, row.taken_at.unwrap().try_into().unwrap()).await.unwrap();
            assert_eq!((chosen.id, chosen.point), (row.id, row.point));
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_history_of_zero_deletes_the_histories_of_earlier_standbys_too() {
    Swarm::run(async |swarm| {
        write_later(swarm).await;
        succeeds(swarm, &promote(swarm, Loss::Refused).await).await;
        whole_on(swarm, 1).await;

        let mut nothing = asking_for(0);
        nothing.standby.as_mut().unwrap().history.keep = Duration::ZERO;
        update(swarm, nothing).await;
        sleep(SETTLING).await;
        assert_eq!(
            Vec::from_iter(swarm.volume("db").side_copies.iter().map(|it| it.purpose)),
            [CopyPurpose::Replaced]
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn only_a_forced_promotion_gives_up_a_history_that_it_cannot_save() {
    Swarm::run(async |swarm| {
        write_later(swarm).await;
        let is_rewind = |command: &Kind| matches!(command, Kind::Rewind(_));

        swarm.inject(Fault::Refusal, is_rewind);
        let refused = swarm.ended(&start_move(swarm, "db", 2).await).await;
        assert!(refused.error.contains("--keep-history 0 db"), "{refused:?}");
        whole_on(swarm, 2).await;

        swarm.inject(Fault::Refusal, is_rewind);
        set_state(swarm, 1, NodeState::Down).await;
        succeeds(swarm, &promote(swarm, Loss::Accepted).await).await;
        assert!(swarm.has_fault_struck());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn no_other_copy_stands_in_for_a_history_that_cannot_be_read() {
    Swarm::run(async |swarm| {
        write_later(swarm).await;
        set_state(swarm, 2, NodeState::Down).await;

        let refusal = choose(swarm, swarm.store.clock().now()).await.unwrap_err().to_string();
        assert!(refusal.contains("node host2 is down"), "{refusal}");
    })
    .await;
}
