//! The daemon, its machine, and its events.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::cluster::Cluster;
use super::common::{Empty, Map};
use super::{container, image, volume};

answers! {
    pub struct Version {
        ..details: VersionDetails,
        platform: Platform = "Platform",
        version: String = "Version",
        components: Vec<Component> = "Components",
    }

    pub struct VersionDetails {
        api_version: String = "ApiVersion",
        min_api_version: String = "MinAPIVersion",
        os: String = "Os",
        arch: String = "Arch",
        kernel_version: String = "KernelVersion",
        git_commit: String = "GitCommit",
        go_version: String = "GoVersion",
        build_time: String = "BuildTime",
    }

    pub struct Platform {
        name: String = "Name",
    }

    pub struct Component {
        name: String = "Name",
        version: String = "Version",
        details: Option<ComponentDetails> = "Details" omitempty,
    }

    /// For the daemon, `engine` is present and has the commit.
    pub struct ComponentDetails {
        ..engine: Option<VersionDetails>,
        experimental: String = "Experimental" omitempty,
        git_commit: Option<String> = "GitCommit" omitempty,
    }

    #[derive(Deserialize)]
    pub struct DiskUsage {
        layers_size: u64 = "LayersSize",
        images: Vec<image::Summary> = "Images",
        containers: Vec<container::Summary> = "Containers",
        volumes: Vec<volume::Volume> = "Volumes",
        build_cache: Vec<Empty> = "BuildCache",
    }

    pub struct Info {
        ..machine: Machine,
        id: String = "ID",
        name: String = "Name",
        server_version: String = "ServerVersion",
        os_type: String = "OSType",
        architecture: String = "Architecture",
        kernel_version: String = "KernelVersion",
        cpus: i64 = "NCPU",
        mem_total: i64 = "MemTotal",
        docker_root_dir: String = "DockerRootDir",
        containers: usize = "Containers",
        containers_running: usize = "ContainersRunning",
        containers_paused: usize = "ContainersPaused",
        containers_stopped: usize = "ContainersStopped",
        images: usize = "Images",
        logging_driver: String = "LoggingDriver",
        live_restore_enabled: bool = "LiveRestoreEnabled",
        containerd_commit: Commit = "ContainerdCommit",
        debug: bool = "Debug",
        experimental_build: bool = "ExperimentalBuild",
        isolation: String = "Isolation",
        plugins: Plugins = "Plugins",
        labels: Vec<String> = "Labels",
        index_server_address: String = "IndexServerAddress",
        system_time: String = "SystemTime",
        swarm: Membership = "Swarm",
        warnings: Vec<String> = "Warnings",
    }

    /// The fields of `info` that describe the container runtime of this machine.
    pub struct Machine {
        ..limits: Limits,
        default_runtime: String = "DefaultRuntime",
        runtimes: BTreeMap<String, Runtime> = "Runtimes",
        runc_commit: Commit = "RuncCommit",
        init_binary: String = "InitBinary",
        driver: String = "Driver",
        driver_status: Vec<[String; 2]> = "DriverStatus",
        cgroup_driver: String = "CgroupDriver",
        cgroup_version: String = "CgroupVersion",
        security_options: Vec<String> = "SecurityOptions",
        cdi_spec_dirs: Vec<String> = "CDISpecDirs",
        ipv4_forwarding: bool = "IPv4Forwarding",
        firewall_backend: Option<FirewallBackend> = "FirewallBackend" omitempty,
        operating_system: String = "OperatingSystem",
        os_version: String = "OSVersion",
        registry_config: RegistryConfig = "RegistryConfig",
        http_proxy: String = "HttpProxy",
        https_proxy: String = "HttpsProxy",
        no_proxy: String = "NoProxy",
    }

    /// The limits that the kernel enforces.
    pub struct Limits {
        memory_limit: bool = "MemoryLimit",
        swap_limit: bool = "SwapLimit",
        kernel_memory_tcp: bool = "KernelMemoryTCP",
        oom_kill_disable: bool = "OomKillDisable",
        cpu_cfs_period: bool = "CpuCfsPeriod",
        cpu_cfs_quota: bool = "CpuCfsQuota",
        cpu_shares: bool = "CPUShares",
        cpu_set: bool = "CPUSet",
        pids_limit: bool = "PidsLimit",
    }

    pub struct FirewallBackend {
        driver: String = "Driver",
    }

    pub struct Runtime {
        path: String = "path",
    }

    pub struct Commit {
        id: String = "ID",
    }

    pub struct Plugins {
        volume: Vec<String> = "Volume",
        network: Vec<String> = "Network",
        authorization: Option<Vec<String>> = "Authorization",
        log: Vec<String> = "Log",
    }

    pub struct RegistryConfig {
        insecure_registry_cidrs: Vec<String> = "InsecureRegistryCIDRs",
        index_configs: BTreeMap<String, Index> = "IndexConfigs",
        mirrors: Vec<String> = "Mirrors",
    }

    pub struct Index {
        name: String = "Name",
        mirrors: Vec<String> = "Mirrors",
        secure: bool = "Secure",
        official: bool = "Official",
    }

    /// The node's part in a swarm. Only a manager knows the optional fields.
    pub struct Membership {
        node_id: String = "NodeID",
        node_addr: String = "NodeAddr",
        local_node_state: String = "LocalNodeState",
        control_available: bool = "ControlAvailable",
        error: String = "Error",
        remote_managers: Vec<RemoteManager> = "RemoteManagers",
        nodes: Option<u64> = "Nodes" omitempty,
        managers: Option<u64> = "Managers" omitempty,
        cluster: Option<Cluster> = "Cluster" omitempty,
    }

    pub struct RemoteManager {
        node_id: String = "NodeID",
        addr: String = "Addr",
    }

    #[derive(Deserialize)]
    pub struct Event {
        kind: String = "Type",
        action: String = "Action",
        actor: Actor = "Actor",
        scope: String = "scope",
        /// In seconds since 1970.
        time: u64 = "time",
        time_nano: u64 = "timeNano",
        /// Older clients read `status`, `id` and `from`.
        status: String = "status" omitempty,
        id: String = "id" omitempty,
        from: Option<String> = "from" omitempty,
    }

    #[derive(Deserialize)]
    pub struct Actor {
        id: String = "ID",
        attributes: Map = "Attributes",
    }
}

impl DiskUsage {
    /// The sum for the volumes whose size is known.
    pub fn volume_bytes(&self) -> u64 {
        self.volumes.iter().filter_map(volume::Volume::size_bytes).fold(0, u64::saturating_add)
    }

    /// The bytes that containers have written outside of their volumes.
    pub fn written_bytes(&self) -> u64 {
        self.containers.iter().filter_map(|container| container.sizes.written).fold(0, u64::saturating_add)
    }
}
