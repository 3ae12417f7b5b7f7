//! Describes the daemon and its machine, and looks images up in their registries.

pub mod disk_usage;
mod machine;

use std::collections::BTreeSet;
use std::time::SystemTime;

use docker_json::answer::image::{Descriptor, Distribution, Platform};
use docker_json::answer::system as json;
use engine::Engine;
use engine::container::Status;
use http::{HeaderValue, StatusCode, header};
use proto::local::info_response::State;
use proto::local::{InfoRequest, InfoResponse, ListImagesRequest, ResolveImageRequest};
use proto::model::{Node, SwarmImage};

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer, Response};
use crate::{architecture, containers, older_versions, swarm, version};

/// A proxy must not answer for a daemon that is down.
pub fn ping() -> Response {
    let mut response = response::text("OK");
    response.headers_mut().extend([
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store, must-revalidate")),
        (header::PRAGMA, HeaderValue::from_static("no-cache")),
    ]);
    response
}

/// Docker's client hides the commands that the node's role rules out. Without an answer of the node, it shows all.
pub async fn ping_with_role(daemon: &Daemon) -> Response {
    let mut response = ping();
    let Ok(info) = daemon.node().info(InfoRequest::QUICK).await else { return response };

    let info = info.into_inner();
    let role = match info.state() {
        State::Active if info.control_available => "active/manager",
        State::Active => "active/worker",
        other => state_word(other),
    };
    response.headers_mut().insert("swarm", HeaderValue::from_static(role));
    response
}

pub async fn version(daemon: &Daemon, engine: &Engine) -> Answer {
    let info = daemon.node().info(InfoRequest::QUICK).await?.into_inner();
    let runtime = engine.runtime_info();
    let oci = runtime.oci_runtime_version().await;
    let details = json::VersionDetails {
        api_version: version::NEWEST.to_string(),
        min_api_version: version::OLDEST.to_string(),
        os: info.os,
        arch: architecture::go_name(&info.architecture).into(),
        kernel_version: info.kernel_version,
        ..json::VersionDetails::default()
    };
    let of_engine = json::ComponentDetails {
        engine: Some(details.clone()),
        experimental: "false".into(),
        git_commit: None,
    };
    let of_runtime = json::ComponentDetails { git_commit: Some(oci.commit), ..Default::default() };
    let component = |name: &str, version: &str, details| json::Component {
        name: name.into(),
        version: version.into(),
        details,
    };
    let components = vec![
        // Clients look for the daemon's details under Docker's name.
        component("Engine", version::DOCKER_RELEASE, Some(of_engine)),
        component("swarmd", &info.version, None),
        component("containerd", &info.containerd_version, None),
        component(runtime.oci_runtime_name(), &oci.version, Some(of_runtime)),
    ];
    let platform = json::Platform { name: "swarmd".into() };
    Ok(response::json(&json::Version {
        details,
        platform,
        version: version::DOCKER_RELEASE.into(),
        components,
    }))
}

pub async fn info(daemon: &Daemon, engine: &Engine, request: Request) -> Answer {
    let containers = containers::all(engine).await?;
    let count = |status| containers.iter().filter(|container| container.state.status == status).count();
    let (running, paused) = (count(Status::Running), count(Status::Paused));
    let info = daemon.node().info(InfoRequest::FULL).await?.into_inner();
    let names = daemon.node().list_images(ListImagesRequest {}).await?.into_inner().images;
    let images = BTreeSet::from_iter(names.into_iter().map(|image| image.digest));
    let shown = json::Info {
        machine: machine::describe(&engine.runtime_info()).await,
        swarm: membership(daemon, &info).await,
        id: engine_id(&info.data_root),
        name: info.hostname,
        server_version: version::DOCKER_RELEASE.into(),
        os_type: info.os,
        architecture: info.architecture,
        kernel_version: info.kernel_version,
        cpus: info.nano_cpus / 1_000_000_000,
        mem_total: info.memory_bytes,
        docker_root_dir: info.data_root,
        containers: containers.len(),
        containers_running: running,
        containers_paused: paused,
        containers_stopped: containers.len() - running - paused,
        images: images.len(),
        logging_driver: "json-file".into(),
        live_restore_enabled: true,
        containerd_commit: json::Commit { id: info.containerd_version },
        debug: tracing::enabled!(tracing::Level::DEBUG),
        experimental_build: false,
        isolation: String::new(),
        plugins: json::Plugins {
            volume: vec!["local".into()],
            network: ["bridge", "host", "ipvlan", "macvlan", "null", "overlay"].map(String::from).into(),
            authorization: None,
            log: proto::log_driver::DRIVERS.map(String::from).into(),
        },
        labels: info.labels,
        // Older clients look their login for Docker Hub up under this name.
        index_server_address: "https://index.docker.io/v1/".into(),
        system_time: docker_json::timestamp(SystemTime::now()),
        warnings: info.warnings.iter().map(|warning| format!("WARNING: {warning}")).collect(),
    };
    Ok(response::json(&older_versions::info(shown, request.api_version)))
}

