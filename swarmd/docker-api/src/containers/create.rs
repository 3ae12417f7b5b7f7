//! Turns the request to create a container into its spec.

use docker_json::answer::container::Created;
use docker_json::read::{self, Object};
use engine::Engine;
use engine::container::Spec;
use engine::container::standalone::NewContainer;
use engine::image::Platform;
use engine::network::local::{ContainerNetworking, EndpointConfig, PortBinding};
use engine::runtime::SharedMemory;
use http::StatusCode;
use serde_json::{Value, json};

use super::{config, host_config, machine, mounts, namespaces, networking, resources};
use crate::error::Error;
use crate::images;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::version::Version;

/// The parent cgroup that buildx gives its builders by default.
const BUILDX_CGROUP: &str = "/docker/buildx";
/// Before this version, the default `IpcMode` is `shareable`.
const IPC_IS_PRIVATE: Version = Version(1, 40);

pub async fn create(engine: &Engine, mut request: Request) -> Answer {
    let platform = images::requested_platform(&request)?;
    let mut body = request.json().await?;
    let mut warnings = Vec::from_iter(discard_buildx_cgroup(&mut body));
    let json = Object::new(&body)?;
    let (image_name, host): (String, _) = (json.get("Image")?, json.object("HostConfig")?);
    if image_name.is_empty() {
        return Err(json.error("Image", "it is missing").into());
    }
    let image = engine.images.inspect(&image_name).await?;
    check_platform(platform, &image_name)?;
    let manifest = images::manifest_descriptor(&image);
    let mut spec = Spec { image: image_name, image_id: image.id, ..Spec::default() };
    spec.config.image = image.reference;
    read_settings(&json, &image.config, &mut spec)?;
    spec.description["ImageManifestDescriptor"] = json!(manifest);
    if request.api_version < IPC_IS_PRIVATE && host.get::<String>("IpcMode")?.is_empty() {
        spec.config.shared_memory = SharedMemory::Shareable;
        spec.description["HostConfig"]["IpcMode"] = "shareable".into();
    }
    warnings.extend(machine::fit(&host, &mut spec.config, &engine.runtime_info())?);
    namespaces::resolve(engine, &host, &mut spec).await?;
    let declared = spec.description["Config"]["Volumes"].as_object();
    let declared = declared.map(|volumes| Vec::from_iter(volumes.keys().cloned())).unwrap_or_default();
    let mounts = mounts::read(engine, &host, &declared, request.api_version).await?;
    let networking = networking::read(engine, &json, &mut spec).await?;
    warnings.extend(without_effect(engine, &spec, &networking));

    mounts.create_sources()?;
    spec.config.mounts = mounts.others;
    spec.anonymous_volumes = mounts.inherited_anonymous;
    let new = NewContainer {
        name: request.parameter("name").to_owned(),
        spec,
        networking,
        volumes: mounts.volumes,
    };
    let id = engine.containers.create(new).await?;
    Ok(response::created(&Created { id, warnings }))
}

/// Returns a warning. Any other parent cgroup is refused, but users cannot stop buildx from sending this one.
fn discard_buildx_cgroup(body: &mut Value) -> Option<String> {
    body.pointer_mut("/HostConfig/CgroupParent").filter(|parent| **parent == BUILDX_CGROUP)?.take();
    Some("CgroupParent is discarded: all containers are in the cgroup of \"swarmd --cgroup-parent\"".into())
}

/// Warns of the settings that others override. Docker accepts them, and tools that copy a container send them.
fn without_effect(engine: &Engine, spec: &Spec, networking: &ContainerNetworking) -> Vec<String> {
    let (config, mut warnings) = (&spec.config, Vec::new());
    match networking
        .endpoints
        .first()
        .filter(|_| !networking.ports.is_empty())
        .map(|first| first.network.as_str())
    {
        Some("host") => {
            warnings.push("Published ports are ignored, since the container is on the host's network");
        }
        Some("none") => warnings.push("Published ports are ignored, since the container has no network"),
        _ => {}
    }

    let is_routed =
        |endpoint: &EndpointConfig| engine.networks.find(&endpoint.network).is_ok_and(|it| it.is_routed());
    let moves_port =
        |port: &PortBinding| port.host_ports.as_ref().is_some_and(|it| !it.contains(&port.container_port));
    if networking.ports.iter().any(moves_port)
        && !networking.endpoints.is_empty()
        && networking.endpoints.iter().all(is_routed)
    {
        warnings.push(
            "Host ports are ignored, since the network is routed: use the container's own address and port",
        );
    }

    let has_no_shm = config.host_ipc || spec.ipc_of.is_some() || config.shared_memory == SharedMemory::Absent;
    if has_no_shm && config.shm_bytes.is_some_and(|bytes| bytes != host_config::DEFAULT_SHM_BYTES) {
        warnings.push("ShmSize is ignored, since the container has no /dev/shm of its own");
    }
    warnings.into_iter().map(str::to_owned).collect()
}

/// Reads all settings that name no other object. `image` has the defaults.
pub fn read_settings(json: &Object<'_>, image: &Value, spec: &mut Spec) -> Result<(), read::Error> {
    let host = json.object("HostConfig")?;
    let shown_config = config::read(json, &Object::new(image)?, spec)?;
    host_config::read(&host, spec)?;
    resources::read_fixed(&host, &mut spec.config.resources)?;
    spec.description = json!({ "Config": shown_config, "HostConfig": host_config::describe(&host)? });
    resources::read(&host, spec)
}

