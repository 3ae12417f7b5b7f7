//! Writes Docker's services as a Compose file.
//!
//! Each setting is taken out of the spec when it is written, so the settings that remain are those that the file lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::model::STACK_LABEL;
use serde_json::{Map, Value, json};

use super::snapshot::{self, Snapshot};
use super::{plan, resources};
use crate::import::{each_mut, items, text};

/// The path of an object in Docker's spec, that of one in the Compose file, and their keys as `Docker=compose`. A `~` marks a
/// duration.
const SETTINGS: &[(&str, &str, &str)] = &[
    ("", "deploy", "Labels=labels"),
    ("/Mode/Replicated", "deploy", "Replicas=replicas"),
    ("/EndpointSpec", "deploy", "Mode=endpoint_mode"),
    ("/UpdateConfig", "deploy.update_config", UPDATE),
    ("/RollbackConfig", "deploy.rollback_config", UPDATE),
    (
        "/TaskTemplate/RestartPolicy",
        "deploy.restart_policy",
        "Condition=condition Delay=~delay MaxAttempts=max_attempts Window=~window",
    ),
    (
        "/TaskTemplate/Placement",
        "deploy.placement",
        "Constraints=constraints MaxReplicas=max_replicas_per_node",
    ),
    ("/TaskTemplate/Resources/Limits", "deploy.resources.limits", "MemoryBytes=memory Pids=pids"),
    ("/TaskTemplate/Resources/Reservations", "deploy.resources.reservations", "MemoryBytes=memory"),
    ("/TaskTemplate/LogDriver", "logging", "Name=driver Options=options"),
    (
        CONTAINER,
        "",
        "Image=image Labels=labels Command=entrypoint Args=command Hostname=hostname Env=environment Dir=working_dir User=user \
         Groups=group_add Init=init TTY=tty OpenStdin=stdin_open ReadOnly=read_only StopSignal=stop_signal \
         StopGracePeriod=~stop_grace_period Sysctls=sysctls CapabilityAdd=cap_add CapabilityDrop=cap_drop OomScoreAdj=oom_score_adj",
    ),
    ("/TaskTemplate/ContainerSpec/DNSConfig", "", "Nameservers=dns Search=dns_search Options=dns_opt"),
    (
        "/TaskTemplate/ContainerSpec/Healthcheck",
        "healthcheck",
        "Test=test Interval=~interval Timeout=~timeout Retries=retries StartPeriod=~start_period StartInterval=~start_interval",
    ),
];
const UPDATE: &str = "Parallelism=parallelism Delay=~delay FailureAction=failure_action \
    Monitor=~monitor MaxFailureRatio=max_failure_ratio Order=order";
const NETWORK: &str = "Driver=driver Options=driver_opts Internal=internal Attachable=attachable EnableIPv6=enable_ipv6 Labels=labels";
const POOL: &str = "Subnet=subnet IPRange=ip_range Gateway=gateway AuxiliaryAddresses=aux_addresses";
const CONTAINER: &str = "/TaskTemplate/ContainerSpec";
/// A deploy sets these itself.
const IMPLIED: [&str; 8] = [
    "/Name",
    "/Labels/com.docker.stack.namespace",
    "/Labels/com.docker.stack.image",
    "/TaskTemplate/ContainerSpec/Labels/com.docker.stack.namespace",
    "/TaskTemplate/ContainerSpec/Isolation",
    "/TaskTemplate/Placement/Platforms",
    "/TaskTemplate/ForceUpdate",
    "/TaskTemplate/Runtime",
];

/// Returns the file for a stack or for a service without one, and the settings that it lacks.
pub fn write(docker: &Snapshot, unit: &str) -> Result<(String, Vec<String>)> {
    let mut project = Project { docker, unit, file: json!({ "name": unit.to_ascii_lowercase() }) };
    let mut left_out = Vec::new();
    for source in docker.services.iter().filter(|source| plan::unit(source) == unit) {
        let name = snapshot::name(source);
        let mut spec = plan::portable_spec(docker, source);
        let service = project.service(&mut spec);
        project.file["services"][project_key(unit, name)] = service;
        leaves(&spec, name, &mut left_out);
    }

    let text = without_nulls(project.file).to_string().replace('$', "$$");
    let options = compose::Options { working_directory: "/".into(), ..compose::Options::default() };
    let loaded = compose::load(&options, &BTreeMap::from([("/compose.yaml", text)]), &mut |_| {})?;
    Ok((loaded.to_yaml(), left_out))
}

