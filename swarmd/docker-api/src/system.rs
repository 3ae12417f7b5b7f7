//! Describes the daemon and its machine, and looks images up in their registries.

mod machine;

use std::collections::BTreeSet;
use std::time::SystemTime;

use engine::Engine;
use engine::container::Status;
use http::{HeaderValue, header};
use proto::local::info_response::State;
use proto::local::{InfoRequest, InfoResponse, ListImagesRequest, ResolveImageRequest};
use proto::model::Node;
use serde_json::{Value, json};

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer, Response};
use crate::{architecture, containers, images, swarm, version, volumes};

/// A proxy must not answer for a daemon that is down.
pub fn ping() -> Response {
    let mut response = response::text("OK");
    response.headers_mut().extend([
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store, must-revalidate")),
        (header::PRAGMA, HeaderValue::from_static("no-cache")),
    ]);
    response
}

pub async fn version(daemon: &Daemon, engine: &Engine) -> Answer {
    let info = daemon.node().info(InfoRequest {}).await?.into_inner();
    let runtime = engine.runtime_info();
    let oci = runtime.oci_runtime_version().await;
    let mut details = json!({
        "ApiVersion": version::NEWEST.to_string(),
        "MinAPIVersion": version::OLDEST.to_string(),
        "Os": info.os,
        "Arch": architecture::go_name(&info.architecture),
        "KernelVersion": info.kernel_version,
        "GitCommit": "",
        "GoVersion": "",
        "BuildTime": "",
    });
    let mut own = details.clone();
    own["Experimental"] = "false".into();
    // Clients look for the daemon's details under Docker's name.
    details["Components"] = json!([
        { "Name": "Engine", "Version": info.version, "Details": own },
        { "Name": "swarmd", "Version": info.version },
        { "Name": "containerd", "Version": info.containerd_version },
        { "Name": runtime.oci_runtime_name(), "Version": oci.version, "Details": { "GitCommit": oci.commit } },
    ]);
    details["Platform"] = json!({ "Name": "swarmd" });
    details["Version"] = info.version.into();
    Ok(response::json(&details))
}

pub async fn disk_usage(engine: &Engine) -> Answer {
    let (images, containers, volumes) = tokio::try_join!(
        images::disk_usage(engine),
        containers::disk_usage(engine),
        volumes::disk_usage(engine)
    )?;
    let bytes = images::layers_size(engine).await?;
    let usage = json!({ "LayersSize": bytes, "Images": images, "Containers": containers, "Volumes": volumes, "BuildCache": [] });
    Ok(response::json(&usage))
}

pub async fn info(daemon: &Daemon, engine: &Engine) -> Answer {
    let containers = containers::all(engine).await?;
    let count = |status| containers.iter().filter(|container| container.state.status == status).count();
    let (running, paused) = (count(Status::Running), count(Status::Paused));
    let info = daemon.node().info(InfoRequest {}).await?.into_inner();
    let names = daemon.node().list_images(ListImagesRequest {}).await?.into_inner().images;
    let images = BTreeSet::from_iter(names.into_iter().map(|image| image.digest));
    let mut shown = json!({
        "ID": engine_id(&info.data_root),
        "Name": info.hostname,
        "ServerVersion": info.version,
        "OSType": info.os,
        "Architecture": info.architecture,
        "KernelVersion": info.kernel_version,
        "NCPU": info.nano_cpus / 1_000_000_000,
        "MemTotal": info.memory_bytes,
        "DockerRootDir": info.data_root,
        "Containers": containers.len(),
        "ContainersRunning": running,
        "ContainersPaused": paused,
        "ContainersStopped": containers.len() - running - paused,
        "LoggingDriver": "json-file",
        "LiveRestoreEnabled": true,
        "ContainerdCommit": { "ID": info.containerd_version },
        "Debug": tracing::enabled!(tracing::Level::DEBUG),
        "ExperimentalBuild": false,
        "Isolation": "",
        "Plugins": {
            "Volume": ["local"],
            "Network": ["bridge", "host", "ipvlan", "macvlan", "null", "overlay"],
            "Authorization": null,
            "Log": proto::log_driver::DRIVERS,
        },
        "Images": images.len(),
        "Labels": info.labels,
        // Older clients look their login for Docker Hub up under this name.
        "IndexServerAddress": "https://index.docker.io/v1/",
        "SystemTime": docker_json::timestamp(SystemTime::now()),
        "Warnings": Vec::from_iter(info.warnings.iter().map(|warning| format!("WARNING: {warning}"))),
    });
    shown["Swarm"] = membership(daemon, &info).await?;
    machine::describe(&engine.runtime_info(), &mut shown).await;
    Ok(response::json(&shown))
}

/// An id that stays over restarts and swarms, and differs between the daemons of one machine.
fn engine_id(data_root: &str) -> String {
    let machine = std::fs::read("/etc/machine-id").unwrap_or_default();
    let hash = ring::digest::digest(&ring::digest::SHA256, &[&machine[..], data_root.as_bytes()].concat());
    hash.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

async fn membership(daemon: &Daemon, info: &InfoResponse) -> Result<Value, Error> {
    let state = match info.state() {
        State::Inactive => "inactive",
        State::Pending => "pending",
        State::Active => "active",
        State::Error => "error",
        State::Locked => "locked",
    };
    let mut json = json!({
        "NodeID": info.node_id,
        "NodeAddr": info.node_addr,
        "LocalNodeState": state,
        "ControlAvailable": info.control_available,
        "Error": info.error,
    });
    let mut nodes = Vec::new();
    if info.control_available {
        nodes = daemon.list::<Node>(Default::default()).await?;
        json["Cluster"] = swarm::describe(&daemon.cluster().await?);
        json["Cluster"].as_object_mut().map(|cluster| cluster.remove("JoinTokens"));
        (json["Nodes"], json["Managers"]) = (info.nodes.into(), info.managers.into());
    }
    // A worker knows only the addresses of the managers.
    let manager = |addr: &String| {
        let node =
            nodes.iter().find(|node| node.manager.as_ref().is_some_and(|manager| manager.addr == *addr));
        json!({ "NodeID": node.map_or("", |node| node.id.as_str()), "Addr": addr })
    };
    json["RemoteManagers"] = info.manager_addrs.iter().map(manager).collect();
    Ok(json)
}

pub async fn distribution(daemon: &Daemon, image: &str, request: Request) -> Answer {
    let request =
        ResolveImageRequest { image: image.to_owned(), registry_auth: request.registry_auth().to_owned() };
    let image = daemon.node().resolve_image(request).await?.into_inner();
    let platforms = image
        .platforms
        .iter()
        .map(|platform| json!({ "architecture": platform.architecture, "os": platform.os }));
    Ok(response::json(
        &json!({ "Descriptor": { "digest": image.digest }, "Platforms": Vec::from_iter(platforms) }),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_is_never_cached() {
        assert!(ping().headers()[header::CACHE_CONTROL].to_str().unwrap().contains("no-store"));
    }
}
