//! Containers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::Deserialize;
use serde_json::Value;

use super::common::{Empty, Health, Map, Ulimit};
use super::image::ManifestDescriptor;
use super::service::Mount;

/// The host's ports for each port of the container, such as `80/tcp`. `None`: it is only exposed.
pub type PortMap = BTreeMap<String, Option<Vec<PortBinding>>>;
/// A set of ports or paths.
pub type Set = BTreeMap<String, Empty>;

answers! {
    #[derive(Deserialize)]
    pub struct Container {
        ..sizes: Sizes,
        id: String = "Id",
        name: String = "Name",
        created: String = "Created",
        path: Option<String> = "Path",
        args: Vec<String> = "Args",
        state: State = "State",
        image: String = "Image",
        resolv_conf_path: String = "ResolvConfPath",
        hostname_path: String = "HostnamePath",
        hosts_path: String = "HostsPath",
        log_path: String = "LogPath",
        restart_count: u32 = "RestartCount",
        driver: String = "Driver",
        platform: String = "Platform",
        mount_label: String = "MountLabel",
        process_label: String = "ProcessLabel",
        app_armor_profile: String = "AppArmorProfile",
        exec_ids: Option<Vec<String>> = "ExecIDs",
        host_config: HostConfig = "HostConfig",
        graph_driver: GraphDriver = "GraphDriver",
        mounts: Vec<MountPoint> = "Mounts",
        config: Config = "Config",
        network_settings: NetworkSettings = "NetworkSettings",
        image_manifest: Option<ManifestDescriptor> = "ImageManifestDescriptor" omitempty,
    }

    /// A container in a list.
    #[derive(Deserialize)]
    pub struct Summary {
        ..sizes: Sizes,
        id: String = "Id",
        names: Vec<String> = "Names",
        image: String = "Image",
        image_id: String = "ImageID",
        image_manifest: Option<ManifestDescriptor> = "ImageManifestDescriptor" omitempty,
        command: String = "Command",
        /// In seconds since 1970.
        created: u64 = "Created",
        ports: Vec<Port> = "Ports",
        labels: Map = "Labels",
        state: String = "State",
        status: String = "Status",
        host_config: SummaryHostConfig = "HostConfig",
        network_settings: SummaryNetworks = "NetworkSettings",
        mounts: Vec<MountPoint> = "Mounts",
    }

    #[derive(Deserialize)]
    pub struct SummaryHostConfig {
        network_mode: String = "NetworkMode",
        annotations: Map = "Annotations" omitempty,
    }

    #[derive(Deserialize)]
    pub struct SummaryNetworks {
        networks: BTreeMap<String, Endpoint> = "Networks",
    }

    /// In bytes, and only on request.
    #[derive(Deserialize)]
    pub struct Sizes {
        written: Option<u64> = "SizeRw" omitempty,
        with_image: Option<u64> = "SizeRootFs" omitempty,
    }

    #[derive(Deserialize)]
    pub struct Created {
        id: String = "Id",
        warnings: Vec<String> = "Warnings",
    }

    /// The answer to `wait`.
    #[derive(Deserialize)]
    pub struct Exit {
        status_code: i64 = "StatusCode",
        error: Option<ExitError> = "Error",
    }

    #[derive(Deserialize)]
    pub struct ExitError {
        message: String = "Message",
    }

    #[derive(Deserialize)]
    pub struct State {
        status: String = "Status",
        running: bool = "Running",
        paused: bool = "Paused",
        restarting: bool = "Restarting",
        oom_killed: bool = "OOMKilled",
        dead: bool = "Dead",
        pid: u32 = "Pid",
        exit_code: u32 = "ExitCode",
        error: String = "Error",
        started_at: String = "StartedAt",
        finished_at: String = "FinishedAt",
        health: Option<Health> = "Health" omitempty,
    }

    #[derive(Deserialize)]
    pub struct GraphDriver {
        name: String = "Name",
        data: Option<Map> = "Data",
    }

    #[derive(Deserialize)]
    pub struct MountPoint {
        kind: String = "Type",
        name: String = "Name" omitempty,
        source: String = "Source",
        destination: String = "Destination",
        driver: String = "Driver" omitempty,
        mode: String = "Mode",
        is_writable: bool = "RW",
        propagation: String = "Propagation",
    }

    #[derive(Deserialize)]
    pub struct Config {
        ..requested: RequestedConfig,
        hostname: String = "Hostname",
        domainname: String = "Domainname",
        user: String = "User",
        exposed_ports: Option<Set> = "ExposedPorts",
        tty: bool = "Tty",
        open_stdin: bool = "OpenStdin",
        stdin_once: bool = "StdinOnce",
        env: Vec<String> = "Env",
        image: String = "Image",
        working_dir: String = "WorkingDir",
        mac_address: String = "MacAddress" omitempty,
        labels: Map = "Labels",
    }

    /// The part of `Config` that the runtime's settings do not tell. It is stored with the container.
    #[derive(Deserialize)]
    pub struct RequestedConfig {
        attach_stdin: bool = "AttachStdin",
        attach_stdout: bool = "AttachStdout",
        attach_stderr: bool = "AttachStderr",
        entrypoint: Option<Vec<String>> = "Entrypoint",
        cmd: Option<Vec<String>> = "Cmd",
        healthcheck: Option<serde_json::Map<String, Value>> = "Healthcheck",
        volumes: Option<Set> = "Volumes",
        stop_signal: Option<String> = "StopSignal",
        stop_timeout: Option<i64> = "StopTimeout",
        shell: Option<Vec<String>> = "Shell",
        on_build: Option<Vec<String>> = "OnBuild",
        network_disabled: bool = "NetworkDisabled",
    }

    /// `echoed` holds the fields that are shown exactly as the client has sent them.
    #[derive(Deserialize)]
    pub struct HostConfig {
        ..resources: Resources,
        ..echoed: serde_json::Map<String, Value>,
        auto_remove: bool = "AutoRemove",
        network_mode: String = "NetworkMode",
        pid_mode: String = "PidMode",
        ipc_mode: String = "IpcMode",
        cgroupns_mode: String = "CgroupnsMode",
        links: Option<Vec<String>> = "Links",
        runtime: String = "Runtime" omitempty,
        masked_paths: Option<Vec<PathBuf>> = "MaskedPaths" omitempty,
        readonly_paths: Option<Vec<PathBuf>> = "ReadonlyPaths" omitempty,
    }

    /// The part of `HostConfig` that an update can change.
    #[derive(Deserialize)]
    pub struct Resources {
        memory: u64 = "Memory",
        memory_reservation: u64 = "MemoryReservation",
        memory_swap: i64 = "MemorySwap",
        memory_swappiness: Option<u8> = "MemorySwappiness",
        oom_kill_disable: bool = "OomKillDisable",
        nano_cpus: u64 = "NanoCpus",
        cpu_shares: u64 = "CpuShares",
        cpu_quota: i64 = "CpuQuota",
        cpu_period: u64 = "CpuPeriod",
        cpuset_cpus: String = "CpusetCpus",
        cpuset_mems: String = "CpusetMems",
        pids_limit: Option<u64> = "PidsLimit",
        blkio_weight: u64 = "BlkioWeight",
        blkio_weight_device: Vec<DeviceWeight> = "BlkioWeightDevice",
        blkio_device_read_bps: Vec<DeviceRate> = "BlkioDeviceReadBps",
        blkio_device_write_bps: Vec<DeviceRate> = "BlkioDeviceWriteBps",
        blkio_device_read_iops: Vec<DeviceRate> = "BlkioDeviceReadIOps",
        blkio_device_write_iops: Vec<DeviceRate> = "BlkioDeviceWriteIOps",
        restart_policy: RestartPolicy = "RestartPolicy",
    }

    #[derive(Deserialize)]
    pub struct DeviceWeight {
        path: String = "Path",
        weight: u64 = "Weight",
    }

    #[derive(Deserialize)]
    pub struct DeviceRate {
        path: String = "Path",
        rate: u64 = "Rate",
    }

    #[derive(Deserialize)]
    pub struct RestartPolicy {
        name: String = "Name",
        maximum_retry_count: u32 = "MaximumRetryCount",
    }

    /// The `HostConfig` with which a client would have created the container of a task.
    pub struct TaskHostConfig {
        mounts: Vec<Mount> = "Mounts",
        port_bindings: PortMap = "PortBindings",
        network_mode: String = "NetworkMode",
        log_config: LogConfig = "LogConfig",
        cap_add: Vec<String> = "CapAdd",
        cap_drop: Vec<String> = "CapDrop",
        group_add: Vec<String> = "GroupAdd",
        init: Option<bool> = "Init",
        oom_score_adj: i32 = "OomScoreAdj",
        privileged: bool = "Privileged",
        readonly_rootfs: bool = "ReadonlyRootfs",
        sysctls: Map = "Sysctls",
        ulimits: Vec<Ulimit> = "Ulimits",
    }

    pub struct LogConfig {
        driver: Option<String> = "Type",
        options: Map = "Config",
    }

    /// `bridge_addresses` repeats the addresses on the default bridge.
    #[derive(Deserialize)]
    pub struct NetworkSettings {
        ..bridge_addresses: Addresses,
        bridge: String = "Bridge",
        sandbox_id: String = "SandboxID",
        sandbox_key: String = "SandboxKey",
        hairpin_mode: bool = "HairpinMode",
        link_local_ipv6_address: String = "LinkLocalIPv6Address",
        link_local_ipv6_prefix_len: u8 = "LinkLocalIPv6PrefixLen",
        secondary_ip_addresses: Option<Vec<String>> = "SecondaryIPAddresses",
        secondary_ipv6_addresses: Option<Vec<String>> = "SecondaryIPv6Addresses",
        ports: PortMap = "Ports",
        networks: BTreeMap<String, Endpoint> = "Networks",
    }

    #[derive(Deserialize)]
    pub struct Endpoint {
        ..addresses: Addresses,
        ipam_config: Option<FixedAddresses> = "IPAMConfig",
        links: Option<Vec<String>> = "Links",
        aliases: Option<Vec<String>> = "Aliases",
        driver_opts: Option<Map> = "DriverOpts",
        dns_names: Option<Vec<String>> = "DNSNames",
        gw_priority: i32 = "GwPriority",
        network_id: String = "NetworkID",
    }

    /// Each address is bare or empty, since newer clients refuse any other form.
    #[derive(Deserialize)]
    pub struct Addresses {
        endpoint_id: String = "EndpointID",
        mac_address: String = "MacAddress",
        ip_address: String = "IPAddress",
        ip_prefix_len: u8 = "IPPrefixLen",
        gateway: String = "Gateway",
        global_ipv6_address: String = "GlobalIPv6Address",
        global_ipv6_prefix_len: u8 = "GlobalIPv6PrefixLen",
        ipv6_gateway: String = "IPv6Gateway",
    }

    #[derive(Deserialize)]
    pub struct FixedAddresses {
        ipv4_address: Option<IpAddr> = "IPv4Address" omitempty,
        ipv6_address: Option<IpAddr> = "IPv6Address" omitempty,
        link_local_ips: Vec<IpAddr> = "LinkLocalIPs" omitempty,
    }

    #[derive(Deserialize)]
    pub struct PortBinding {
        host_ip: String = "HostIp",
        host_port: String = "HostPort",
    }

    /// A port in a list of containers.
    #[derive(Deserialize)]
    pub struct Port {
        ip: String = "IP" omitempty,
        private_port: u16 = "PrivatePort",
        public_port: u16 = "PublicPort" omitempty,
        protocol: String = "Type",
    }
}
