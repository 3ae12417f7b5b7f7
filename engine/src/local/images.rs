//! The images of this machine as Docker's API knows them.

use std::sync::Arc;

use super::events::Events;
use crate::runtime::containerd::Containerd;

#[derive(Clone)]
pub struct ImageStore;

impl ImageStore {
    pub(super) fn new(_: Arc<Containerd>, _: Events) -> Self {
        Self
    }
}
