//! Makes the same plans as [`super::Orchestrator`], but reads only a few slots of a large replicated service.
//!
//! Its indexes are caches. They follow from the view alone, so a new leader starts without them.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::model::{Mode, ServiceId};
use raft_store::Tables;

use super::service_plan::ServicePlan;
use super::slot_index::SlotIndex;
use super::{ServicePlanner, plan};
use crate::rules::tasks::{at_most_one, slot_addresses};

/// Smaller services are cheap to read in full, and may be too many to keep an index for each.
const MIN_REPLICAS: u64 = 200;

pub struct IncrementalOrchestrator {
    min_replicas: u64,
    indexes: Mutex<HashMap<ServiceId, SlotIndex>>,
}

impl Default for IncrementalOrchestrator {
    fn default() -> Self {
        Self::with_min_replicas(MIN_REPLICAS)
    }
}

impl IncrementalOrchestrator {
    /// Keeps an index for each service with at least so many replicas.
    pub fn with_min_replicas(min_replicas: u64) -> Self {
        Self { min_replicas, indexes: Mutex::default() }
    }

    /// Returns `None` if all slots must be read.
    fn plan_with_index(&self, view: &Tables, id: &ServiceId, now: SystemTime) -> Option<ServicePlan> {
        let index = self.indexes.lock().remove(id);
        let service = view.service(id)?;
        // The index does not know why the slots of these services wait.
        if service.is_stopped()
            || at_most_one::applies(view, service)
            || slot_addresses::are_kept(view, service)
        {
            return None;
        }

        let replicas = match service.spec.mode {
            Mode::Replicated { replicas } if replicas >= self.min_replicas => replicas,
            _ => return None,
        };
        let mut index = index.unwrap_or_else(|| SlotIndex::new(view, service));
        index.refresh(view, service);
        let selection = index.select(view, replicas, now);
        self.indexes.lock().insert(id.clone(), index);
        Some(plan::selection(view, service, selection?, now))
    }
}

impl ServicePlanner for IncrementalOrchestrator {
    fn plan_service(&self, view: &Tables, id: &ServiceId, now: SystemTime, lead: Duration) -> ServicePlan {
        self.plan_with_index(view, id, now).unwrap_or_else(|| plan::service(view, id, now, lead))
    }

    fn forget_removed_services(&self, view: &Tables) {
        self.indexes.lock().retain(|id, _| view.service(id).is_some());
    }
}