struct Project<'a> {
    docker: &'a Snapshot,
    unit: &'a str,
    file: Value,
}

impl Project<'_> {
    fn service(&mut self, spec: &mut Value) -> Value {
        IMPLIED.iter().for_each(|pointer| _ = take(spec, pointer));
        let mut service = json!({ "deploy": { "restart_policy": { "condition": "any" } } });
        for (from, to, keys) in SETTINGS {
            let target = to.split_terminator('.').fold(&mut service, |object, key| &mut object[key]);
            rename(spec, from, target, keys);
        }
        add_deploy_settings(spec, &mut service["deploy"]);
        add_container_settings(spec, &mut service);
        service["ports"] = each(spec, "/EndpointSpec/Ports", |port| {
            renamed(
                port,
                "Name=name Protocol=protocol TargetPort=target PublishedPort=published PublishMode=mode",
            )
        });
        service["volumes"] = each(spec, &format!("{CONTAINER}/Mounts"), |mount| self.mount(mount));
        for (kind, section) in [("Secret", "secrets"), ("Config", "configs")] {
            service[section] =
                each(spec, &format!("{CONTAINER}/{kind}s"), |grant| self.grant(kind, section, grant));
        }
        each_mut(spec, "/TaskTemplate/Networks", |attachment| match text(&take(attachment, "/Target")) {
            mode @ ("host" | "bridge") => service["network_mode"] = mode.into(),
            name => service["networks"][self.network(name)] = renamed(attachment, "Aliases=aliases"),
        });
        if service["networks"].is_null() && service["network_mode"].is_null() {
            service["network_mode"] = "bridge".into();
        }
        service
    }

    /// Adds an object to a section of the file, and returns its key.
    fn declare(&mut self, section: &str, name: &str, mut object: Value) -> String {
        let key = project_key(self.unit, name)
            .replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "");
        take(&mut object, &format!("/labels/{STACK_LABEL}"));
        object["name"] = name.into();
        self.file[section][&key] = object;
        key
    }

    fn network(&mut self, name: &str) -> String {
        let own =
            self.docker.network_named(name).filter(|network| network["Labels"][STACK_LABEL] == self.unit);
        let network = own.map(resources::network_spec).map_or(json!({ "external": true }), |mut spec| {
            let mut network = renamed(&mut spec, NETWORK);
            network["ipam"]["config"] = each(&mut spec, "/IPAM/Config", |pool| renamed(pool, POOL));
            network
        });
        self.declare("networks", name, network)
    }

    fn mount(&mut self, source: &mut Value) -> Value {
        let mut mount = renamed(
            source,
            "Type=type Source=source Target=target ReadOnly=read_only Consistency=consistency",
        );
        rename(
            source,
            "/BindOptions",
            &mut mount["bind"],
            "Propagation=propagation CreateMountpoint=create_host_path",
        );
        rename(source, "/TmpfsOptions", &mut mount["tmpfs"], "SizeBytes=size Mode=mode");
        rename(source, "/VolumeOptions", &mut mount["volume"], "NoCopy=nocopy Subpath=subpath");
        if mount["type"] == "volume" && !text(&mount["source"]).is_empty() {
            let stack = take(source, &format!("/VolumeOptions/Labels/{STACK_LABEL}"));
            let is_external = stack.is_null() && source["VolumeOptions"]["DriverConfig"].is_null();
            let mut volume = json!({ "external": is_external });
            if !is_external {
                rename(source, "/VolumeOptions", &mut volume, "Labels=labels");
                rename(source, "/VolumeOptions/DriverConfig", &mut volume, "Name=driver Options=driver_opts");
            }
            mount["source"] = self.declare("volumes", text(&mount["source"]), volume).into();
        }
        mount
    }

    /// The stack's own configs are written out if they are text. Everything else is external, so that no secret reaches the file.
    fn grant(&mut self, kind: &str, section: &str, source: &mut Value) -> Value {
        let name = take(source, &format!("/{kind}Name"));
        let is_own = |config: &&Value| {
            kind == "Config"
                && config["Spec"]["Name"] == name
                && config["Spec"]["Labels"][STACK_LABEL] == self.unit
        };
        let written = self.docker.configs.iter().find(is_own).and_then(|config| {
            let spec = &config["Spec"];
            let data = STANDARD.decode(text(&spec["Data"])).ok()?;
            let content = String::from_utf8(data).ok()?;
            Some(json!({ "content": content, "labels": spec["Labels"], "template_driver": spec["Templating"]["Name"] }))
        });
        let key = self.declare(section, text(&name), written.unwrap_or(json!({ "external": true })));
        let mut grant = json!({ "source": key });
        rename(source, "/File", &mut grant, "Name=target UID=uid GID=gid");
        grant["mode"] = take(source, "/File/Mode").as_u64().map(|mode| format!("0{mode:o}")).into();
        grant
    }
}

