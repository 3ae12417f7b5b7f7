//! Shows the settings of a task's container. No client has sent them, so they are derived from the runtime's settings.

use engine::image::ImageDetails;
use engine::runtime::ContainerConfig;
use proto::log_driver::canonical_name;
use serde_json::{Value, json};

use super::config::with_protocol;

/// Completes the answer of `inspect`, which has the mounts and the ports already.
pub fn describe(config: &ContainerConfig, image: Option<ImageDetails>, shown: &mut Value) {
    let ports = shown["NetworkSettings"]["Ports"].clone();
    let mounts = shown["Mounts"].as_array().into_iter().flatten().map(|mount| {
        let source = mount.get("Name").unwrap_or(&mount["Source"]);
        json!({ "Type": mount["Type"], "Source": source, "Target": mount["Destination"], "ReadOnly": mount["RW"] == false })
    });
    let ulimits = config
        .ulimits
        .iter()
        .map(|limit| json!({ "Name": limit.name, "Soft": limit.soft, "Hard": limit.hard }));
    let host = [
        ("Mounts", mounts.collect()),
        ("PortBindings", ports.clone()),
        ("NetworkMode", json!(if config.host_network { "host" } else { "default" })),
        ("LogConfig", json!({ "Type": canonical_name(&config.log_driver), "Config": config.log_options })),
        ("CapAdd", json!(config.cap_add)),
        ("CapDrop", json!(config.cap_drop)),
        ("GroupAdd", json!(config.groups)),
        ("Init", json!(config.init)),
        ("OomScoreAdj", json!(config.oom_score_adj.unwrap_or_default())),
        ("Privileged", json!(config.privileged)),
        ("ReadonlyRootfs", json!(config.read_only)),
        ("Sysctls", json!(config.sysctls)),
        ("Ulimits", ulimits.collect()),
    ];
    for (name, value) in host {
        shown["HostConfig"][name] = value;
    }

    let (id, of_image) = image.map(|image| (image.id, image.config)).unwrap_or_default();
    shown["Image"] = id.into();
    let portable = &mut shown["Config"];
    if let Some(signal) = config.stop_signal {
        portable["StopSignal"] = signal.to_string().into();
    }
    for name in ["User", "WorkingDir"] {
        if portable[name] == "" && of_image[name].is_string() {
            portable[name] = of_image[name].clone();
        }
    }
    for (port, _) in [&ports, &of_image["ExposedPorts"]].into_iter().filter_map(Value::as_object).flatten() {
        portable["ExposedPorts"][with_protocol(port)] = json!({});
    }
}
