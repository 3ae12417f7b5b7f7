//! The part of `/info` that tells how containers run on this machine: with which programs, limits, confinement and registries.

use engine::runtime::containerd::RuntimeInfo;
use engine::runtime::{CgroupSupport, Config, Controller};
use ipnet::IpNet;
use serde_json::{Value, json};

pub async fn describe(runtime: &RuntimeInfo, shown: &mut Value) {
    let name = runtime.oci_runtime_name();
    let security = [
        ("name=apparmor", runtime.has_apparmor),
        ("name=seccomp,profile=builtin", true),
        ("name=cgroupns", runtime.cgroups.is_v2),
    ];
    let forwarding = std::fs::read("/proc/sys/net/ipv4/ip_forward").unwrap_or_default();
    let fields = [
        ("DefaultRuntime", json!(name)),
        ("Runtimes", json!({ name: { "path": runtime.oci_runtime().to_string_lossy() } })),
        ("RuncCommit", json!({ "ID": runtime.oci_runtime_version().await.commit })),
        ("InitBinary", json!(runtime.init.clone().unwrap_or_default().to_string_lossy())),
        ("Driver", json!(runtime.snapshotter)),
        ("DriverStatus", json!([["driver-type", "io.containerd.snapshotter.v1"]])),
        ("CgroupDriver", json!("cgroupfs")),
        ("CgroupVersion", json!(if runtime.cgroups.is_v2 { "2" } else { "1" })),
        (
            "SecurityOptions",
            security.into_iter().filter(|(_, is_used)| *is_used).map(|(option, _)| option).collect(),
        ),
        (
            "CDISpecDirs",
            runtime.config.cdi_dirs.iter().map(|directory| directory.to_string_lossy()).collect(),
        ),
        ("IPv4Forwarding", json!(forwarding.starts_with(b"1"))),
        ("OperatingSystem", json!(os_release("PRETTY_NAME").unwrap_or_else(|| "Linux".to_owned()))),
        ("OSVersion", json!(os_release("VERSION_ID").unwrap_or_default())),
        ("RegistryConfig", registries(&runtime.config)),
        ("HttpProxy", json!(without_login(&proxy("HTTP_PROXY")))),
        ("HttpsProxy", json!(without_login(&proxy("HTTPS_PROXY")))),
        ("NoProxy", json!(proxy("NO_PROXY"))),
    ];
    let limits = limits(&runtime.cgroups).map(|(name, is_enforced)| (name, is_enforced.into()));
    for (name, value) in fields.into_iter().chain(limits) {
        shown[name] = value;
    }
}

fn limits(cgroups: &CgroupSupport) -> [(&'static str, bool); 9] {
    let has = |controller| !cgroups.missing.contains(&controller);
    [
        ("MemoryLimit", has(Controller::Memory)),
        ("SwapLimit", cgroups.swap),
        ("KernelMemoryTCP", false),
        ("OomKillDisable", has(Controller::Memory) && !cgroups.is_v2),
        ("CpuCfsPeriod", has(Controller::Cpu)),
        ("CpuCfsQuota", has(Controller::Cpu)),
        ("CPUShares", has(Controller::Cpu)),
        ("CPUSet", has(Controller::Cpuset)),
        ("PidsLimit", has(Controller::Pids)),
    ]
}

fn registries(config: &Config) -> Value {
    let entries = config.insecure_registries.iter().map(|entry| entry.trim());
    let (blocks, names): (Vec<_>, Vec<_>) = entries.partition(|entry| entry.parse::<IpNet>().is_ok());
    let mirrors = &config.registry_mirrors;
    let mut indexes =
        json!({ "docker.io": { "Name": "docker.io", "Mirrors": mirrors, "Secure": true, "Official": true } });
    for name in names {
        indexes[name] = json!({ "Name": name, "Mirrors": [], "Secure": false, "Official": false });
    }
    json!({ "InsecureRegistryCIDRs": blocks, "IndexConfigs": indexes, "Mirrors": mirrors })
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
            cgroups: CgroupSupport {
                is_v2: true,
                missing: vec![Controller::Memory],
                ..CgroupSupport::default()
            },
        };
        let mut shown = json!({});
        describe(&runtime, &mut shown).await;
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
