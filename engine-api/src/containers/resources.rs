//! Reads and shows the settings of a container that `docker update` can change: its limits and its restart policy.

use docker_json::read::{Error, Object};
use engine::local::Local;
use engine::local::containers::{Container, RestartPolicy, Spec};
use serde_json::{Value, json};

use super::{host_config, of_user};
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn update(local: &Local, container: &Container, mut request: Request) -> Answer {
    let body = request.json().await?;
    let json = Object::new(&body)?;
    host_config::refuse_unsupported(&json)?;
    json.refuse(&["Devices", "Ulimits"])?;
    let change = move |spec: &mut Spec| {
        let read = Object::new(&body).and_then(|json| read(&json, spec));
        read.map_err(|error| engine::runtime::Error::config("update", error.to_string()))
    };
    local.containers.update(of_user(container)?, change).await?;
    Ok(response::json(&json!({ "Warnings": [] })))
}

/// A field that is empty or 0 changes nothing.
pub fn read(json: &Object<'_>, spec: &mut Spec) -> Result<(), Error> {
    let resources = &mut spec.config.resources;
    let limits = [
        ("Memory", &mut resources.memory_bytes),
        ("MemoryReservation", &mut resources.reserved_memory_bytes),
        ("NanoCpus", &mut resources.nano_cpus),
        ("CpuShares", &mut resources.cpu_shares),
        ("CpuQuota", &mut resources.cpu_quota),
        ("CpuPeriod", &mut resources.cpu_period),
        ("PidsLimit", &mut resources.pids),
    ];
    for (name, limit) in limits {
        match json.get::<i64>(name)? {
            0 => {}
            -1 => *limit = None,
            value => {
                *limit =
                    Some(value.try_into().map_err(|_| json.error(name, "expected a limit, or -1 for none"))?);
            }
        }
    }
    if let Some(bytes) = json.optional::<i64>("MemorySwap")?.filter(|bytes| *bytes != 0) {
        resources.memory_swap_bytes = Some(bytes);
    }
    if let Some(cpus) = json.optional::<String>("CpusetCpus")?.filter(|cpus| !cpus.is_empty()) {
        resources.cpuset_cpus = cpus;
    }
    spec.restart = restart_policy(&json.object("RestartPolicy")?)?.unwrap_or(spec.restart);
    Ok(())
}

fn restart_policy(json: &Object<'_>) -> Result<Option<RestartPolicy>, Error> {
    let (name, max_restarts) = (json.get::<String>("Name")?, json.get("MaximumRetryCount")?);
    let policy = match name.to_ascii_lowercase().as_str() {
        "on-failure" => return Ok(Some(RestartPolicy::OnFailure { max_restarts })),
        "" => None,
        "no" => Some(RestartPolicy::No),
        "always" => Some(RestartPolicy::Always),
        "unless-stopped" => Some(RestartPolicy::UnlessStopped),
        _ => {
            return Err(
                json.error("Name", format!("{name:?} is not one of no, always, unless-stopped, on-failure"))
            );
        }
    };
    if max_restarts > 0 {
        Err(json.error("MaximumRetryCount", "only on-failure has a limit"))
    } else {
        Ok(policy)
    }
}

/// Adds the fields to a `HostConfig`.
pub fn describe(spec: &Spec, shown: &mut Value) {
    let (name, max_restarts) = match spec.restart {
        RestartPolicy::No => ("no", 0),
        RestartPolicy::Always => ("always", 0),
        RestartPolicy::UnlessStopped => ("unless-stopped", 0),
        RestartPolicy::OnFailure { max_restarts } => ("on-failure", max_restarts),
    };
    let resources = &spec.config.resources;
    let limits = [
        ("Memory", resources.memory_bytes),
        ("MemoryReservation", resources.reserved_memory_bytes),
        ("NanoCpus", resources.nano_cpus),
        ("CpuShares", resources.cpu_shares),
        ("CpuQuota", resources.cpu_quota),
        ("CpuPeriod", resources.cpu_period),
    ];
    for (name, limit) in limits {
        shown[name] = limit.unwrap_or_default().into();
    }
    shown["PidsLimit"] = resources.pids.into();
    shown["MemorySwap"] = resources.memory_swap_bytes.unwrap_or_default().into();
    shown["CpusetCpus"] = resources.cpuset_cpus.as_str().into();
    shown["RestartPolicy"] = json!({ "Name": name, "MaximumRetryCount": max_restarts });
}
