//! The receivers of notifications. See `docs/internals/problems.md`.

use std::time::Duration;

use super::{Meta, NotifyTargetId, Sensitive};
use crate::capabilities::Capability;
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
    pub const ALL: [Self; 9] = [
        Self::Ntfy,
        Self::Gotify,
        Self::Slack,
        Self::Teams,
        Self::Discord,
        Self::Mattermost,
        Self::Json,
        Self::Mail,
        Self::Heartbeat,
    ];

    /// The capability that all managers need to store a target of this kind.
    pub const fn capability(self) -> Capability {
        match self {
            Self::Json | Self::Ntfy | Self::Slack | Self::Mail | Self::Heartbeat => Capability::Notifications,
            Self::Teams | Self::Discord | Self::Mattermost | Self::Gotify => Capability::ChatTargets,
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Ntfy => "ntfy",
            Self::Slack => "slack",
            Self::Teams => "teams",
            Self::Discord => "discord",
            Self::Mattermost => "mattermost",
            Self::Gotify => "gotify",
            Self::Mail => "mail",
            Self::Heartbeat => "heartbeat",
        }
    }
}