/// swarmd keeps only the variant of an image that runs on this machine.
fn check_platform(wanted: Option<Platform>, image: &str) -> Result<(), Error> {
    let own = Platform::own();
    let Some(wanted) = wanted.filter(|it| it.os != own.os || it.architecture != own.architecture) else {
        return Ok(());
    };

    let message = format!(
        "image with reference {image} was found but its platform ({own}) does not match the specified platform ({wanted}): \
         swarmd runs only images for this machine"
    );
    Err(Error::new(StatusCode::NOT_FOUND, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(host: &Value) -> Result<Spec, String> {
        let (json, mut spec) = (json!({ "Cmd": ["true"], "HostConfig": host }), Spec::default());
        read_settings(&Object::new(&json).unwrap(), &Value::Null, &mut spec)
            .map_err(|error| error.to_string())?;
        Ok(spec)
    }

    #[test]
    fn zero_false_and_empty_lists_are_values() {
        let given = json!({
            "MemorySwappiness": 0, "MaskedPaths": [], "ReadonlyPaths": [], "Init": false, "PidsLimit": 9,
            "SecurityOpt": ["writable-cgroups=false"],
        });
        let mut spec = read(&given).unwrap();
        assert_eq!((spec.config.resources.swappiness, spec.config.writable_cgroups), (Some(0), Some(false)));
        assert_eq!([&spec.config.masked_paths, &spec.config.read_only_paths], [&Some(Vec::new()); 2]);
        assert_eq!(spec.description["HostConfig"]["Init"], false);
        for (update, expected) in [(json!({ "PidsLimit": null }), Some(9)), (json!({ "PidsLimit": 0 }), None)]
        {
            resources::read(&Object::new(&update).unwrap(), &mut spec).unwrap();
            assert_eq!(spec.config.resources.pids, expected);
        }
    }

    #[test]
    fn only_the_parent_cgroup_of_buildx_is_discarded_with_a_warning() {
        for (parent, is_accepted) in [("/docker/buildx", true), ("/docker", false)] {
            let mut body = json!({ "HostConfig": { "CgroupParent": parent } });
            assert_eq!(discard_buildx_cgroup(&mut body).is_some(), is_accepted);
            assert_eq!(read(&body["HostConfig"]).is_ok(), is_accepted);
        }
    }

    /// A field that [`read_settings`] ignored would leave the settings as they are.
    #[test]
    fn each_field_is_obeyed_or_refused_by_name() {
        let limit = json!([{ "Path": "/dev/sda", "Rate": 9, "Weight": 10 }]);
        let fields = [
            (
                "Memory MemoryReservation MemorySwap NanoCpus CpuShares CpuPeriod CpuQuota BlkioWeight ShmSize",
                json!(1000),
            ),
            (
                "CpuRealtimePeriod CpuRealtimeRuntime KernelMemoryTCP CpuCount CpuPercent IOMaximumIOps",
                json!(1),
            ),
            ("IOMaximumBandwidth MemorySwappiness PidsLimit OomScoreAdj", json!(1)),
            (
                "BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps",
                limit,
            ),
            ("OomKillDisable Init AutoRemove Privileged ReadonlyRootfs", json!(true)),
            (
                "CgroupParent CpusetCpus CpusetMems CgroupnsMode IpcMode Cgroup PidMode UTSMode Isolation",
                json!("host"),
            ),
            ("UsernsMode", json!("private")),
            (
                "DeviceCgroupRules CapAdd CapDrop DnsOptions DnsSearch ExtraHosts GroupAdd SecurityOpt",
                json!(["/a"]),
            ),
            ("MaskedPaths ReadonlyPaths", json!(["/a"])),
            ("Annotations StorageOpt Sysctls", json!({ "a": "b" })),
            ("Devices DeviceRequests Ulimits", json!([{ "Count": 1 }])),
            ("LogConfig RestartPolicy", json!({ "Type": "none", "Name": "always" })),
            ("ConsoleSize", json!([24, 80])),
        ];
        let effect = |spec: Spec| json!(Spec { description: Value::Null, ..spec });
        let plain = effect(read(&Value::Null).unwrap());
        for (names, value) in fields {
            for name in names.split(' ') {
                match read(&json!({ name: value })) {
                    Ok(spec) => assert_ne!(effect(spec), plain, "{name}"),
                    Err(error) => {
                        assert!(error.starts_with(&format!("invalid HostConfig.{name}: ")), "{error}");
                    }
                }
            }
        }
    }

    #[test]
    fn lifted_limits_are_shown_as_in_docker() {
        let mut spec = read(&json!({ "PidsLimit": -1, "CpuQuota": 5000 })).unwrap();
        assert_eq!(resources::describe(&spec).pids_limit, None);

        let update = json!({ "PidsLimit": -1, "CpuQuota": -1 });
        resources::update(&Object::new(&update).unwrap(), &mut spec).unwrap();

        let shown = resources::describe(&spec);
        assert_eq!((shown.pids_limit, shown.cpu_quota), (Some(0), -1));
        assert_eq!((spec.config.resources.pids, spec.config.resources.cpu_quota), (None, None));
    }

    #[test]
    fn a_weight_cannot_be_lifted() {
        let error = read(&json!({ "CpuShares": -1 })).unwrap_err();
        assert!(error.contains("invalid CPU shares"), "{error}");
    }
}
