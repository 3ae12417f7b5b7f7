//! Remembers the last heartbeat of each node, and for how long a node may be silent.

use std::collections::HashMap;
use std::time::Duration;

use proto::model::NodeId;
use tokio::time::Instant;

/// The number of heartbeat periods for which a node may be silent, as in Docker.
pub const MAX_MISSED: u32 = 3;
/// The time that a heartbeat may take from a node through its manager to the leader.
const MAX_TRAVEL_TIME: Duration = Duration::from_millis(500);

/// The time for which a node may be silent. Nodes learn of a new heartbeat period with the answer to their next
/// heartbeat, so a shorter period counts only after all of them have had time for that.
#[derive(Debug, Default)]
pub struct SilenceLimit {
    period: Duration,
    /// The time until which `period` counts, even if the current one is shorter.
    valid_until: Option<Instant>,
}

impl SilenceLimit {
    /// Returns the limit for the current heartbeat period. Must be called at least once in each period.
    pub fn update(&mut self, period: Duration, now: Instant) -> Duration {
        if period >= self.period || self.valid_until.is_none_or(|end| now >= end) {
            self.period = period;
            self.valid_until = Some(now + period * MAX_MISSED + MAX_TRAVEL_TIME);
        }
        self.period * MAX_MISSED + MAX_TRAVEL_TIME
    }
}

#[derive(Debug, Default)]
pub struct LastHeartbeats {
    by_node: HashMap<NodeId, SilentSince>,
}

#[derive(Clone, Copy, Debug)]
enum SilentSince {
    Heartbeat(Instant),
    /// The node has sent no heartbeat since this leader began to watch it.
    Watched(Instant),
}

#[derive(Clone, Copy, Debug)]
pub struct Silence {
    pub duration: Duration,
    /// None if the node has sent no heartbeat to this leader.
    pub last_heartbeat: Option<Instant>,
}

impl LastHeartbeats {
    pub fn record(&mut self, node: NodeId, now: Instant) {
        self.by_node.insert(node, SilentSince::Heartbeat(now));
    }

    /// Takes a time in which this leader was held up, and so could hear nobody, off the silence of every node.
    pub fn discount(&mut self, pause: Duration, now: Instant) {
        for SilentSince::Heartbeat(at) | SilentSince::Watched(at) in self.by_node.values_mut() {
            *at = now.min(*at + pause);
        }
    }

    pub fn forget(&mut self, node: &NodeId) {
        self.by_node.remove(node);
    }

    /// Returns the silence of each node in `up`. For a node without a heartbeat it counts from the first call that names
    /// the node.
    ///
    /// Other nodes are forgotten, so that a node that comes back has the whole time again.
    pub fn silences<'a>(&mut self, up: impl Iterator<Item = &'a NodeId>, now: Instant) -> Vec<Silence> {
        let mut known = std::mem::take(&mut self.by_node);
        self.by_node.reserve(known.len());
        let silence = |node: &NodeId| {
            let (node, since) =
                known.remove_entry(node).unwrap_or_else(|| (node.clone(), SilentSince::Watched(now)));
            self.by_node.insert(node, since);
            match since {
                SilentSince::Heartbeat(at) => Silence { duration: now - at, last_heartbeat: Some(at) },
                SilentSince::Watched(at) => Silence { duration: now - at, last_heartbeat: None },
            }
        };
        up.map(silence).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(15);

    fn silent(heartbeats: &mut LastHeartbeats, up: &[NodeId], now: Instant) -> Vec<NodeId> {
        let silences = up.iter().zip(heartbeats.silences(up.iter(), now));
        silences.filter(|(_, silence)| silence.duration > LIMIT).map(|(node, _)| node.clone()).collect()
    }

    #[test]
    fn a_new_leader_gives_every_node_the_whole_time() {
        let (mut heartbeats, start) = (LastHeartbeats::default(), Instant::now());
        let up = [NodeId::from("n1"), NodeId::from("n2")];
        assert!(silent(&mut heartbeats, &up, start).is_empty());
        assert!(silent(&mut heartbeats, &up, start + LIMIT).is_empty());
        heartbeats.record("n2".into(), start + LIMIT);
        let late = start + LIMIT + Duration::from_millis(1);
        assert_eq!(silent(&mut heartbeats, &up, late), [NodeId::from("n1")]);
    }

    #[test]
    fn a_shorter_period_counts_once_every_node_has_received_it() {
        let (mut limit, start, second) = (SilenceLimit::default(), Instant::now(), Duration::from_secs(1));
        let mut at =
            |period: u32, after: u32| limit.update(second * period, start + second * after).as_secs();
        assert_eq!([at(5, 0), at(5, 5), at(1, 6), at(1, 20), at(1, 21)], [15, 15, 15, 15, 3]);
        assert_eq!([at(60, 22), at(5, 23)], [180, 180]);
    }

    #[test]
    fn a_node_that_comes_back_has_the_whole_time_again() {
        let (mut heartbeats, start) = (LastHeartbeats::default(), Instant::now());
        let up = [NodeId::from("n1")];
        silent(&mut heartbeats, &up, start);
        // Down meanwhile.
        silent(&mut heartbeats, &[], start + LIMIT * 2);
        assert!(silent(&mut heartbeats, &up, start + LIMIT * 3).is_empty());
    }
}
