//! The timekeeper with a clock that jumps, and its plans for the leads that a corrected clock leaves.

use std::sync::Arc;

use parking_lot::Mutex;
use proto::Clock;
use proto::model::{CopyPurpose, Expiry, SideCopy, Volume, VolumeKind};
use raft_store::Store;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::features::copies::backups::fixtures::{day, target};
use crate::fixtures::{cluster, node, put};

const HOUR: Duration = Duration::from_hours(1);
const MONTH: Duration = Duration::from_hours(30 * 24);

/// A store with a checkpoint from day 0 that is kept for a day, and the variable that makes its clock jump.
async fn store_with_checkpoint() -> (Store, Arc<Mutex<Duration>>) {
    let began = Instant::now();
    let jump = Arc::new(Mutex::new(Duration::ZERO));
    let ahead = Arc::clone(&jump);
    let store = Store::in_memory_with_clock(Clock::new(move || day(0) + began.elapsed() + *ahead.lock()));

    let checkpoint = SideCopy {
        taken_at: Some(day(0)),
        expiry: Expiry::At(day(1)),
        ..SideCopy::new("copy".into(), &node(1), CopyPurpose::Checkpoint)
    };
    put(&store, [cluster()]).await;
    put(&store, [Volume { side_copies: vec![checkpoint], ..Volume::new("db".into(), VolumeKind::Named) }])
        .await;
    (store, jump)
}

async fn lead_while(store: &Store, work: impl Future<Output = ()>) {
    let term = store.leadership().borrow().leading.unwrap();
    let context = LeaderContext {
        store: store.clone(),
        term,
        clock: store.clock(),
        term_ended: CancellationToken::new(),
    };
    tokio::select! {
        () = Box::pin(run(context)) => unreachable!(),
        () = Box::pin(work) => {}
    }
}

fn has_expired(store: &Store) -> bool {
    let view = store.view();
    timeline::has_expired(
        &view,
        &view.volumes().get(&"db".into()).unwrap().side_copies[0],
        store.clock().now(),
    )
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_kept_for_its_time_whether_the_clock_jumps_in_a_term_or_between_two() {
    let (store, jump) = store_with_checkpoint().await;
    lead_while(&store, async {
        sleep(HOUR).await;
        *jump.lock() += MONTH;
        assert!(!has_expired(&store));
        sleep(HOUR).await;
    })
    .await;

    *jump.lock() += MONTH;
    lead_while(&store, async {
        sleep(22 * HOUR - MIN_GAP).await;
        assert!(!has_expired(&store));
        sleep(RECORD_PERIOD + 2 * MIN_GAP).await;
        assert!(has_expired(&store));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_expires_on_time_and_then_nothing_is_written() {
    let (store, _) = store_with_checkpoint().await;
    lead_while(&store, async {
        sleep(24 * HOUR + Duration::from_secs(1)).await;
        assert!(has_expired(&store));

        let index = store.view().index();
        sleep(48 * HOUR).await;
        assert_eq!(store.view().index(), index);
    })
    .await;
}

/// Each reading has the swarm's time and its lead, and is the first of a leader unless it has no jump.
async fn after(readings: &[(SystemTime, Duration, bool)]) -> Timeline {
    let store = crate::fixtures::store().await;
    put(&store, [target()]).await;
    for &(now, lead, is_steady) in readings {
        let planned = plan(&store.view(), Reading { now, expected: is_steady.then_some(now), lead });
        put(&store, planned).await;
    }
    Timeline::clone(store.view().timeline().unwrap())
}

#[tokio::test]
async fn dates_follow_the_corrected_clock_even_for_the_time_in_which_it_was_ahead() {
    let corrected = day(31) + HOUR;
    let timeline =
        after(&[(day(1), Duration::ZERO, true), (day(31), Duration::ZERO, false), (corrected, MONTH, true)])
            .await;

    assert_eq!(timeline.date(day(0)), day(0));
    assert_eq!(timeline.date(day(31)), day(1));
    // Ten hours later, the swarm's time has advanced by nine.
    assert_eq!(timeline.date(corrected + 9 * HOUR), day(1) + 11 * HOUR);
    assert_eq!(timeline.date(day(400)), day(400));
}

#[tokio::test]
async fn a_clock_that_was_behind_leaves_no_trace() {
    let timeline =
        after(&[(day(1), Duration::ZERO, true), (day(2), MONTH, true), (day(3), Duration::ZERO, true)]).await;
    assert_eq!(timeline.date(day(2) + HOUR), day(2) + HOUR);
}
