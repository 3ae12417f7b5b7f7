//! Reads the progress that the orchestrator records in a service. Both plans and actions decide by it.

use std::time::SystemTime;

use proto::model::{JobStatus, Service};

pub(crate) fn job_status(service: &Service) -> JobStatus {
    service.job_status.as_deref().cloned().unwrap_or_default()
}

/// The start of the rebalance that is in progress.
pub(crate) fn rebalance_started_at(service: &Service) -> Option<SystemTime> {
    service.rebalance_status.as_ref().filter(|status| status.completed_at.is_none()).map(|s| s.started_at)
}
