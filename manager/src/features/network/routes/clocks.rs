//! Gives the loops for certificates the time by which they judge.

use std::time::SystemTime;

use proto::Clock;
use raft_store::Tables;

use crate::infra::reconcile::LeaderContext;
use crate::rules::routes::settings::wall_time;

/// The two clocks that [`wall_time`] compares.
pub(super) struct Clocks {
    pub wall: Clock,
    pub swarm: Clock,
}

impl Clocks {
    pub fn of(context: &LeaderContext) -> Self {
        Self { wall: context.store.wall_clock(), swarm: context.clock.clone() }
    }

    pub fn now(&self, tables: &Tables) -> SystemTime {
        wall_time(tables, &self.wall, self.swarm.now())
    }
}
