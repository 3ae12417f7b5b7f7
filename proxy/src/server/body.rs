//! The source of a response's body: the proxy itself, or a task.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;

use super::backend::Lease;
use super::gzip::Gzip;
use super::upload::Progress;

pub enum Content {
    Own(Full<Bytes>),
    Task { body: Incoming, lease: Lease, upload: Arc<Progress>, has_ended: bool, gzip: Option<Box<Gzip>> },
}

impl Content {
    pub const fn of_task(body: Incoming, lease: Lease, upload: Arc<Progress>) -> Self {
        Self::Task { body, lease, upload, has_ended: false, gzip: None }
    }

    /// The id of the task that has answered.
    pub fn task(&self) -> Option<&str> {
        if let Self::Task { lease, .. } = self { Some(&lease.backend.task) } else { None }
    }
}
