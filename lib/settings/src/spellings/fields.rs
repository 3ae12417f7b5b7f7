//! The fields of requests, each with its flag, its path in Docker's JSON and its keys in a Compose file.

use proto::wire;

/// A field without one of the spellings uses that of the field around it.
#[derive(Clone, Copy)]
pub(super) struct Field {
    /// A second word is a key within the flag's value.
    pub flag: Option<&'static str>,
    /// Only if it differs in more than the style of its names.
    pub docker: Option<&'static str>,
    /// The keys that may have set it, separated by spaces.
    pub compose: Option<&'static str>,
    /// Paths within the field, without indexes.
    pub parts: &'static [(&'static str, Field)],
}

const UNNAMED: Field = Field { flag: None, docker: None, compose: None, parts: &[] };
/// A setting that Docker lacks. Its row in `service::DECLARATIONS` has its spellings.
const OWN: Field = UNNAMED;

impl Field {
    const fn flag(self, flag: &'static str) -> Self {
        Self { flag: Some(flag), ..self }
    }

    const fn docker(self, path: &'static str) -> Self {
        Self { docker: Some(path), ..self }
    }

    const fn compose(self, keys: &'static str) -> Self {
        Self { compose: Some(keys), ..self }
    }
}

const fn flag(flag: &'static str) -> Field {
    UNNAMED.flag(flag)
}

const fn parts(parts: &'static [(&'static str, Field)]) -> Field {
    Field { parts, ..UNNAMED }
}

/// Like `parts`, but it does not compile unless it lists exactly the fields of the message. `as` gives the path of a
/// field that errors call otherwise.
macro_rules! all_fields {
    ($message:path { $($field:ident $(as $path:literal)?: $spellings:expr,)+ }) => {{
        #[allow(deprecated, reason = "deprecated fields are listed too")]
        const _: fn($message) = |$message { $($field: _),+ }| {};
        parts(&[$(([$($path,)? stringify!($field)][0], $spellings)),+])
    }};
}

pub(super) const REQUEST: Field = parts(&[
    ("advertise_addr", UNNAMED.docker("AdvertiseAddr")),
    ("listen_addr", UNNAMED.docker("ListenAddr")),
    ("data_path_addr", UNNAMED.docker("DataPathAddr")),
    ("data_path_port", flag("data-path-port").docker("DataPathPort")),
    ("default_addr_pool", flag("default-addr-pool").docker("DefaultAddrPool")),
    ("default_addr_pool_mask_length", flag("default-addr-pool-mask-length").docker("SubnetSize")),
    ("grant.may_exec", flag("allow-exec")),
    ("grant.stack", flag("stack")),
    ("lifetime", flag("expires")),
    ("listen", flag("listen")),
    ("issuer", flag("issuer")),
    ("client_id", flag("client-id")),
    ("client_secret", flag("client-secret-file")),
    ("ca_pem", flag("ca")),
    ("dashboard_urls", flag("dashboard-url")),
    ("scopes", flag("scope")),
    ("name_claim", flag("name-claim")),
    ("groups_claim", flag("groups-claim")),
    ("session_lifetime", flag("session-lifetime")),
    ("spec", UNNAMED.docker("")),
    ("spec.desired_role", UNNAMED.docker("Role")),
    ("spec.task.network_mode", UNNAMED.compose("networks network_mode")),
    ("spec", SERVICE),
    ("spec", NETWORK),
    ("spec", CLUSTER),
]);

