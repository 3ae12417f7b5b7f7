//! The kernel's settings for containers: the names of capabilities and resource limits, and the smallest limits.

use std::ops::RangeInclusive;

/// `HOST_NAME_MAX`.
pub const MAX_HOSTNAME_BYTES: usize = 64;

/// The values of `oom_score_adj`. A process with the lowest one is never killed for memory.
pub const OOM_SCORES: RangeInclusive<i64> = -1000..=1000;

/// With less memory no container starts, as in Docker.
pub const MIN_LIMIT_MEMORY_BYTES: u64 = 6 << 20;

/// The kernel limits a container to 1 ms in each 100 ms or more.
pub const MIN_LIMIT_NANO_CPUS: u64 = 10_000_000;

/// The resources of setrlimit(2), without their prefix.
pub const ULIMITS: [&str; 16] = [
    "as",
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// All capabilities (capabilities(7)), without their prefix.
pub const CAPABILITIES: [&str; 41] = [
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "AUDIT_WRITE",
    "BLOCK_SUSPEND",
    "BPF",
    "CHECKPOINT_RESTORE",
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "PERFMON",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYSLOG",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_CHROOT",
    "SYS_MODULE",
    "SYS_NICE",
    "SYS_PACCT",
    "SYS_PTRACE",
    "SYS_RAWIO",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "WAKE_ALARM",
];

/// The capabilities that a container has unless it drops them, as in Docker.
pub const DEFAULT_CAPABILITIES: [&str; 14] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FSETID",
    "FOWNER",
    "MKNOD",
    "NET_RAW",
    "SETGID",
    "SETUID",
    "SETFCAP",
    "SETPCAP",
    "NET_BIND_SERVICE",
    "SYS_CHROOT",
    "KILL",
    "AUDIT_WRITE",
];

/// Returns the name of a capability without its prefix, in upper case, or `ALL`. None if there is none with the name.
pub fn capability(name: &str) -> Option<&'static str> {
    let upper = name.trim().to_ascii_uppercase();
    let short = upper.strip_prefix("CAP_").unwrap_or(&upper);
    CAPABILITIES.iter().chain(&["ALL"]).find(|known| **known == short).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_have_a_prefix_or_none() {
        for (name, expected) in [
            ("net_admin", Some("NET_ADMIN")),
            ("CAP_CHOWN", Some("CHOWN")),
            ("all", Some("ALL")),
            ("NOPE", None),
            ("", None),
        ] {
            assert_eq!(capability(name), expected, "{name}");
        }
    }
}
