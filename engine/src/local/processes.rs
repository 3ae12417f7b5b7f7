//! Reaches into containers of any owner: their input and output, further processes, and their files.

use std::sync::Arc;

use super::events::Events;
use crate::runtime::containerd::Containerd;

#[derive(Clone)]
pub struct Processes;

impl Processes {
    pub(super) fn new(_: Arc<Containerd>, _: Events) -> Self {
        Self
    }
}