const SERVICE: Field = all_fields!(wire::ServiceSpec {
    annotations: parts(&[("labels", flag("label").compose("deploy.labels labels")), ("name", flag("name"))])
        .docker(""),
    task: TASK.docker("TaskTemplate"),
    mode: parts(&[
        ("replicated.replicas", flag("replicas")),
        ("replicated_job.max_concurrent", flag("max-concurrent")),
        ("replicated_job.total_completions", flag("replicas")),
    ])
    .compose("deploy.replicas scale deploy.mode"),
    update: all_fields!(wire::UpdateConfig {
        parallelism: flag("update-parallelism"),
        delay: flag("update-delay"),
        failure_action: flag("update-failure-action"),
        monitor: flag("update-monitor"),
        max_failure_ratio: flag("update-max-failure-ratio"),
        order: flag("update-order"),
    })
    .docker("UpdateConfig")
    .compose("deploy.update_config"),
    rollback: all_fields!(wire::UpdateConfig {
        parallelism: flag("rollback-parallelism"),
        delay: flag("rollback-delay"),
        failure_action: flag("rollback-failure-action"),
        monitor: flag("rollback-monitor"),
        max_failure_ratio: flag("rollback-max-failure-ratio"),
        order: flag("rollback-order"),
    })
    .docker("RollbackConfig")
    .compose("deploy.rollback_config"),
    networks: UNNAMED,
    endpoint: parts(&[("ports", flag("publish").compose("ports"))]).docker("EndpointSpec"),
    schedule: OWN,
    timeout: OWN,
    rebalance_on_join: OWN,
    at_most_one: OWN,
    prefer_local: OWN,
    has_empty_limits: UNNAMED,
    dependencies: UNNAMED.compose("depends_on"),
    volume_group: UNNAMED,
    routes: OWN,
    route_specs: OWN,
    inbound: OWN,
    autoscale: OWN,
});

const TASK: Field = all_fields!(wire::TaskSpec {
    runtime as "container": CONTAINER.docker("TaskTemplate.ContainerSpec"),
    network_owner: UNNAMED.compose("networks network_mode"),
    egress: OWN,
    allow_metadata: OWN,
    resources: all_fields!(wire::ResourceRequirements {
        limits: parts(&[("memory_bytes", flag("limit-memory")), ("nano_cpus", flag("limit-cpu"))]),
        reservations: all_fields!(wire::Resources {
            memory_bytes: flag("reserve-memory"),
            nano_cpus: flag("reserve-cpu"),
            generic: flag("generic-resource"),
        }),
        swap_bytes: flag("memory-swap"),
        memory_swappiness: flag("memory-swappiness"),
    })
    .compose("deploy.resources mem_limit cpus memswap_limit"),
    restart: all_fields!(wire::RestartPolicy {
        condition: flag("restart-condition"),
        delay: flag("restart-delay"),
        max_attempts: flag("restart-max-attempts"),
        window: flag("restart-window"),
    })
    .docker("TaskTemplate.RestartPolicy")
    .compose("deploy.restart_policy"),
    placement: all_fields!(wire::Placement {
        constraints: flag("constraint"),
        preferences: flag("placement-pref"),
        platforms: UNNAMED,
        max_replicas: flag("replicas-max-per-node"),
    })
    .compose("deploy.placement"),
    log_driver: parts(&[("name", flag("log-driver")), ("options", flag("log-opt"))]).compose("logging"),
    networks: parts(&[
        ("addresses", flag("network ip")),
        ("aliases", flag("network alias")),
        ("driver_attachment_opts", flag("network driver-opt")),
        ("target", flag("network name")),
    ])
    .flag("network")
    .compose("networks network_mode"),
    force_update: UNNAMED,
    attachment: UNNAMED,
    generic: UNNAMED,
    resource_references: UNNAMED,
});

