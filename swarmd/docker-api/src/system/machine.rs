//! The part of `/info` that tells how containers run on this machine: with which programs, limits, confinement and registries.

use docker_json::answer::system as json;
use engine::runtime::containerd::RuntimeInfo;
use engine::runtime::{CgroupSupport, Config, Controller};
use ipnet::IpNet;

pub async fn describe(runtime: &RuntimeInfo) -> json::Machine {
    let name = runtime.oci_runtime_name().to_string();
    let security = [
        ("name=apparmor", runtime.has_apparmor),
        ("name=seccomp,profile=builtin", true),
        ("name=selinux", runtime.has_selinux),
        ("name=cgroupns", runtime.cgroups.is_v2),
    ];
    let forwarding = std::fs::read("/proc/sys/net/ipv4/ip_forward").unwrap_or_default();
    let path = runtime.oci_runtime().to_string_lossy().into();
    json::Machine {
        limits: limits(&runtime.cgroups),
        default_runtime: name.clone(),
        runtimes: [(name, json::Runtime { path })].into(),
        runc_commit: json::Commit { id: runtime.oci_runtime_version().await.commit },
        init_binary: runtime.init.clone().unwrap_or_default().to_string_lossy().into(),
        driver: runtime.snapshotter.clone(),
        driver_status: vec![["driver-type".into(), "io.containerd.snapshotter.v1".into()]],
        cgroup_driver: "cgroupfs".into(),
        cgroup_version: if runtime.cgroups.is_v2 { "2" } else { "1" }.into(),
        security_options: security
            .into_iter()
            .filter(|(_, is_used)| *is_used)
            .map(|(option, _)| option.into())
            .collect(),
        cdi_spec_dirs: runtime
            .config
            .cdi_dirs
            .iter()
            .map(|directory| directory.to_string_lossy().into())
            .collect(),
        ipv4_forwarding: forwarding.starts_with(b"1"),
        firewall_backend: Some(json::FirewallBackend { driver: "nftables".into() }),
        operating_system: os_release("PRETTY_NAME").unwrap_or_else(|| "Linux".to_owned()),
        os_version: os_release("VERSION_ID").unwrap_or_default(),
        registry_config: registries(&runtime.config),
        http_proxy: without_login(&proxy("HTTP_PROXY")),
        https_proxy: without_login(&proxy("HTTPS_PROXY")),
        no_proxy: proxy("NO_PROXY"),
    }
}

fn limits(cgroups: &CgroupSupport) -> json::Limits {
    let has = |controller| !cgroups.missing.contains(&controller);
    json::Limits {
        memory_limit: has(Controller::Memory),
        swap_limit: cgroups.swap,
        kernel_memory_tcp: false,
        oom_kill_disable: has(Controller::Memory) && !cgroups.is_v2,
        cpu_cfs_period: has(Controller::Cpu),
        cpu_cfs_quota: has(Controller::Cpu),
        cpu_shares: has(Controller::Cpu),
        cpu_set: has(Controller::Cpuset),
        pids_limit: has(Controller::Pids),
    }
}

fn registries(config: &Config) -> json::RegistryConfig {
    let entries = config.insecure_registries.iter().map(|entry| entry.trim().to_owned());
    let (blocks, names): (Vec<_>, Vec<_>) = entries.partition(|entry| entry.parse::<IpNet>().is_ok());
    let mirrors = config.registry_mirrors.clone();
    let hub =
        json::Index { name: "docker.io".into(), mirrors: mirrors.clone(), secure: true, official: true };
    let insecure = names.into_iter().map(|name| json::Index { name, ..json::Index::default() });
    let index_configs =
        std::iter::once(hub).chain(insecure).map(|index| (index.name.clone(), index)).collect();
    json::RegistryConfig { insecure_registry_cidrs: blocks, index_configs, mirrors }
}

fn os_release(key: &str) -> Option<String> {
    let release = std::fs::read_to_string("/etc/os-release").ok()?;
    let value = release.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))?;
    Some(value.trim_matches('"').to_owned())
}

fn proxy(variable: &str) -> String {
    std::env::var(variable).or_else(|_| std::env::var(variable.to_ascii_lowercase())).unwrap_or_default()
}

/// People paste the output of `docker info` into bug reports.
fn without_login(url: &str) -> String {
    let Some((login, host)) = url.rsplit_once('@') else { return url.to_owned() };
    let scheme = login.find("://").map_or("", |end| &login[..end + 3]);
    format!("{scheme}xxxxx:xxxxx@{host}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn the_runtime_and_the_confinement_are_those_of_the_machine() {
        let runtime = RuntimeInfo {
            config: Config {
                runtime_binary: Some("/opt/none/crun".into()),
                ..Config::new("/data", "/exec", "logger")
            },
            snapshotter: "overlayfs".into(),
            init: None,
            has_apparmor: true,
            has_selinux: false,
            cgroups: CgroupSupport {
                is_v2: true,
                missing: vec![Controller::Memory],
                ..CgroupSupport::default()
            },
        };
        let shown = docker_json::answer::to_value(describe(&runtime).await);
        assert_eq!(
            shown["SecurityOptions"],
            json!(["name=apparmor", "name=seccomp,profile=builtin", "name=cgroupns"])
        );
        assert_eq!(shown["Runtimes"], json!({ "crun": { "path": "/opt/none/crun" } }));
        assert_eq!(
            json!([shown["DefaultRuntime"], shown["MemoryLimit"], shown["PidsLimit"]]),
            json!(["crun", false, true])
        );
    }

    #[test]
    fn the_login_of_a_proxy_is_hidden() {
        assert_eq!(without_login("http://me:p@ss@proxy:3128"), "http://xxxxx:xxxxx@proxy:3128");
        assert_eq!(without_login("proxy:3128"), "proxy:3128");
    }
}