/// An id that stays over restarts and swarms, and differs between the daemons of one machine.
fn engine_id(data_root: &str) -> String {
    let machine = std::fs::read("/etc/machine-id").unwrap_or_default();
    let hash = ring::digest::digest(&ring::digest::SHA256, &[&machine[..], data_root.as_bytes()].concat());
    hash.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn state_word(state: State) -> &'static str {
    match state {
        State::Inactive => "inactive",
        State::Pending => "pending",
        State::Active => "active",
        State::Error => "error",
        State::Locked => "locked",
    }
}

/// Never fails, since scripts poll it while the node changes its role.
async fn membership(daemon: &Daemon, info: &InfoResponse) -> json::Membership {
    let mut shown = json::Membership {
        node_id: info.node_id.clone(),
        node_addr: info.node_addr.clone(),
        local_node_state: state_word(info.state()).into(),
        control_available: info.control_available,
        error: info.error.clone(),
        ..json::Membership::default()
    };
    let mut nodes = Vec::new();
    if info.control_available {
        match tokio::try_join!(daemon.list::<Node>(Default::default()), daemon.cluster()) {
            Ok((listed, cluster)) => {
                nodes = listed;
                shown.cluster = Some(swarm::describe(&cluster));
                shown.nodes = Some(info.nodes);
                shown.managers = Some(info.managers);
            }
            Err(error) if shown.error.is_empty() => shown.error = error.message,
            // The node's own error is closer to the cause.
            Err(_) => {}
        }
    }
    // A worker knows only the addresses of the managers.
    let manager = |addr: &String| {
        let node =
            nodes.iter().find(|node| node.manager.as_ref().is_some_and(|manager| manager.addr == *addr));
        json::RemoteManager {
            node_id: node.map(|node| node.id.to_string()).unwrap_or_default(),
            addr: addr.clone(),
        }
    };
    shown.remote_managers = info.manager_addrs.iter().map(manager).collect();
    shown
}

fn failed_lookup(status: tonic::Status) -> Error {
    let is_unknown = status.metadata().contains_key(SwarmImage::UNKNOWN_TO_REGISTRY);
    if is_unknown { Error::new(StatusCode::NOT_FOUND, status.message()) } else { status.into() }
}

pub async fn distribution(daemon: &Daemon, image: &str, request: Request) -> Answer {
    let request = ResolveImageRequest {
        image: image.to_owned(),
        registry_auth: request.registry_auth().to_owned(),
        digest_only: false,
    };
    let image = daemon.node().resolve_image(request).await.map_err(failed_lookup)?.into_inner();
    let platforms = image.platforms.into_iter().map(|platform| Platform {
        architecture: platform.architecture,
        os: platform.os,
        ..Platform::default()
    });
    Ok(response::json(&Distribution {
        descriptor: Descriptor { digest: image.digest },
        platforms: platforms.collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_is_never_cached() {
        assert!(ping().headers()[header::CACHE_CONTROL].to_str().unwrap().contains("no-store"));
    }

    #[tokio::test]
    async fn a_manager_that_does_not_answer_is_reported_in_the_membership() {
        let socket = std::path::PathBuf::from("/nonexistent/swarmd.sock");
        let manager = swarm_client::transport(swarm_client::socket::connect_lazily(socket.clone()));
        let info =
            InfoResponse { state: State::Active.into(), control_available: true, ..Default::default() };

        let shown = membership(&Daemon::new(socket, manager), &info).await;

        assert_eq!(shown.local_node_state, "active");
        assert!(!shown.error.is_empty() && shown.cluster.is_none(), "{shown:?}");
    }
}
