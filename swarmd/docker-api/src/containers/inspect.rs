//! Shows one container.

use std::path::Path;
use std::time::SystemTime;

use docker_json::timestamp;
use engine::Engine;
use engine::container::{Container, Spec, State, Status};
use engine::health::Health;
use engine::image::ImageDetails;
use engine::network::local::Link;
use serde_json::{Map, Value, json};

use super::{mounts, resources, task};
use crate::error::Error;
use crate::networks::endpoints::network_settings;
use crate::request::Request;
use crate::response::{self, Answer};

/// Docker's time for what has not happened.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub async fn inspect(engine: &Engine, container: &Container, request: Request) -> Answer {
    let (spec, program) = (&container.spec, program(container));
    let network = super::networks_of(engine, container).await;
    let mut shown = json!({
        "Id": container.id,
        "Name": format!("/{}", container.name),
        "Created": timestamp(container.created),
        "Path": program.first(),
        "Args": program.get(1..).unwrap_or_default(),
        "State": state(&container.state),
        "Image": spec.image_id,
        "RestartCount": container.state.restarts,
        "Platform": "linux",
        "MountLabel": "",
        "ProcessLabel": "",
        "ExecIDs": Some(engine.exec.exec_ids(&container.id)).filter(|ids| !ids.is_empty()),
        "Config": config(container),
        "HostConfig": host_config(spec),
        "Mounts": mounts::describe(engine, container),
        "NetworkSettings": network_settings(&network, &spec.exposed_ports),
    });
    if super::is_task(container) {
        task::describe(&spec.config, image(engine, container).await, &mut shown);
    }
    if !spec.links.is_empty() {
        shown["HostConfig"]["Links"] = links(engine, container).into();
    }
    add_applied(engine, &container.id, &mut shown).await;
    if request.flag("size") {
        add_sizes(engine, container, &mut shown).await?;
    }
    Ok(response::json(&shown))
}

/// The links on the default bridge as `/other:/container/alias`, with the current names, as Docker shows them.
fn links(engine: &Engine, container: &Container) -> Vec<String> {
    let shown = |link: &Link| {
        let other = engine.containers.find(&link.container).ok()?;
        Some(format!("/{}:/{}/{}", other.name, container.name, link.alias))
    };
    container.spec.links.iter().filter_map(shown).collect()
}

/// Adds what depends on the machine, and not on the request alone.
async fn add_applied(engine: &Engine, id: &str, shown: &mut Value) {
    let runtime = engine.runtime_info();
    shown["Driver"] = runtime.snapshotter.as_str().into();
    shown["GraphDriver"] = json!({ "Name": runtime.snapshotter, "Data": null });
    shown["HostConfig"]["Runtime"] = runtime.oci_runtime_name().into();
    // A container can be inspected while containerd is down, and while it is being removed.
    let Ok(applied) = engine.applied_settings(id).await else { return };
    let without_profile = if runtime.has_apparmor { "unconfined" } else { "" };
    shown["AppArmorProfile"] = applied.apparmor_profile.as_deref().unwrap_or(without_profile).into();
    shown["HostConfig"]["CgroupnsMode"] =
        if applied.has_cgroup_namespace { "private" } else { "host" }.into();
    shown["HostConfig"]["MaskedPaths"] = json!(applied.masked_paths);
    shown["HostConfig"]["ReadonlyPaths"] = json!(applied.read_only_paths);
    shown["LogPath"] = applied.log_file.unwrap_or_default().to_string_lossy().into();
    for (name, file) in
        [("HostsPath", "hosts"), ("HostnamePath", "hostname"), ("ResolvConfPath", "resolv.conf")]
    {
        let source = applied.sources.get(&Path::new("/etc").join(file));
        shown[name] = source.map(|source| source.to_string_lossy()).unwrap_or_default().into();
    }
}

pub async fn add_sizes(engine: &Engine, container: &Container, shown: &mut Value) -> Result<(), Error> {
    let written = engine.written_bytes(&container.id).await?;
    let image = image(engine, container).await.map_or(0, |image| image.size_bytes);
    (shown["SizeRw"], shown["SizeRootFs"]) = (written.into(), (written + image).into());
    Ok(())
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

pub fn host_config(spec: &Spec) -> Value {
    let mut shown = super::host_config::defaults();
    for (name, value) in spec.description["HostConfig"].as_object().into_iter().flatten() {
        shown[name] = value.clone();
    }
    resources::describe(spec, &mut shown);
    for (name, other) in
        [("NetworkMode", &spec.network_of), ("PidMode", &spec.pid_of), ("IpcMode", &spec.ipc_of)]
    {
        if let Some(other) = other {
            shown[name] = format!("container:{other}").into();
        }
    }
    shown
}

pub fn config(container: &Container) -> Value {
    let (spec, config) = (&container.spec, &container.spec.config);
    let exposed = Map::from_iter(spec.exposed_ports.iter().map(|port| (port.clone(), json!({}))));
    let mut shown = json!({
        "Hostname": config.hostname,
        "Domainname": config.domainname,
        "User": config.user,
        "AttachStdin": false,
        "AttachStdout": false,
        "AttachStderr": false,
        "Tty": config.tty,
        "OpenStdin": config.open_stdin,
        "StdinOnce": config.stdin_once,
        "Env": config.env,
        "Cmd": config.args,
        "Entrypoint": null,
        "OnBuild": null,
        "Volumes": null,
        "Image": spec.image,
        "WorkingDir": config.dir,
        "Labels": config.labels,
        "ExposedPorts": Some(exposed).filter(|ports| !ports.is_empty()),
    });
    for (name, value) in spec.description["Config"].as_object().into_iter().flatten() {
        shown[name] = value.clone();
    }
    shown
}

fn state(state: &State) -> Value {
    let time = |time: Option<SystemTime>| time.map_or_else(|| NEVER.to_owned(), timestamp);
    let mut shown = json!({
        "Status": status_word(state.status),
        "Running": state.status.is_active(),
        "Paused": state.status == Status::Paused,
        "Restarting": state.status == Status::Restarting,
        "Dead": state.status == Status::Dead,
        "OOMKilled": state.oom_killed,
        "Pid": state.pid,
        "ExitCode": if state.status.has_process() { 0 } else { state.exit_code },
        "Error": state.error,
        "StartedAt": time(state.started),
        "FinishedAt": time(state.finished),
    });
    if let Some(checked) = &state.health {
        shown["Health"] = health(checked, state.status);
    }
    shown
}

pub fn health_word(health: &Health, status: Status) -> &'static str {
    if status == Status::Running { health.status.as_str() } else { "unhealthy" }
}

fn health(health: &Health, status: Status) -> Value {
    let probes = health.probes.iter().map(|probe| {
        let code = probe.exit_code.map_or(-1, i64::from);
        json!({ "Start": timestamp(probe.start), "End": timestamp(probe.end), "ExitCode": code, "Output": probe.output })
    });
    json!({ "Status": health_word(health, status), "FailingStreak": health.failing_streak, "Log": Vec::from_iter(probes) })
}
