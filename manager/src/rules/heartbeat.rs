//! Returns how often nodes send heartbeats, according to the settings and the size of the swarm.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::model::DispatcherConfig;
use raft_store::Tables;

/// The next heartbeat of a node is due up to this share of the interval earlier, so that not all nodes send theirs at
/// once.
const JITTER: f64 = 0.2;
/// A large swarm sends about 100 heartbeats at each tick.
const MAX_TICK: Duration = Duration::from_millis(100);

/// A node sends several heartbeats in a period, so that its death is noticed within one.
const PER_PERIOD: u32 = 5;
/// Heartbeats are more frequent only if the period itself is shorter: a death would not be declared any earlier.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The period is at least this long for each node, so that a swarm of any size sends about 1,000 heartbeats a second at
/// most.
const MIN_PERIOD_PER_NODE: Duration = Duration::from_millis(5);
/// Up to this size, the setting alone decides.
const SMALL_SWARM_NODES: usize = 1000;

/// So many nodes can register at the same moment.
const RECONNECT_BURST_NODES: usize = 250;
/// Further nodes register at this interval on average.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(5);

/// The setting `--dispatcher-heartbeat`, or more in a large swarm. All limits for silent nodes follow from it.
pub fn period(tables: &Tables) -> Duration {
    let default = DispatcherConfig::default().heartbeat_period;
    let setting = tables.cluster().map_or(default, |cluster| cluster.spec.dispatcher.heartbeat_period);
    for_nodes(setting, tables.nodes().len())
}

fn for_nodes(setting: Duration, nodes: usize) -> Duration {
    if nodes <= SMALL_SWARM_NODES { setting } else { setting.max(MIN_PERIOD_PER_NODE * nodes as u32) }
}

/// The longest time between two heartbeats of a node.
pub fn interval(tables: &Tables) -> Duration {
    let period = period(tables);
    (period / PER_PERIOD).max(MIN_INTERVAL).min(period)
}

/// The time after which a node must send its next heartbeat.
///
/// Heartbeats are due at the ticks of a common clock. Waking up costs a manager more than a heartbeat does, and so it
/// answers many each time.
pub fn next(tables: &Tables, now: SystemTime) -> Duration {
    until_tick(interval(tables), now.duration_since(UNIX_EPOCH).unwrap_or_default(), rand::random())
}

/// Half of the jitter is `random`, which is between 0 and 1. The other half is for rounding down to a tick.
fn until_tick(interval: Duration, now: Duration, random: f64) -> Duration {
    let half_jitter = interval.mul_f64(JITTER / 2.0);
    let wait = interval - half_jitter.mul_f64(random);
    let past_tick = (now + wait).as_nanos().checked_rem(half_jitter.min(MAX_TICK).as_nanos());
    wait - Duration::from_nanos(past_tick.unwrap_or_default() as u64)
}

/// The time over which nodes spread their attempts after a failed registration. It is at most a period, so a node has several
/// attempts before it counts as down.
pub fn reconnect_window(tables: &Tables) -> Duration {
    let nodes = tables.nodes().len().saturating_sub(RECONNECT_BURST_NODES);
    period(tables).min(RECONNECT_INTERVAL * nodes as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_period_grows_only_with_a_large_swarm() {
        let period = |setting, nodes| for_nodes(Duration::from_secs(setting), nodes).as_secs();
        assert_eq!([period(1, 1000), period(5, 1000), period(5, 2000), period(5, 10_000)], [1, 5, 10, 50]);
        assert_eq!(period(60, 10_000), 60);
    }

    #[test]
    fn heartbeats_are_due_at_ticks_and_never_late() {
        for step in 0..=100 {
            let now = Duration::from_micros(7919) * step;
            let wait = until_tick(MIN_INTERVAL, now, f64::from(step) / 100.0);
            assert!((800..=1000).contains(&wait.as_millis()), "{wait:?}");
            assert_eq!((now + wait).as_nanos() % MAX_TICK.as_nanos(), 0);
        }
    }
}
