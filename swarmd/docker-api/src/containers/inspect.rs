//! Shows one container.

use std::path::Path;
use std::time::SystemTime;

use docker_json::answer::common::{self, Empty};
use docker_json::answer::image::ManifestDescriptor;
use docker_json::answer::{container as json, to_value};
use docker_json::{NEVER, non_empty, timestamp};
use engine::Engine;
use engine::container::{Container, Spec, State, Status};
use engine::health::Health;
use engine::image::ImageDetails;
use engine::network::local::{BRIDGE, ContainerState};
use http::header::USER_AGENT;
use serde_json::Value;

use super::{exposed_ports, links, mounts, resources, task};
use crate::error::Error;
use crate::networks::endpoints::network_settings;
use crate::older_versions;
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn inspect(engine: &Engine, container: &Container, request: Request) -> Answer {
    let (spec, program) = (&container.spec, program(container));
    let network = super::networks_of(engine, container).await;
    let mut shown = json::Container {
        id: container.id.clone(),
        name: format!("/{}", container.name),
        created: timestamp(container.created),
        path: program.first().map(ToString::to_string),
        args: program.iter().skip(1).map(ToString::to_string).collect(),
        state: state(&container.state),
        image: spec.image_id.clone(),
        restart_count: container.state.restarts,
        platform: "linux".into(),
        exec_ids: non_empty(engine.exec.exec_ids(&container.id)),
        config: config(container),
        mounts: mounts::describe(engine, container),
        network_settings: network_settings(&network, &exposed_ports::single(&spec.exposed_ports)),
        image_manifest: image_manifest(spec),
        ..json::Container::default()
    };
    if super::is_task(container) {
        let requested = task::host_config(&spec.config, &shown.network_settings.ports);
        shown.host_config = with_current_settings(&to_value(requested), spec);
        task::complete(&mut shown, image(engine, container).await);
        if let Ok(Some(check)) = engine.tasks.health_check(&container.id).await {
            shown.config.requested.healthcheck = Some(task::health_check(&check));
        }
    } else {
        shown.host_config = host_config(spec);
        shown.config.mac_address =
            chosen_mac(engine, &shown.host_config.network_mode, &network).unwrap_or_default();
    }
    if !spec.links.is_empty() {
        shown.host_config.links = Some(links::describe(engine, container));
    }
    // A released swarmctl, which names no user agent, cannot read the -1 of a lifted quota.
    if !request.headers.contains_key(USER_AGENT) {
        let quota = &mut shown.host_config.resources.cpu_quota;
        *quota = (*quota).max(0);
    }
    add_applied(engine, &container.id, &mut shown).await;
    if request.flag("size") {
        shown.sizes = sizes(engine, container).await?;
    }
    Ok(response::json(&older_versions::container(shown, request.api_version)))
}

/// The MAC address that the client has chosen on the container's main network.
fn chosen_mac(engine: &Engine, mode: &str, network: &ContainerState) -> Option<String> {
    let main = if mode == "default" { BRIDGE } else { mode };
    let endpoint = network.endpoints.iter().find(|it| engine.networks.is_same(&it.config.network, main))?;
    endpoint.config.mac.map(|mac| mac.to_string())
}

/// `None` for a task, and for a container that an earlier release has created.
pub fn image_manifest(spec: &Spec) -> Option<ManifestDescriptor> {
    serde_json::from_value(spec.description.get("ImageManifestDescriptor")?.clone()).ok()
}

/// Adds what depends on the machine, and not on the request alone.
async fn add_applied(engine: &Engine, id: &str, shown: &mut json::Container) {
    let runtime = engine.runtime_info();
    shown.driver.clone_from(&runtime.snapshotter);
    shown.graph_driver.name.clone_from(&runtime.snapshotter);
    shown.host_config.runtime = runtime.oci_runtime_name().into();
    // A container can be inspected while containerd is down, and while it is being removed.
    let Ok(applied) = engine.applied_settings(id).await else { return };
    let without_profile = if runtime.has_apparmor { "unconfined" } else { "" };
    shown.app_armor_profile = applied.apparmor_profile.as_deref().unwrap_or(without_profile).into();
    shown.process_label = applied.process_label.unwrap_or_default();
    shown.mount_label = applied.mount_label.unwrap_or_default();
    shown.host_config.cgroupns_mode = if applied.has_cgroup_namespace { "private" } else { "host" }.into();
    shown.host_config.masked_paths = applied.masked_paths;
    shown.host_config.readonly_paths = applied.read_only_paths;
    shown.log_path = applied.log_file.unwrap_or_default().to_string_lossy().into();
    let source_of = |file| applied.sources.get(Path::new(file)).map(|source| source.to_string_lossy().into());
    shown.hosts_path = source_of("/etc/hosts").unwrap_or_default();
    shown.hostname_path = source_of("/etc/hostname").unwrap_or_default();
    shown.resolv_conf_path = source_of("/etc/resolv.conf").unwrap_or_default();
}

