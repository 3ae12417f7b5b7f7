//! Records in the timeline how much of the swarm's time the leaders have seen pass, and how far it is ahead.
//!
//! The leader compares the swarm's time with its monotonic clock. A new leader has nothing to compare with, so all
//! time since the last record is a gap. Nobody can tell a jump of the clock from an outage, and nobody has to.
//!
//! Invariant: `seen_until` passes a gap only in the write that records the gap.

use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::model::{ClockCorrection, TimeGap, Timeline};
use raft_store::{Actor, Change, Kind, Tables, Transaction, Watch};
use tokio::time::{Instant, sleep};

use crate::infra::reconcile::LeaderContext;
use crate::rules::{capabilities, timeline};

/// The time between two readings of the clocks.
const POLL_PERIOD: Duration = Duration::from_secs(30);
/// The time between two writes while data ages. A change of leader keeps that data up to this much longer.
const RECORD_PERIOD: Duration = Duration::from_mins(10);
/// A shorter gap is an election or a restart.
const MIN_GAP: Duration = Duration::from_mins(1);
/// The store reports no lead below a minute.
const LEAD_TOLERANCE: Duration = Duration::from_secs(90);
const MAX_ENTRIES: usize = 64;

const WATCHES: [Kind; 4] = [Kind::Volume, Kind::Standby, Kind::Backup, Kind::BackupTarget];

/// One look at the clocks.
#[derive(Clone, Copy, Debug)]
struct Reading {
    now: SystemTime,
    /// The time that it would be without a jump. `None` at the leader's first look.
    expected: Option<SystemTime>,
    /// The lead of `now` over the machine's clock.
    lead: Duration,
}

pub async fn run(context: LeaderContext) {
    context.term_ended.run_until_cancelled(keep_time(&context)).await;
}

async fn keep_time(context: &LeaderContext) {
    let mut last: Option<(SystemTime, Instant)> = None;
    loop {
        let watch = context.store.watch_except_new_data();
        let at = Instant::now();
        let reading = Reading {
            now: context.clock.now(),
            expected: last.map(|(time, instant)| time + (at - instant)),
            lead: context.store.clock_lead().unwrap_or_default(),
        };

        if plan(&watch.view, reading).is_some() && !record(context, reading).await {
            sleep(Duration::from_secs(1)).await;
            continue;
        }
        last = Some((reading.now, at));

        let next = pending_expiries(&context.store.view(), reading.now).min();
        let left = next.map_or(POLL_PERIOD, |at| at.duration_since(reading.now).unwrap_or_default());
        tokio::select! {
            () = until_changed(watch) => {}
            () = sleep(left.clamp(Duration::from_millis(10), POLL_PERIOD)) => {}
        }
    }
}

/// Returns whether the reading is stored.
async fn record(context: &LeaderContext, reading: Reading) -> bool {
    let write = |tx: &mut Transaction| {
        match plan(tx, reading) {
            Some(timeline) if tx.timeline().is_some() => tx.update(timeline),
            Some(timeline) => tx.create(timeline),
            None => {}
        }
        Ok::<_, std::convert::Infallible>(())
    };
    context.store.update_as_leader(&Actor::System, context.term, write).await.is_ok()
}

async fn until_changed(mut watch: Watch) {
    let is_watched = |change: &Change| WATCHES.contains(&change.object().kind());
    while watch.next().await.is_ok_and(|commit| !commit.changes.iter().any(is_watched)) {}
}

/// Returns the timeline with the reading, if that is worth a write.
fn plan(view: &Tables, reading: Reading) -> Option<Timeline> {
    let Some(stored) = view.timeline() else {
        let is_needed = is_ageing(view, reading.now) || !view.backup_targets().is_empty();
        if !is_needed || capabilities::obstacle(view, Capability::CheckedBackups).is_some() {
            return None;
        }
        let mut timeline = Timeline::starting_at(reading.now);
        if !reading.lead.is_zero() {
            // The object that needs the timeline is a little older.
            let since = reading.now - RECORD_PERIOD;
            timeline.corrections.push(ClockCorrection { since, seen_at: reading.now, lead: reading.lead });
        }
        return Some(timeline);
    };

    let mut timeline = Timeline::clone(stored);
    note_jump(&mut timeline, reading);
    note_lead(&mut timeline, reading);

    let is_stale = reading.now >= stored.seen_until + RECORD_PERIOD
        && (is_ageing(view, reading.now)
            || view.backups().iter().any(|it| it.started_at > stored.seen_until));
    let is_due = pending_expiries(view, reading.now).any(|at| at <= reading.now);
    (timeline != **stored || is_stale || is_due).then_some(Timeline { seen_until: reading.now, ..timeline })
}

fn note_jump(timeline: &mut Timeline, Reading { now, expected, .. }: Reading) {
    let from = expected.unwrap_or(timeline.seen_until);
    if now > from + MIN_GAP {
        timeline.gaps.push(TimeGap { from, to: now });
    }

    // Forgetting a short gap of long ago changes the fewest ages by the least.
    if timeline.gaps.len() > MAX_ENTRIES {
        let shortest = (0..MAX_ENTRIES / 2).min_by_key(|index| timeline.gaps[*index].length());
        timeline.gaps.remove(shortest.unwrap_or_default());
    }
}

fn note_lead(timeline: &mut Timeline, Reading { now, lead, .. }: Reading) {
    let is_known = |timeline: &Timeline| timeline.lead_at(now).abs_diff(lead) <= LEAD_TOLERANCE;
    let is_after_gap = timeline.gaps.last().is_some_and(|gap| gap.to == now);
    if is_known(timeline) {
        return;
    }

    // The clock has caught up while the swarm's time ran evenly, so it was the clock that was wrong.
    if lead.is_zero() && !is_after_gap {
        timeline.corrections.pop();
        if is_known(timeline) {
            return;
        }
    }

    // A new lead began with the jump that is large enough to explain it. Others may have seen that a moment sooner.
    let last = timeline.corrections.last().map(|correction| correction.seen_at);
    let growth = lead.saturating_sub(timeline.lead_at(now));
    let explains =
        |gap: &&TimeGap| Some(gap.to) > last && !growth.is_zero() && gap.length() + LEAD_TOLERANCE >= growth;
    let since = timeline.gaps.iter().rfind(explains).map_or(now, |gap| gap.to - MIN_GAP);

    timeline.corrections.push(ClockCorrection { since, seen_at: now, lead });
    if timeline.corrections.len() > MAX_ENTRIES {
        timeline.corrections.remove(0);
    }
}

/// Returns whether the swarm keeps data that goes at a certain age.
fn is_ageing(view: &Tables, now: SystemTime) -> bool {
    !view.standbys().is_empty() || pending_expiries(view, now).next().is_some()
}

/// The expiries that the timeline has not reached yet.
fn pending_expiries(view: &Tables, now: SystemTime) -> impl Iterator<Item = SystemTime> {
    let copies = view.volumes().with_side_copies().flat_map(|volume| &volume.side_copies);
    copies
        .filter(move |copy| !timeline::has_expired(view, copy, now))
        .filter_map(|copy| timeline::expiry(view, copy))
}

#[cfg(test)]
mod tests;
