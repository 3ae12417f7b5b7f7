//! Reads which namespaces a container shares with the machine or with another container. That of the network is left to `networking`.

use docker_json::read::{self, Object};
use engine::Engine;
use engine::container::Spec;
use engine::runtime::SharedMemory;

use super::keyword;
use super::referenced;

/// Other containers keep the names that the request has for them, until [`resolve`].
pub fn read(json: &Object<'_>, spec: &mut Spec) -> Result<(), read::Error> {
    let config = &mut spec.config;
    // swarmd maps no users, so every container is in the machine's namespace.
    keyword::read(json, "UsernsMode", &["host"])?;
    config.host_uts = keyword::read(json, "UTSMode", &["host"])? == "host";
    if config.host_uts && !config.hostname.is_empty() {
        return Err(json.error("UTSMode", "a container with the machine's host name has none of its own"));
    }
    let cgroup = keyword::read(json, "CgroupnsMode", &["host", "private"])?;
    config.cgroup_namespace = (!cgroup.is_empty()).then(|| cgroup == "private");
    spec.pid_of = other_container(json, "PidMode")?;
    if spec.pid_of.is_none() {
        config.host_pid = keyword::read(json, "PidMode", &["host", "container:<name>"])? == "host";
    }
    spec.ipc_of = other_container(json, "IpcMode")?;
    if spec.ipc_of.is_none() {
        match keyword::read(json, "IpcMode", &["host", "private", "shareable", "none", "container:<name>"])?
            .as_str()
        {
            "host" => config.host_ipc = true,
            "shareable" => config.shared_memory = SharedMemory::Shareable,
            "none" => config.shared_memory = SharedMemory::Absent,
            _ => {}
        }
    }
    Ok(())
}

fn other_container(json: &Object<'_>, field: &str) -> Result<Option<String>, read::Error> {
    let mode: String = json.get(field)?;
    let other = mode.split_once(':').filter(|(kind, _)| kind.eq_ignore_ascii_case("container"));
    Ok(other.map(|(_, name)| name.to_owned()))
}

/// Replaces the names of other containers by their ids.
pub async fn resolve(engine: &Engine, json: &Object<'_>, spec: &mut Spec) -> Result<(), read::Error> {
    if let Some(name) = &mut spec.pid_of {
        *name = referenced(engine, json, "PidMode", name).await?.id;
    }
    let Some(name) = spec.ipc_of.take() else { return Ok(()) };
    let other = referenced(engine, json, "IpcMode", &name).await?;
    if other.spec.config.host_ipc {
        spec.config.host_ipc = true;
    } else {
        spec.ipc_of = Some(other.id);
    }
    Ok(())
}
