//! The processes of a container, its files, and its use of resources.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::common::Empty;

answers! {
    #[derive(Deserialize)]
    pub struct Exec {
        id: String = "ID",
        container_id: String = "ContainerID",
        running: bool = "Running",
        exit_code: Option<u32> = "ExitCode",
        pid: u32 = "Pid",
        process_config: ProcessConfig = "ProcessConfig",
        open_stdin: bool = "OpenStdin",
        open_stdout: bool = "OpenStdout",
        open_stderr: bool = "OpenStderr",
        can_remove: bool = "CanRemove",
        detach_keys: String = "DetachKeys",
    }

    #[derive(Deserialize)]
    pub struct ProcessConfig {
        entrypoint: String = "entrypoint",
        arguments: Vec<String> = "arguments",
        privileged: bool = "privileged",
        tty: bool = "tty",
        user: String = "user",
    }

    #[derive(Deserialize)]
    pub struct Top {
        titles: Vec<String> = "Titles",
        processes: Vec<Vec<String>> = "Processes",
    }

    pub struct Change {
        path: String = "Path",
        /// 0: modified, 1: added, 2: deleted.
        kind: u8 = "Kind",
    }

    /// The value of the header `X-Docker-Container-Path-Stat`.
    #[derive(Deserialize)]
    pub struct PathStat {
        name: String = "name",
        size: u64 = "size",
        /// The bits of Go's `fs.FileMode`.
        mode: u32 = "mode",
        mtime: String = "mtime",
        link_target: String = "linkTarget",
    }

    /// One sample, with the CPU times of the sample before. Times are in nanoseconds.
    #[derive(Deserialize)]
    pub struct Stats {
        id: String = "id",
        name: String = "name",
        read: String = "read",
        preread: String = "preread",
        cpu_stats: CpuStats = "cpu_stats",
        precpu_stats: CpuStats = "precpu_stats",
        memory_stats: MemoryStats = "memory_stats",
        pids_stats: PidsStats = "pids_stats",
        blkio_stats: BlkioStats = "blkio_stats",
        networks: BTreeMap<String, Traffic> = "networks" omitempty,
        num_procs: u32 = "num_procs",
        storage_stats: Empty = "storage_stats",
    }

    #[derive(Deserialize)]
    pub struct CpuStats {
        cpu_usage: CpuUsage = "cpu_usage",
        system_cpu_usage: u64 = "system_cpu_usage",
        online_cpus: usize = "online_cpus",
        throttling_data: Throttling = "throttling_data",
    }

    #[derive(Deserialize)]
    pub struct CpuUsage {
        total_usage: u64 = "total_usage",
        percpu_usage: Vec<u64> = "percpu_usage" omitempty,
        usage_in_kernelmode: u64 = "usage_in_kernelmode",
        usage_in_usermode: u64 = "usage_in_usermode",
    }

    #[derive(Deserialize)]
    pub struct Throttling {
        periods: u64 = "periods",
        throttled_periods: u64 = "throttled_periods",
        throttled_time: u64 = "throttled_time",
    }

    /// Empty unless the container runs.
    #[derive(Deserialize)]
    pub struct MemoryStats {
        usage: Option<u64> = "usage" omitempty,
        max_usage: Option<u64> = "max_usage" omitempty,
        limit: Option<u64> = "limit" omitempty,
        stats: Option<BTreeMap<String, u64>> = "stats" omitempty,
    }

    #[derive(Deserialize)]
    pub struct PidsStats {
        current: Option<u64> = "current" omitempty,
        limit: Option<u64> = "limit" omitempty,
    }

    #[derive(Deserialize)]
    pub struct BlkioStats {
        io_service_bytes_recursive: Option<Vec<Transfer>> = "io_service_bytes_recursive",
    }

    #[derive(Deserialize)]
    pub struct Transfer {
        major: u32 = "major",
        minor: u32 = "minor",
        /// `read` or `write`.
        op: String = "op",
        value: u64 = "value",
    }

    #[derive(Deserialize)]
    pub struct Traffic {
        rx_bytes: u64 = "rx_bytes",
        rx_packets: u64 = "rx_packets",
        rx_errors: u64 = "rx_errors",
        rx_dropped: u64 = "rx_dropped",
        tx_bytes: u64 = "tx_bytes",
        tx_packets: u64 = "tx_packets",
        tx_errors: u64 = "tx_errors",
        tx_dropped: u64 = "tx_dropped",
    }
}
