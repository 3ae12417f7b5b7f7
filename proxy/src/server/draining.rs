//! Follows the tasks that get no new requests, until their open ones have ended. Their stop signals wait for that.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::backend::Backend;
use super::service::Service;

/// The last task of a service may be in the way of its replacement, for which all new requests wait.
const LAST_TASK_GRACE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Draining(Vec<Removed>);

struct Removed {
    backend: Arc<Backend>,
    service: Arc<Service>,
    at: Instant,
}

impl Draining {
    pub fn add(&mut self, service: &Arc<Service>, backends: Vec<Arc<Backend>>) {
        let busy = backends.into_iter().filter(|backend| backend.has_open_requests());
        self.0.extend(busy.map(|backend| Removed { backend, service: service.clone(), at: Instant::now() }));
    }

    /// Returns the ids of the tasks that should keep running, and forgets the others.
    pub fn busy_tasks(&mut self) -> Vec<String> {
        self.0.retain(Removed::is_busy);
        self.0.iter().map(|removed| removed.backend.task.clone()).collect()
    }
}

impl Removed {
    fn is_busy(&self) -> bool {
        let is_in_the_way = self.service.is_stalled() && self.at.elapsed() > LAST_TASK_GRACE;
        self.backend.has_open_requests() && !is_in_the_way
    }
}
