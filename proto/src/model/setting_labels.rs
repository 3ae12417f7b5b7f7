//! The keys of the labels with which Docker's client and Compose files spell swarmd's own settings.
//!
//! Invariant: such a label becomes a setting where a request is read. One that is stored as a label never does.

/// The beginning of all of swarmd's labels.
pub const PREFIX: &str = "swarmd.";

pub const ROUTES: &str = "swarmd.routes";
pub const ALLOW_FROM: &str = "swarmd.allow-from";

/// The names of the settings that no label can carry, since a node keeps a volume's first labels.
pub const OF_VOLUME: [&str; 21] = [
    "standby",
    "every",
    "standby-node",
    "keep-history",
    "history-limit",
    "failover",
    "max-age",
    "lease",
    "copy-mode",
    "max-pause",
    "before-copy",
    "after-copy",
    "hook-timeout",
    "rate-limit",
    "keep",
    "exclude",
    "backup-schedule",
    "backup-timezone",
    "backup-target",
    "backup-keep",
    "backup-verify",
];

pub const ALLOW_PRIVILEGED: &str = "swarmd.allow-privileged";
pub const UNDERLAY: &str = "swarmd.underlay";
pub const ACME_EMAIL: &str = "swarmd.acme-email";
pub const ALLOW_DEVICES: &str = "swarmd.allow-devices";
pub const PROXY_PROTOCOL_FROM: &str = "swarmd.proxy-protocol-from";
pub const DEFAULT_CERTIFICATE: &str = "swarmd.default-certificate";

pub const OF_SWARM: [&str; 6] =
    [ALLOW_PRIVILEGED, UNDERLAY, ACME_EMAIL, ALLOW_DEVICES, PROXY_PROTOCOL_FROM, DEFAULT_CERTIFICATE];
