//! Reads the devices that a container may use: by their paths, by their numbers, and GPUs and others by their CDI names.

use docker_json::read::{Error, Object};
use engine::runtime::{ContainerConfig, Device, DeviceRule};

/// No machine has more: a larger number is a mistake.
const MAX_GPUS: i64 = 64;
/// The GPU capabilities that a request may name. The vendor's CDI file provides all of them.
const GPU_CAPABILITIES: [&str; 9] =
    ["gpu", "nvidia", "amd", "compute", "compat32", "graphics", "utility", "video", "display"];

pub fn read(json: &Object<'_>, config: &mut ContainerConfig) -> Result<(), Error> {
    config.devices = json.each("Devices", device)?;
    config.cdi_devices = json.each("DeviceRequests", cdi_names)?.concat();
    for text in json.get::<Vec<String>>("DeviceCgroupRules")? {
        let invalid =
            || json.error("DeviceCgroupRules", format!("{text:?}: expected a rule such as \"c 188:* rwm\""));
        config.device_rules.push(rule(&text).ok_or_else(invalid)?);
    }
    Ok(())
}

fn device(json: &Object<'_>) -> Result<Device, Error> {
    let (host, container, permissions): (String, String, String) =
        (json.get("PathOnHost")?, json.get("PathInContainer")?, json.get("CgroupPermissions")?);
    Ok(Device {
        container: if container.is_empty() { &host } else { &container }.into(),
        host: host.into(),
        permissions: if permissions.is_empty() { "rwm".to_owned() } else { permissions },
    })
}

/// Reads `<a|b|c> <major|*>:<minor|*> <permissions>`.
fn rule(text: &str) -> Option<DeviceRule> {
    let [kind @ ("a" | "b" | "c"), numbers, permissions] = Vec::from_iter(text.split(' '))[..] else {
        return None;
    };
    let (major, minor) = numbers.split_once(':')?;
    let number = |text: &str| if text == "*" { Some(None) } else { text.parse().ok().map(Some) };
    let are_permissions =
        (1..=3).contains(&permissions.len()) && permissions.chars().all(|letter| "rwm".contains(letter));
    are_permissions.then_some(DeviceRule {
        kind: kind.parse().ok()?,
        major: number(major)?,
        minor: number(minor)?,
        permissions: permissions.to_owned(),
    })
}

fn cdi_names(json: &Object<'_>) -> Result<Vec<String>, Error> {
    json.refuse(&["Options"])?;
    let ids: Vec<String> = json.get("DeviceIDs")?;
    let vendor = match json.get::<String>("Driver")?.as_str() {
        "cdi" if json.get::<i64>("Count")? != 0 => {
            return Err(json.error("Count", "CDI devices have names: use DeviceIDs"));
        }
        "cdi" => return Ok(ids),
        "" | "nvidia" => "nvidia.com",
        "amd" => "amd.com",
        other => return Err(json.error("Driver", format!("{other:?} is not one of nvidia, amd, cdi"))),
    };
    let choices: Vec<Vec<String>> = json.get("Capabilities")?;
    let is_of_gpu =
        |wanted: &Vec<String>| wanted.iter().all(|name| GPU_CAPABILITIES.contains(&name.as_str()));
    if !choices.is_empty() && !choices.iter().any(is_of_gpu) {
        return Err(json.error("Capabilities", format!("expected some of {}", GPU_CAPABILITIES.join(", "))));
    }
    let ids = match json.get::<i64>("Count")? {
        0 => ids,
        _ if !ids.is_empty() => return Err(json.error("Count", "it excludes DeviceIDs")),
        -1 => vec!["all".to_owned()],
        count @ 1..=MAX_GPUS => (0..count).map(|id| id.to_string()).collect(),
        _ => return Err(json.error("Count", format!("expected up to {MAX_GPUS}, or -1 for all"))),
    };
    Ok(ids.iter().map(|id| format!("{vendor}/gpu={id}")).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn requests_become_cdi_names() {
        for (request, expected) in [
            (json!({ "Count": -1, "Capabilities": [["gpu"]] }), Ok("nvidia.com/gpu=all")),
            (json!({ "Count": 2, "Driver": "amd" }), Ok("amd.com/gpu=0 amd.com/gpu=1")),
            (
                json!({ "DeviceIDs": ["GPU-1"], "Capabilities": [["tpu"], ["gpu", "utility"]] }),
                Ok("nvidia.com/gpu=GPU-1"),
            ),
            (json!({ "Driver": "cdi", "DeviceIDs": ["a.b/c=d"] }), Ok("a.b/c=d")),
            (json!({ "Count": 1, "DeviceIDs": ["0"] }), Err("invalid Count")),
            (json!({ "Count": 1, "Capabilities": [["tpu"]] }), Err("invalid Capabilities")),
            (json!({ "Count": 1, "Options": { "a": "b" } }), Err("invalid Options")),
        ] {
            let names = cdi_names(&Object::new(&request).unwrap()).map(|names| names.join(" "));
            let names = names.map_err(|error| error.to_string().split(':').next().unwrap().to_owned());
            assert_eq!(names.as_deref().map_err(String::as_str), expected, "{request}");
        }
    }

    proptest! {
        #[test]
        fn a_rule_has_exactly_the_form_of_the_kernel(text in "[abx] (\\*|[1-9]|x):(\\*|[1-9]|) [rwx]{0,4}") {
            let form = regex::Regex::new(r"^[ab] [*1-9]:[*1-9] [rw]{1,3}$").unwrap();
            let number = |number: Option<u32>| number.map_or("*".to_owned(), |number| number.to_string());
            let written = rule(&text).map(|it| format!("{} {}:{} {}", it.kind, number(it.major), number(it.minor), it.permissions));
            prop_assert_eq!(written.as_ref(), form.is_match(&text).then_some(&text));
        }
    }
}
