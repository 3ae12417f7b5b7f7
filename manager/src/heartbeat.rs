//! Returns how often nodes send heartbeats, according to the settings and the size of the swarm.

use std::time::Duration;

use proto::model::DispatcherConfig;
use raft_store::Tables;

/// The next heartbeat of a node is due up to this share of the interval earlier, so that not all nodes send theirs at
/// once.
const JITTER: f64 = 0.2;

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
pub fn next(tables: &Tables) -> Duration {
    interval(tables).mul_f64(1.0 - rand::random::<f64>() * JITTER)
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
}
