//! The keys of the labels with which Docker's client and Compose files spell swarmd's own settings.
//!
//! Invariant: such a label becomes a setting where a request is read. One that is stored as a label never does.

/// The beginning of all of swarmd's labels.
pub const PREFIX: &str = "swarmd.";

pub const SCHEDULE: &str = "swarmd.schedule";
pub const TIMEZONE: &str = "swarmd.schedule-timezone";
pub const OVERLAP: &str = "swarmd.schedule-overlap";
pub const MISSED: &str = "swarmd.schedule-missed";
pub const REBALANCE: &str = "swarmd.rebalance";
pub const AT_MOST_ONE: &str = "swarmd.at-most-one";
pub const PREFER_LOCAL: &str = "swarmd.prefer-local";
pub const REPLICAS: &str = "swarmd.replicas";
pub const SCALE_ON: &str = "swarmd.scale-on";
pub const SCALE_DOWN_DELAY: &str = "swarmd.scale-down-delay";
pub const ROUTES: &str = "swarmd.routes";
pub const ALLOW_FROM: &str = "swarmd.allow-from";
pub const POLICY_MODE: &str = "swarmd.policy-mode";
pub const ALLOW_EGRESS: &str = "swarmd.allow-egress";
pub const EGRESS_MODE: &str = "swarmd.egress-mode";
pub const PINNED_SECRETS: &str = "swarmd.pinned-secrets";
pub const PINNED_CONFIGS: &str = "swarmd.pinned-configs";
pub const PRIVILEGED: &str = "swarmd.privileged";
pub const DEVICES: &str = "swarmd.devices";

pub const OF_SERVICE: [&str; 19] = [
    SCHEDULE,
    TIMEZONE,
    OVERLAP,
    MISSED,
    REBALANCE,
    AT_MOST_ONE,
    PREFER_LOCAL,
    REPLICAS,
    SCALE_ON,
    SCALE_DOWN_DELAY,
    ROUTES,
    ALLOW_FROM,
    POLICY_MODE,
    ALLOW_EGRESS,
    EGRESS_MODE,
    PINNED_SECRETS,
    PINNED_CONFIGS,
    PRIVILEGED,
    DEVICES,
];

/// The names of the settings that no label can carry, since a node keeps a volume's first labels.
pub const OF_VOLUME: [&str; 20] = [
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
