//! The container of a service's tasks.

use docker_json::answer::common::Map;
use proto::model::STACK_LABEL;

use super::Nanoseconds;
use super::mount::Mount;

objects! {
    pub struct ContainerSpec {
        image: String = "Image",
        labels: Map = "Labels",
        command: Vec<String> = "Command",
        args: Vec<String> = "Args",
        hostname: Option<String> = "Hostname",
        env: Vec<String> = "Env",
        dir: Option<String> = "Dir",
        user: Option<String> = "User",
        groups: Vec<String> = "Groups",
        privileges: Option<Privileges> = "Privileges",
        init: Option<bool> = "Init",
        tty: Option<bool> = "TTY",
        open_stdin: Option<bool> = "OpenStdin",
        read_only: Option<bool> = "ReadOnly",
        stop_signal: Option<String> = "StopSignal",
        stop_grace_period: Option<Nanoseconds> = "StopGracePeriod",
        healthcheck: Option<Healthcheck> = "Healthcheck",
        /// Lines of `/etc/hosts`.
        hosts: Vec<String> = "Hosts",
        dns: Option<DnsConfig> = "DNSConfig",
        mounts: Vec<Mount> = "Mounts",
        secrets: Vec<SecretReference> = "Secrets",
        configs: Vec<ConfigReference> = "Configs",
        isolation: Option<String> = "Isolation",
        sysctls: Map = "Sysctls",
        capability_add: Vec<String> = "CapabilityAdd",
        capability_drop: Vec<String> = "CapabilityDrop",
        ulimits: Vec<Ulimit> = "Ulimits",
        oom_score_adj: Option<i64> = "OomScoreAdj",
    }

    pub struct Privileges {
        no_new_privileges: bool = "NoNewPrivileges",
    }

    pub struct Healthcheck {
        test: Vec<String> = "Test",
        interval: Option<Nanoseconds> = "Interval",
        timeout: Option<Nanoseconds> = "Timeout",
        retries: Option<i64> = "Retries",
        start_period: Option<Nanoseconds> = "StartPeriod",
        start_interval: Option<Nanoseconds> = "StartInterval",
    }

    pub struct DnsConfig {
        nameservers: Vec<String> = "Nameservers",
        search: Vec<String> = "Search",
        options: Vec<String> = "Options",
    }

    pub struct SecretReference {
        id: String = "SecretID",
        name: String = "SecretName",
        file: Option<FileTarget> = "File",
    }

    pub struct ConfigReference {
        id: String = "ConfigID",
        name: String = "ConfigName",
        file: Option<FileTarget> = "File",
    }

    pub struct FileTarget {
        name: Option<String> = "Name",
        uid: Option<String> = "UID",
        gid: Option<String> = "GID",
        mode: Option<u32> = "Mode",
    }

    pub struct Ulimit {
        name: String = "Name",
        soft: Option<i64> = "Soft",
        hard: Option<i64> = "Hard",
    }
}

impl ContainerSpec {
    pub fn stack(&self) -> Option<&str> {
        self.labels.get(STACK_LABEL).map(String::as_str)
    }
}
