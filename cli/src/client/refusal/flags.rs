//! The flags that set the fields of requests.

use proto::wire;

use self::Setter::{Fields, Flag, NoFlag};

#[derive(Clone, Copy)]
pub(super) enum Setter {
    /// The flag sets the field and everything within it. A second word is a key within the flag's value.
    Flag(&'static str),
    /// Paths within the field, without indexes. The first entry that has a flag counts, and the empty path fits all.
    Fields(&'static [(&'static str, Setter)]),
    NoFlag,
}

/// Like `Fields`, but it does not compile unless it lists exactly the fields of the message. `as` gives the path of a
/// field that errors call otherwise.
macro_rules! all_fields {
    ($message:path { $($field:ident $(as $path:literal)?: $setter:expr,)+ }) => {{
        #[allow(deprecated, reason = "deprecated fields are listed too")]
        const _: fn($message) = |$message { $($field: _),+ }| {};
        Fields(&[$(([$($path,)? stringify!($field)][0], $setter)),+])
    }};
}

pub(super) const REQUEST: Setter = Fields(&[
    ("data_path_port", Flag("data-path-port")),
    ("default_addr_pool", Flag("default-addr-pool")),
    ("default_addr_pool_mask_length", Flag("default-addr-pool-mask-length")),
    ("grant.may_exec", Flag("allow-exec")),
    ("grant.stack", Flag("stack")),
    ("lifetime", Flag("expires")),
    ("listen", Flag("listen")),
    ("issuer", Flag("issuer")),
    ("client_id", Flag("client-id")),
    ("client_secret", Flag("client-secret-file")),
    ("ca_pem", Flag("ca")),
    ("dashboard_urls", Flag("dashboard-url")),
    ("scopes", Flag("scope")),
    ("name_claim", Flag("name-claim")),
    ("groups_claim", Flag("groups-claim")),
    ("session_lifetime", Flag("session-lifetime")),
    ("spec", SERVICE),
    ("spec", NETWORK),
    ("spec", CLUSTER),
]);

const SERVICE: Setter = all_fields!(wire::ServiceSpec {
    annotations: Fields(&[("labels", Flag("label")), ("name", Flag("name"))]),
    task: TASK,
    mode: Fields(&[
        ("replicated.replicas", Flag("replicas")),
        ("replicated_job.max_concurrent", Flag("max-concurrent")),
        ("replicated_job.total_completions", Flag("replicas")),
    ]),
    update: all_fields!(wire::UpdateConfig {
        parallelism: Flag("update-parallelism"),
        delay: Flag("update-delay"),
        failure_action: Flag("update-failure-action"),
        monitor: Flag("update-monitor"),
        max_failure_ratio: Flag("update-max-failure-ratio"),
        order: Flag("update-order"),
    }),
    rollback: all_fields!(wire::UpdateConfig {
        parallelism: Flag("rollback-parallelism"),
        delay: Flag("rollback-delay"),
        failure_action: Flag("rollback-failure-action"),
        monitor: Flag("rollback-monitor"),
        max_failure_ratio: Flag("rollback-max-failure-ratio"),
        order: Flag("rollback-order"),
    }),
    networks: NoFlag,
    endpoint: Fields(&[("ports", Flag("publish"))]),
    schedule: Fields(&[
        ("cron", Flag("schedule")),
        ("missed", Flag("schedule-missed")),
        ("overlap", Flag("schedule-overlap")),
        ("timezone", Flag("schedule-timezone")),
        ("", Flag("schedule")),
    ]),
    rebalance_on_join: Flag("rebalance"),
    at_most_one: Flag("at-most-one"),
    prefer_local: Flag("prefer-local"),
    dependencies: NoFlag,
    volume_group: NoFlag,
    routes: Flag("route"),
    route_specs: Flag("route"),
    inbound: Flag("allow-from"),
    autoscale: all_fields!(wire::Autoscale {
        min_replicas: Flag("replicas"),
        max_replicas: Flag("replicas"),
        targets: Flag("scale-on"),
        down_delay: Flag("scale-down-delay"),
    }),
});

const TASK: Setter = all_fields!(wire::TaskSpec {
    runtime as "container": CONTAINER,
    network_owner: NoFlag,
    egress: Flag("allow-egress"),
    resources: all_fields!(wire::ResourceRequirements {
        limits: Fields(&[("memory_bytes", Flag("limit-memory")), ("nano_cpus", Flag("limit-cpu"))]),
        reservations: all_fields!(wire::Resources {
            memory_bytes: Flag("reserve-memory"),
            nano_cpus: Flag("reserve-cpu"),
            generic: Flag("generic-resource"),
        }),
        swap_bytes: Flag("memory-swap"),
        memory_swappiness: Flag("memory-swappiness"),
    }),
    restart: all_fields!(wire::RestartPolicy {
        condition: Flag("restart-condition"),
        delay: Flag("restart-delay"),
        max_attempts: Flag("restart-max-attempts"),
        window: Flag("restart-window"),
    }),
    placement: all_fields!(wire::Placement {
        constraints: Flag("constraint"),
        preferences: Flag("placement-pref"),
        platforms: NoFlag,
        max_replicas: Flag("replicas-max-per-node"),
    }),
    log_driver: Fields(&[("name", Flag("log-driver")), ("options", Flag("log-opt"))]),
    networks: Fields(&[
        ("addresses", Flag("network ip")),
        ("aliases", Flag("network alias")),
        ("driver_attachment_opts", Flag("network driver-opt")),
        ("target", Flag("network name")),
        ("", Flag("network")),
    ]),
    force_update: NoFlag,
    attachment: NoFlag,
    generic: NoFlag,
    resource_references: NoFlag,
});

