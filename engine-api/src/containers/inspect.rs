//! Shows one container.

use std::time::SystemTime;

use docker_json::timestamp;
use engine::local::Local;
use engine::local::containers::{Container, Health, Spec, State, Status};
use engine::local::images::ImageDetails;
use proto::log_driver::canonical_name;
use serde_json::{Map, Value, json};

use super::{mounts, resources};
use crate::error::Error;
use crate::networks::endpoints::network_settings;
use crate::request::Request;
use crate::response::{self, Answer};

/// Docker's time for what has not happened.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub async fn inspect(local: &Local, container: &Container, request: Request) -> Answer {
    let (spec, program) = (&container.spec, program(container));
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
        "ExecIDs": Some(local.processes.exec_ids(&container.id)).filter(|ids| !ids.is_empty()),
        "Config": config(container),
        "HostConfig": host_config(spec),
        "Mounts": mounts::describe(local, container),
        "NetworkSettings": network_settings(&super::networks_of(local, container).await, &spec.exposed_ports),
    });
    if super::is_task(container) {
        shown["Image"] = image(local, container).await.map(|image| image.id).unwrap_or_default().into();
        shown["Config"]["Hostname"] = spec
            .config
            .env
            .iter()
            .find_map(|variable| variable.strip_prefix("HOSTNAME="))
            .unwrap_or_default()
            .into();
        shown["HostConfig"]["NetworkMode"] = "default".into();
        shown["HostConfig"]["LogConfig"] =
            json!({ "Type": canonical_name(&spec.config.log_driver), "Config": spec.config.log_options });
    }
    if request.flag("size") {
        add_sizes(local, container, &mut shown).await?;
    }
    Ok(response::json(&shown))
}

pub async fn add_sizes(local: &Local, container: &Container, shown: &mut Value) -> Result<(), Error> {
    let written = local.containers.written_bytes(&container.id).await?;
    let image = image(local, container).await.map_or(0, |image| image.size_bytes);
    (shown["SizeRw"], shown["SizeRootFs"]) = (written.into(), (written + image).into());
    Ok(())
}

/// A task knows its image only by the name. That has a digest, unless the registry could not be asked.
async fn image(local: &Local, container: &Container) -> Option<ImageDetails> {
    let spec = &container.spec;
    local.images.inspect(if super::is_task(container) { &spec.image } else { &spec.image_id }).await.ok()
}

/// The id of an image is its digest. Empty for a task whose image has none.
pub fn image_id(spec: &Spec) -> &str {
    let digest = spec.image.split_once('@').filter(|_| spec.image_id.is_empty());
    digest.map_or(spec.image_id.as_str(), |(_, digest)| digest)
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
    let mut shown = spec.description["HostConfig"].clone();
    resources::describe(spec, &mut shown);
    if let Some(other) = &spec.network_of {
        shown["NetworkMode"] = format!("container:{other}").into();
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
        "Tty": config.tty,
        "OpenStdin": config.open_stdin,
        "StdinOnce": config.stdin_once,
        "Env": config.env,
        "Cmd": config.args,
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
