//! The receivers of notifications. See `docs/internals/problems.md`.

use std::time::Duration;

use super::{Meta, NotifyTargetId, Sensitive};
use crate::notify::{Delivery, TargetKind};

#[derive(Clone, Debug, PartialEq)]
pub struct NotifyTarget {
    /// The settings never change, so a target that is added again has a new id.
    pub id: NotifyTargetId,
    pub meta: Meta,
    pub name: String,
    pub kind: TargetKind,
    pub url: Sensitive<String>,
    /// The delay of messages, or the interval of a heartbeat.
    pub period: Duration,
    /// It stays a message, so that it keeps the problems that only later releases know.
    pub delivery: Delivery,
}

impl NotifyTarget {
    /// The most targets of a swarm.
    pub const LIMIT: usize = 16;
}

impl TargetKind {
    pub const ALL: [Self; 5] = [Self::Ntfy, Self::Slack, Self::Json, Self::Mail, Self::Heartbeat];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Ntfy => "ntfy",
            Self::Slack => "slack",
            Self::Mail => "mail",
            Self::Heartbeat => "heartbeat",
        }
    }
}