const CONTAINER: Setter = all_fields!(wire::ContainerSpec {
    image: Flag("image"),
    labels: Flag("container-label"),
    command: Flag("entrypoint"),
    args: Flag("args"),
    hostname: Flag("hostname"),
    env: Flag("env"),
    dir: Flag("workdir"),
    user: Flag("user"),
    groups: Flag("group"),
    privileges: NoFlag,
    init: Flag("init"),
    tty: Flag("tty"),
    open_stdin: NoFlag,
    read_only: Flag("read-only"),
    stop_signal: Flag("stop-signal"),
    stop_grace_period: Flag("stop-grace-period"),
    pull_options: NoFlag,
    mounts: Fields(&[
        ("tmpfs_options.mode", Flag("mount tmpfs-mode")),
        ("tmpfs_options.size_bytes", Flag("mount tmpfs-size")),
        ("volume_options.driver_config.name", Flag("mount volume-driver")),
        ("volume_options.driver_config.options", Flag("mount volume-opt")),
        ("volume_options.labels", Flag("mount volume-label")),
        ("volume_options.subpath", Flag("mount volume-subpath")),
        ("", Flag("mount")),
    ]),
    secrets: Fields(&[
        ("secret_name", Flag("secret")),
        ("file.name", Flag("secret target")),
        ("file", Flag("secret")),
        ("", Flag("secret")),
    ]),
    configs: Fields(&[
        ("config_name", Flag("config")),
        ("file.name", Flag("config target")),
        ("file", Flag("config")),
        ("", Flag("config")),
    ]),
    hosts: Flag("host"),
    dns_config: Fields(&[
        ("nameservers", Flag("dns")),
        ("options", Flag("dns-option")),
        ("search", Flag("dns-search"))
    ]),
    healthcheck: all_fields!(wire::HealthConfig {
        test: Flag("health-cmd"),
        interval: Flag("health-interval"),
        timeout: Flag("health-timeout"),
        retries: Flag("health-retries"),
        start_period: Flag("health-start-period"),
        start_interval: Flag("health-start-interval"),
    }),
    isolation: NoFlag,
    pids_limit: Flag("limit-pids"),
    sysctls: Flag("sysctl"),
    capability_add: Flag("cap-add"),
    capability_drop: Flag("cap-drop"),
    ulimits: Flag("ulimit"),
    oom_score_adj: Flag("oom-score-adj"),
    privileged: Flag("privileged"),
    devices: Flag("device"),
});

const NETWORK: Setter = all_fields!(wire::NetworkSpec {
    // As for a service.
    annotations: NoFlag,
    driver_config: Fields(&[("name", Flag("driver")), ("options", Flag("opt"))]),
    ipv6_enabled: Flag("ipv6"),
    internal: Flag("internal"),
    ipam: Fields(&[
        ("configs.gateway", Flag("gateway")),
        ("configs.range", Flag("ip-range")),
        ("configs.reserved", Flag("aux-address")),
        ("configs.subnet", Flag("subnet")),
        ("driver.name", Flag("ipam-driver")),
        ("driver.options", Flag("ipam-opt")),
    ]),
    attachable: Flag("attachable"),
    ingress: Flag("ingress"),
    config_from: Flag("config-from"),
});

const CLUSTER: Setter = Fields(&[
    ("ca_config.external_cas.ca_cert", Flag("external-ca cacert")),
    ("ca_config.external_cas", Flag("external-ca")),
    ("ca_config.node_cert_expiry", Flag("cert-expiry")),
    ("ca_config.signing_ca_cert", Flag("ca-cert")),
    ("ca_config.signing_ca_key", Flag("ca-key")),
    ("dispatcher.heartbeat_period", Flag("dispatcher-heartbeat")),
    ("orchestration.task_history_retention_limit", Flag("task-history-limit")),
    ("raft.keep_old_snapshots", Flag("max-snapshots")),
    ("raft.log_entries_for_slow_followers", Flag("log-entries-for-slow-followers")),
    ("raft.snapshot_interval", Flag("snapshot-interval")),
    ("proxy.proxy_protocol_from", Flag("proxy-protocol-from")),
    ("proxy.default_certificate", Flag("default-certificate")),
    ("acme.directory_roots", Flag("acme-directory-ca")),
    ("acme.directory", Flag("acme-directory")),
    ("acme.dns_providers", Flag("acme-dns-add")),
    ("acme.external_account", Flag("acme-eab")),
    ("acme.email", Flag("acme-email")),
    ("task_policy.allow_devices", Flag("allow-devices")),
    ("task_policy.allow_privileged", Flag("allow-privileged")),
]);

/// Returns the flag for a path without indexes, followed by the part of the path that lies within the flag's value.
pub(super) fn for_path(path: &str) -> Option<String> {
    find(REQUEST, path)
}

fn find(setter: Setter, path: &str) -> Option<String> {
    match setter {
        NoFlag => None,
        Flag(flag) if path.is_empty() => Some(flag.into()),
        Flag(flag) => Some(format!("{flag} {path}")),
        Fields(fields) => fields.iter().find_map(|(field, setter)| match path.strip_prefix(field)? {
            inner if inner.is_empty() || field.is_empty() => find(*setter, inner),
            inner => find(*setter, inner.strip_prefix('.')?),
        }),
    }
}

#[cfg(test)]
pub(super) fn all(setter: Setter) -> Vec<&'static str> {
    match setter {
        NoFlag => Vec::new(),
        Flag(flag) => vec![flag],
        Fields(fields) => fields.iter().flat_map(|(_, setter)| all(*setter)).collect(),
    }
}
