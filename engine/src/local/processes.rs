//! Reaches into containers of any owner: their input and output, further processes, and their files.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::events::Events;
use crate::runtime::containerd::Containerd;

/// A container, as its owner knows it at the time of a request.
#[derive(Debug, Clone, Default)]
pub struct Target {
    pub id: String,
    pub name: String,
    pub tty: bool,
    pub open_stdin: bool,
    pub stdin_once: bool,
    pub is_running: bool,
    pub is_paused: bool,
    /// The attributes of its events.
    pub attributes: BTreeMap<String, String>,
}

#[derive(Clone)]
pub struct Processes;

impl Processes {
    pub(super) fn new(_: Arc<Containerd>, _: Events) -> Self {
        Self
    }

    /// Ends the attaches that wait for the start of a container, and forgets its execs.
    pub fn release(&self, _id: &str) {}
}
