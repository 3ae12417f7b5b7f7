//! Gives a client that asks for an older version of the API that version's fields. See `docs/reference/docker-api.md`.
//!
//! Handlers build the answer of the newest version. Each constant here is the first version that behaves like the newest.

use docker_json::answer::{container, image, system, to_value};
use engine::network::local::is_built_in;
use serde_json::{Value, json};

use crate::version::Version;

const SECURITY_OPTIONS_HAVE_DETAILS: Version = Version(1, 25);
const LACKS_KERNEL_MEMORY: Version = Version(1, 42);
const CREATED_IS_OPTIONAL: Version = Version(1, 44);
const ALIASES_ARE_THE_USERS: Version = Version(1, 45);
const LACKS_CONTAINER_CONFIG: Version = Version(1, 45);
const LISTS_ANNOTATIONS: Version = Version(1, 46);
const LACKS_ARTIFACT_SETTINGS: Version = Version(1, 47);
const HAS_DESCRIPTORS: Version = Version(1, 48);
const HAS_FIREWALL_BACKEND: Version = Version(1, 49);
const LACKS_EXPECTED_COMMITS: Version = Version(1, 49);
const LACKS_BRIDGE_FILTERS: Version = Version(1, 50);
const IMAGE_CONFIG_IS_OCI: Version = Version(1, 50);

const SHORT_ID_DIGITS: usize = 12;

pub fn container(mut shown: container::Container, version: Version) -> container::Container {
    if version < HAS_DESCRIPTORS {
        shown.image_manifest = None;
    }

    if version < ALIASES_ARE_THE_USERS {
        let implied = [format!("{:.SHORT_ID_DIGITS$}", shown.id), shown.config.hostname.clone()];
        let endpoints = shown.network_settings.networks.iter_mut().filter(|(name, _)| !is_built_in(name));
        for aliases in endpoints.map(|(_, endpoint)| endpoint.aliases.get_or_insert_default()) {
            for name in &implied {
                if !aliases.contains(name) {
                    aliases.push(name.clone());
                }
            }
        }
    }
    shown
}

pub fn listed_container(mut shown: container::Summary, version: Version) -> container::Summary {
    if version < HAS_DESCRIPTORS {
        shown.image_manifest = None;
    }
    if version < LISTS_ANNOTATIONS {
        shown.host_config.annotations.clear();
    }
    shown
}

pub fn image(mut shown: image::Image, version: Version) -> Value {
    if version < HAS_DESCRIPTORS {
        shown.descriptor = None;
    }
    if version < CREATED_IS_OPTIONAL && shown.created.is_empty() {
        docker_json::NEVER.clone_into(&mut shown.created);
    }

    let mut shown = to_value(shown);
    if version < IMAGE_CONFIG_IS_OCI {
        add_container_settings(&mut shown["Config"]);
    }
    // Compose 1 cannot recreate a container without it.
    if version < LACKS_CONTAINER_CONFIG {
        shown["ContainerConfig"] = image::empty_config();
        add_container_settings(&mut shown["ContainerConfig"]);
    }
    shown
}

/// Older versions have one type for the settings of images and containers.
fn add_container_settings(config: &mut Value) {
    for name in ["Hostname", "Domainname", "Image"] {
        config[name] = "".into();
    }
    for name in ["AttachStdin", "AttachStdout", "AttachStderr", "Tty", "OpenStdin", "StdinOnce"] {
        config[name] = false.into();
    }
}

pub fn info(mut shown: system::Info, version: Version) -> Value {
    if version < HAS_FIREWALL_BACKEND {
        shown.machine.firewall_backend = None;
    }
    if version < SECURITY_OPTIONS_HAVE_DETAILS {
        for option in &mut shown.machine.security_options {
            *option = option.trim_start_matches("name=").split(',').next().unwrap_or_default().to_owned();
        }
    }

    let mut shown = to_value(shown);
    if version < LACKS_BRIDGE_FILTERS {
        shown["BridgeNfIptables"] = json!(false);
        shown["BridgeNfIp6tables"] = json!(false);
    }
    if version < LACKS_EXPECTED_COMMITS {
        for program in ["ContainerdCommit", "RuncCommit"] {
            shown[program]["Expected"] = shown[program]["ID"].clone();
        }
    }
    if version < LACKS_ARTIFACT_SETTINGS {
        shown["RegistryConfig"]["AllowNondistributableArtifactsCIDRs"] = Value::Null;
        shown["RegistryConfig"]["AllowNondistributableArtifactsHostnames"] = Value::Null;
    }
    if version < LACKS_KERNEL_MEMORY {
        shown["KernelMemory"] = json!(false);
    }
    shown
}