fn add_deploy_settings(spec: &mut Value, deploy: &mut Value) {
    for (mode, word) in
        [("Global", "global"), ("ReplicatedJob", "replicated-job"), ("GlobalJob", "global-job")]
    {
        if spec["Mode"][mode].is_object() {
            deploy["mode"] = word.into();
        }
    }
    rename(spec, "/Mode/ReplicatedJob", deploy, "TotalCompletions=replicas");
    for (from, to) in [("Limits", "limits"), ("Reservations", "reservations")] {
        let nanos = take(spec, &format!("/TaskTemplate/Resources/{from}/NanoCPUs"));
        deploy["resources"][to]["cpus"] = nanos.as_f64().map(|nanos| nanos / 1e9).into();
    }
    deploy["placement"]["preferences"] = each(
        spec,
        "/TaskTemplate/Placement/Preferences",
        |it| json!({ "spread": take(it, "/Spread/SpreadDescriptor") }),
    );
}

fn add_container_settings(spec: &mut Value, service: &mut Value) {
    let hosts = take(spec, &format!("{CONTAINER}/Hosts"));
    let hosts = items(&hosts).iter().filter_map(|entry| text(entry).split_once(' '));
    service["extra_hosts"] = hosts
        .flat_map(|(address, names)| names.split_whitespace().map(move |name| format!("{name}={address}")))
        .collect();
    each_mut(spec, &format!("{CONTAINER}/Ulimits"), |limit| {
        service["ulimits"][text(&take(limit, "/Name"))] = renamed(limit, "Soft=soft Hard=hard");
    });
    if take(spec, &format!("{CONTAINER}/Privileges/NoNewPrivileges")) == true {
        service["security_opt"] = json!(["no-new-privileges"]);
    }
}

fn project_key<'a>(unit: &str, name: &'a str) -> &'a str {
    name.strip_prefix(unit).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name)
}

fn take(object: &mut Value, pointer: &str) -> Value {
    object.pointer_mut(pointer).map(Value::take).unwrap_or_default()
}

/// Moves the `keys` of the object at `pointer` to `target`.
fn rename(source: &mut Value, pointer: &str, target: &mut Value, keys: &str) {
    for (from, to) in keys.split_whitespace().filter_map(|pair| pair.split_once('=')) {
        let value = take(source, &format!("{pointer}/{from}"));
        match (to.strip_prefix('~'), value.as_u64()) {
            (Some(to), Some(nanos)) => target[to] = crate::units::exact(Duration::from_nanos(nanos)).into(),
            (None, _) if !value.is_null() => target[to] = value,
            _ => {}
        }
    }
}

fn renamed(source: &mut Value, keys: &str) -> Value {
    let mut target = json!({});
    rename(source, "", &mut target, keys);
    target
}

fn each(source: &mut Value, pointer: &str, mut convert: impl FnMut(&mut Value) -> Value) -> Value {
    let mut converted = Vec::new();
    each_mut(source, pointer, |item| converted.push(convert(item)));
    converted.into()
}

/// Drops the settings without a value. The attachment to a network stays even then.
fn without_nulls(value: Value) -> Value {
    let is_blank = |value: &Value| value.is_null() || *value == json!({}) || *value == json!([]);
    match value {
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        Value::Object(members) => {
            let cleaned = |(key, value)| (key, without_nulls(value));
            let members = members.into_iter().map(|(key, value)| match value {
                Value::Object(networks) if key == "networks" => {
                    (key, networks.into_iter().map(cleaned).collect())
                }
                value => cleaned((key, value)),
            });
            Map::from_iter(members.filter(|(_, value)| !is_blank(value))).into()
        }
        value => value,
    }
}

/// Adds the paths of the values that are set.
fn leaves(value: &Value, path: &str, paths: &mut Vec<String>) {
    match value {
        Value::Object(members) => {
            members.iter().for_each(|(key, value)| leaves(value, &format!("{path}.{key}"), paths));
        }
        Value::Array(items) => items.iter().for_each(|item| leaves(item, path, paths)),
        Value::Null | Value::Bool(false) => {}
        _ if *value == "" || *value == 0 => {}
        _ => paths.push(path.into()),
    }
}