const CONTAINER: Field = all_fields!(wire::ContainerSpec {
    image: flag("image"),
    labels: flag("container-label"),
    command: flag("entrypoint").compose("entrypoint"),
    args: flag("args").compose("command"),
    hostname: flag("hostname"),
    env: flag("env").compose("environment"),
    dir: flag("workdir").compose("working_dir"),
    user: flag("user"),
    groups: flag("group"),
    privileges: UNNAMED.compose("security_opt"),
    init: flag("init"),
    tty: flag("tty"),
    open_stdin: UNNAMED,
    read_only: flag("read-only"),
    stop_signal: flag("stop-signal"),
    stop_grace_period: flag("stop-grace-period"),
    pull_options: UNNAMED,
    mounts: parts(&[
        ("tmpfs_options.mode", flag("mount tmpfs-mode")),
        ("tmpfs_options.size_bytes", flag("mount tmpfs-size")),
        ("volume_options.driver_config.name", flag("mount volume-driver")),
        ("volume_options.driver_config.options", flag("mount volume-opt")),
        ("volume_options.labels", flag("mount volume-label")),
        ("volume_options.subpath", flag("mount volume-subpath")),
    ])
    .flag("mount")
    .compose("volumes tmpfs"),
    secrets: parts(&[
        ("secret_name", flag("secret")),
        ("file.name", flag("secret target")),
        ("file", flag("secret")),
    ])
    .flag("secret"),
    configs: parts(&[
        ("config_name", flag("config")),
        ("file.name", flag("config target")),
        ("file", flag("config")),
    ])
    .flag("config"),
    hosts: flag("host").compose("extra_hosts"),
    dns_config: parts(&[
        ("nameservers", flag("dns")),
        ("options", flag("dns-option")),
        ("search", flag("dns-search"))
    ])
    .compose("dns_search dns_opt"),
    healthcheck: all_fields!(wire::HealthConfig {
        test: flag("health-cmd"),
        interval: flag("health-interval"),
        timeout: flag("health-timeout"),
        retries: flag("health-retries"),
        start_period: flag("health-start-period"),
        start_interval: flag("health-start-interval"),
    }),
    isolation: UNNAMED,
    pids_limit: flag("limit-pids").docker("TaskTemplate.Resources.Limits.Pids"),
    sysctls: flag("sysctl"),
    capability_add: flag("cap-add").compose("cap_add"),
    capability_drop: flag("cap-drop").compose("cap_drop"),
    ulimits: flag("ulimit"),
    oom_score_adj: flag("oom-score-adj"),
    pid: UNNAMED.compose("pid"),
    ipc: UNNAMED.compose("ipc"),
    post_start: UNNAMED.compose("post_start"),
    pre_stop: UNNAMED.compose("pre_stop"),
    privileged: OWN.compose("privileged"),
    devices: OWN.compose("devices gpus"),
});

const NETWORK: Field = all_fields!(wire::NetworkSpec {
    // As for a service.
    annotations: UNNAMED,
    driver_config: parts(&[
        ("name", flag("driver").docker("Driver").compose("driver")),
        ("options", flag("opt").compose("driver_opts")),
    ])
    .docker(""),
    ipv6_enabled: flag("ipv6").docker("EnableIPv6"),
    internal: flag("internal"),
    ipam: parts(&[
        ("configs", UNNAMED.docker("IPAM.Config")),
        ("configs.gateway", flag("gateway")),
        ("configs.range", flag("ip-range")),
        ("configs.reserved", flag("aux-address")),
        ("configs.subnet", flag("subnet")),
        ("driver", UNNAMED.docker("IPAM")),
        ("driver.name", flag("ipam-driver").docker("IPAM.Driver")),
        ("driver.options", flag("ipam-opt")),
    ])
    .compose("ipam"),
    attachable: flag("attachable"),
    ingress: flag("ingress"),
    config_from: flag("config-from"),
});

const CLUSTER: Field = parts(&[
    ("ca_config.external_cas.ca_cert", flag("external-ca cacert")),
    ("ca_config.external_cas", flag("external-ca").docker("CAConfig.ExternalCAs")),
    ("ca_config.node_cert_expiry", flag("cert-expiry")),
    ("ca_config.signing_ca_cert", flag("ca-cert")),
    ("ca_config.signing_ca_key", flag("ca-key")),
    ("dispatcher.heartbeat_period", flag("dispatcher-heartbeat")),
    ("orchestration.task_history_retention_limit", flag("task-history-limit")),
    ("raft.keep_old_snapshots", flag("max-snapshots")),
    ("raft.log_entries_for_slow_followers", flag("log-entries-for-slow-followers")),
    ("raft.snapshot_interval", flag("snapshot-interval")),
    ("proxy.proxy_protocol_from", flag("proxy-protocol-from")),
    ("proxy.default_certificate", flag("default-certificate")),
    ("acme.directory_roots", flag("acme-directory-ca")),
    ("acme.directory", flag("acme-directory")),
    ("acme.dns_providers", flag("acme-dns-add")),
    ("acme.external_account", flag("acme-eab")),
    ("acme.email", flag("acme-email")),
    ("task_policy.allow_devices", flag("allow-devices").docker("Labels[swarmd.allow-devices]")),
    ("task_policy.allow_privileged", flag("allow-privileged").docker("Labels[swarmd.allow-privileged]")),
]);
