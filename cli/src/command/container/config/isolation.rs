//! The options that decide what a container may do and see of its machine.

use clap::Args;
use serde_json::{Value, json};

use super::extend;
use crate::units;

#[derive(Debug, Args)]
pub struct Isolation {
    /// Give the container all capabilities and devices
    #[arg(long)]
    privileged: bool,
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    /// Security option, such as no-new-privileges or seccomp=unconfined
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Further group of the user
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Device of this machine: <path>[:<path in the container>][:<r, w and m>]
    #[arg(long, value_parser = device)]
    device: Vec<Value>,
    /// Kernel parameter of the container's namespaces
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    sysctl: Vec<(String, String)>,
    /// PID namespace: host for that of this machine
    #[arg(long, value_name = "MODE")]
    pid: Option<String>,
    /// IPC namespace: host for that of this machine
    #[arg(long, value_name = "MODE")]
    ipc: Option<String>,
    /// UTS namespace: host for that of this machine
    #[arg(long, value_name = "MODE")]
    uts: Option<String>,
}

fn device(text: &str) -> Result<Value, String> {
    let are_permissions = |text: &str| !text.is_empty() && text.chars().all(|letter| "rwm".contains(letter));
    let (host, container, permissions) = match Vec::from_iter(text.split(':'))[..] {
        [host] => (host, host, "rwm"),
        [host, permissions] if are_permissions(permissions) => (host, host, permissions),
        [host, container] => (host, container, "rwm"),
        [host, container, permissions] if are_permissions(permissions) => (host, container, permissions),
        _ => return Err(format!("{text:?}: expected <path>[:<path in the container>][:<r, w and m>]")),
    };
    Ok(json!({ "PathOnHost": host, "PathInContainer": container, "CgroupPermissions": permissions }))
}

impl Isolation {
    pub fn apply(&self, host_config: &mut Value) {
        let settings = json!({
            "Privileged": self.privileged,
            "CapAdd": self.cap_add,
            "CapDrop": self.cap_drop,
            "SecurityOpt": self.security_opt,
            "GroupAdd": self.group_add,
            "Devices": self.device,
            "Sysctls": units::map(&self.sysctl),
            "PidMode": self.pid,
            "IpcMode": self.ipc,
            "UTSMode": self.uts,
        });
        extend(host_config, settings);
    }
}
