//! Changes the limits and the restart policy of a container.

use docker_json::answer::common::Updated;
use docker_json::answer::to_value;
use docker_json::read::{Error, Object};
use engine::Engine;
use engine::container::{Container, Spec};
use serde_json::Value;

use super::{host_config, inspect, machine, of_user, resources};
use crate::request::Request;
use crate::response::{self, Answer};
use crate::version::Version;

/// The OCI runtime cannot change these in a container that runs.
const FIXED: &str = "BlkioDeviceReadBps BlkioDeviceReadIOps BlkioDeviceWriteBps BlkioDeviceWriteIOps BlkioWeightDevice \
    DeviceCgroupRules DeviceRequests Devices MemorySwappiness OomKillDisable Ulimits";
/// Before this version, an update does not change `PidsLimit`, although clients send it.
const UPDATES_PIDS_LIMIT: Version = Version(1, 40);

pub async fn update(engine: &Engine, container: &Container, mut request: Request) -> Answer {
    let (id, mut body) = (of_user(container)?, request.json().await?);
    if let Some(limit) = body.get_mut("PidsLimit").filter(|_| request.api_version < UPDATES_PIDS_LIMIT) {
        limit.take();
    }
    refuse_fixed(&Object::new(&body)?, &container.spec)?;
    let cgroups = engine.runtime_info().cgroups;
    let change = move |spec: &mut Spec| {
        let json = Object::new(&body)?;
        resources::update(&json, spec)?;
        machine::fit_limits(&json, &mut spec.config.resources, &cgroups)
    };
    let warnings = change(&mut Spec::clone(&container.spec))?;
    // Another update may come first.
    let invalid = |error: Error| engine::Error::config("update", error.to_string());
    engine.containers.update(id, move |spec| change(spec).map(drop).map_err(invalid)).await?;
    Ok(response::json(&Updated { warnings }))
}

/// A client may repeat the values that the container has.
fn refuse_fixed(json: &Object<'_>, spec: &Spec) -> Result<(), Error> {
    host_config::refuse_unsupported(json)?;
    let current = to_value(inspect::host_config(spec));
    for name in FIXED.split_whitespace() {
        let given: Value = json.get(name)?;
        let is_value = if given.is_number() { given != -1 } else { host_config::is_set(&given) };
        if is_value && given != current[name] {
            return Err(json.error(name, "it cannot be changed: recreate the container"));
        }
    }
    Ok(())
}
