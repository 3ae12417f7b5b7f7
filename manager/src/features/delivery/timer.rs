//! Asks for the periodic check of each source while this manager leads, and for one after each sync.
//!
//! The times exist only in memory. A new leader checks every source within seconds, since a webhook may have been lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::model::{Source, SourceId};
use raft_store::{Kind, Tables};
use tokio::time::{Instant, sleep_until};

use super::checks::Checks;
use super::sources::MIN_INTERVAL;
use crate::infra::operation::until_changed;
use crate::infra::reconcile::LeaderContext;

/// The first checks of a term are this far apart.
const STAGGER: Duration = Duration::from_millis(50);

struct Schedule {
    interval: Duration,
    next_check: Instant,
    /// The request of the last sync that has ended.
    ended_sync: Option<u64>,
}

pub async fn run(context: LeaderContext, checks: Arc<Checks>) {
    let mut schedules = BTreeMap::new();

    let running = async {
        loop {
            let watch = context.store.watch_except_new_data();
            schedules = reschedule(&schedules, &watch.view, Instant::now());

            tokio::select! {
                () = until_changed(watch, &[Kind::Source]) => {}
                () = enqueue_when_due(&mut schedules, &checks) => {}
            }
        }
    };
    context.term_ended.run_until_cancelled(running).await;
}

fn reschedule(
    known: &BTreeMap<SourceId, Schedule>,
    view: &Tables,
    now: Instant,
) -> BTreeMap<SourceId, Schedule> {
    let schedule = |position: u32, source: &Source| {
        let known = known.get(&source.id);
        let interval = source.spec.interval;
        let ended_sync = match &source.last_sync {
            Some(sync) if !source.is_busy() => Some(sync.request),
            _ => known.and_then(|known| known.ended_sync),
        };

        let next_check = match known {
            None => now + (STAGGER * position).min(interval),
            Some(known) if known.ended_sync != ended_sync => known.next_check.min(now + MIN_INTERVAL),
            Some(known) => known.next_check.min(now + interval),
        };
        Schedule { interval, next_check, ended_sync }
    };
    (0..).zip(view.sources().iter()).map(|(position, it)| (it.id.clone(), schedule(position, it))).collect()
}

/// Never returns.
async fn enqueue_when_due(schedules: &mut BTreeMap<SourceId, Schedule>, checks: &Checks) {
    while let Some((id, schedule)) = schedules.iter_mut().min_by_key(|(_, schedule)| schedule.next_check) {
        sleep_until(schedule.next_check).await;
        schedule.next_check = Instant::now() + schedule.interval;
        checks.enqueue(id);
    }
    std::future::pending::<()>().await;
}