pub async fn sizes(engine: &Engine, container: &Container) -> Result<json::Sizes, Error> {
    let written = engine.written_bytes(&container.id).await?;
    let image = image(engine, container).await.map_or(0, |image| image.size_bytes);
    Ok(json::Sizes { written: Some(written), with_image: Some(written + image) })
}

/// A task knows its image by the reference that was pulled.
async fn image(engine: &Engine, container: &Container) -> Option<ImageDetails> {
    let spec = &container.spec;
    engine
        .images
        .inspect(if super::is_task(container) { &spec.config.image } else { &spec.image_id })
        .await
        .ok()
}

/// The program and its arguments.
pub fn program(container: &Container) -> Vec<&str> {
    let config = &container.spec.config;
    config.command.iter().chain(&config.args).map(String::as_str).collect()
}

pub fn status_word(status: Status) -> &'static str {
    match status {
        Status::Created => "created",
        Status::Running => "running",
        Status::Paused => "paused",
        Status::Restarting => "restarting",
        Status::Exited => "exited",
        Status::Removing | Status::Removed => "removing",
        Status::Dead => "dead",
    }
}

pub fn host_config(spec: &Spec) -> json::HostConfig {
    with_current_settings(&spec.description["HostConfig"], spec)
}

/// `requested` is the `HostConfig` with which the container was created. Its types were checked then.
fn with_current_settings(requested: &Value, spec: &Spec) -> json::HostConfig {
    let mut all = super::host_config::defaults();
    for (name, value) in requested.as_object().into_iter().flatten() {
        all[name] = value.clone();
    }
    let mut shown: json::HostConfig = serde_json::from_value(all).unwrap_or_default();
    shown.resources = resources::describe(spec);
    for (mode, other) in [
        (&mut shown.network_mode, &spec.network_of),
        (&mut shown.pid_mode, &spec.pid_of),
        (&mut shown.ipc_mode, &spec.ipc_of),
    ] {
        if let Some(other) = other {
            *mode = format!("container:{other}");
        }
    }
    shown
}

pub fn config(container: &Container) -> json::Config {
    let spec = &container.spec;
    let config = &spec.config;
    // No client has sent the settings of a task.
    let requested = serde_json::from_value(spec.description["Config"].clone()).unwrap_or_else(|_| {
        json::RequestedConfig {
            cmd: Some(config.args.clone()),
            stop_signal: config.stop_signal.map(|signal| signal.to_string()),
            ..json::RequestedConfig::default()
        }
    });
    let exposed = exposed_ports::single(&spec.exposed_ports);

    json::Config {
        requested,
        mac_address: String::new(),
        hostname: config.hostname.clone(),
        domainname: config.domainname.clone(),
        user: config.user.clone(),
        exposed_ports: non_empty(exposed.into_iter().map(|port| (port, Empty {})).collect()),
        tty: config.tty,
        open_stdin: config.open_stdin,
        stdin_once: config.stdin_once,
        env: config.env.clone(),
        image: spec.image.clone(),
        working_dir: config.dir.clone(),
        labels: config.labels.clone(),
    }
}

fn state(state: &State) -> json::State {
    let time = |time: Option<SystemTime>| time.map_or_else(|| NEVER.to_owned(), timestamp);
    json::State {
        status: status_word(state.status).into(),
        running: state.status.is_active(),
        paused: state.status == Status::Paused,
        restarting: state.status == Status::Restarting,
        oom_killed: state.oom_killed,
        dead: state.status == Status::Dead,
        pid: state.pid,
        exit_code: if state.status.has_process() { 0 } else { state.exit_code },
        error: state.error.clone(),
        started_at: time(state.started),
        finished_at: time(state.finished),
        health: state.health.as_ref().map(|checked| health(checked, state.status)),
    }
}

pub fn health_word(health: &Health, status: Status) -> &'static str {
    if status == Status::Running { health.status.as_str() } else { "unhealthy" }
}

fn health(health: &Health, status: Status) -> common::Health {
    let probes = health.probes.iter().map(|probe| common::Probe {
        start: timestamp(probe.start),
        end: timestamp(probe.end),
        exit_code: probe.exit_code.map_or(-1, i64::from),
        output: probe.output.clone(),
    });
    common::Health {
        status: health_word(health, status).into(),
        failing_streak: health.failing_streak,
        log: probes.collect(),
    }
}
