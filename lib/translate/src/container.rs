//! Translates the keys of a service that concern only its container.

use compose::Node;
use proto::model::template::Example;
use proto::model::{
    Annotations, AppArmorMode, ContainerSpec, Device, DnsConfig, HealthCheck, HealthTest, Privileges,
    Seccomp, SeccompMode, Spelled, Ulimit,
};

use super::{Context, Result, amount, hooks, is_set, names, namespaces, parse, parsed};

pub(super) fn spec(context: &mut Context<'_>, key: &str, service: &Node) -> Result<ContainerSpec> {
    let text = |key| service.text_of(key).unwrap_or_default().to_owned();
    let mut variables = service.pairs_of("environment");
    // The task gets these from secrets.
    context.project.secret_variables(key).for_each(|(name, _)| _ = variables.remove(name));
    let variables = variables.into_iter();
    let hosts = service.items("extra_hosts").iter().map(|entry| {
        let (host, address) = entry.text().and_then(|text| text.split_once('=')).unwrap_or_default();
        parse(entry, &format!("{address} {host}"), "an IP address and a name")
    });
    let pids = service.at(&["deploy", "resources", "limits", "pids"]).or(service.get("pids_limit"));
    Ok(ContainerSpec {
        image: names::image(context.stack, key, service),
        labels: context.labels(Some(service)).into(),
        command: entrypoint(service),
        args: service.texts_of("command"),
        env: variables.map(|(name, value)| escape_braces(format!("{name}={value}"))).collect(),
        dir: text("working_dir"),
        user: text("user"),
        groups: service.texts_of("group_add"),
        init: service.bool_of("init"),
        tty: is_set(service, "tty"),
        open_stdin: is_set(service, "stdin_open"),
        stop_signal: parsed(service, "stop_signal", "a signal such as SIGTERM")?,
        stop_grace_period: service.duration_of("stop_grace_period"),
        health_check: service.get("healthcheck").map(health_check).transpose()?.map(Box::new),
        hostname: text("hostname"),
        hosts: hosts.collect::<Result<_>>()?,
        dns: dns(service)?.map(Box::new),
        read_only: is_set(service, "read_only"),
        privileged: is_set(service, "privileged"),
        privileges: privileges(context, service)?.map(Box::new),
        devices: devices(service)?,
        capability_add: service.filled_texts_of("cap_add"),
        capability_drop: service.filled_texts_of("cap_drop"),
        sysctls: service.pairs_of("sysctls"),
        ulimits: service.entries("ulimits").map(ulimit).collect(),
        pids_limit: pids.and_then(Node::integer).unwrap_or_default(),
        oom_score_adj: service.integer_of("oom_score_adj").unwrap_or_default(),
        pid: namespaces::pid(context, service)?,
        ipc: namespaces::ipc(context, key, service)?,
        post_start: hooks::in_container(service, "post_start")?,
        pre_stop: hooks::in_container(service, "pre_stop")?,
        mounts: Vec::new(),
        data_references: Vec::new(),
        registry_auth: None,
    })
}

/// An empty entrypoint removes that of the image, for which a spec has one empty word.
fn entrypoint(service: &Node) -> Vec<String> {
    match service.texts_of("entrypoint") {
        words if words.is_empty() && service.get("entrypoint").is_some_and(|node| !node.is_null()) => {
            vec![String::new()]
        }
        words => words,
    }
}

/// A swarm fills in placeholders such as `{{.Task.Slot}}`. Any other template is meant for the program.
pub(super) fn escape_braces(entry: String) -> String {
    let example = Example { service: &Annotations::default(), is_global: false };
    let is_for_swarm = || {
        let (_, errors) =
            example.expand_container(&ContainerSpec { env: vec![entry.clone()], ..Default::default() });
        errors.is_empty()
    };
    if !entry.contains("{{") || is_for_swarm() { entry } else { entry.replace("{{", r#"{{"{{"}}"#) }
}

fn health_check(check: &Node) -> Result<HealthCheck> {
    let test = HealthTest::from_words(&check.texts_of("test"));
    let test =
        test.map_err(|expected| check.get("test").unwrap_or(check).says(format!("expected {expected}")))?;
    if is_set(check, "disable") {
        return Ok(HealthCheck { test: HealthTest::Disabled, ..HealthCheck::default() });
    }
    Ok(HealthCheck {
        test,
        interval: check.duration_of("interval"),
        timeout: check.duration_of("timeout"),
        retries: amount(check, "retries")?.map_or(0, |retries| retries.try_into().unwrap_or(u32::MAX)),
        start_period: check.duration_of("start_period"),
        start_interval: check.duration_of("start_interval"),
    })
}

fn dns(service: &Node) -> Result<Option<DnsConfig>> {
    let servers =
        service.items("dns").iter().map(|it| parse(it, it.text().unwrap_or_default(), "an IP address"));
    let dns = DnsConfig {
        nameservers: servers.collect::<Result<_>>()?,
        search: service.filled_texts_of("dns_search"),
        options: service.filled_texts_of("dns_opt"),
    };
    Ok(Some(dns).filter(|dns| *dns != DnsConfig::default()))
}

pub(super) fn ulimit((name, limit): (&String, &Node)) -> Ulimit {
    let value = |key| limit.integer().or(limit.integer_of(key)).unwrap_or_default();
    Ulimit { name: name.clone(), soft: value("soft"), hard: value("hard") }
}

fn privileges(context: &mut Context<'_>, service: &Node) -> Result<Option<Privileges>> {
    let mut privileges = Privileges::default();
    for option in service.items("security_opt") {
        let text = option.text().unwrap_or_default();
        match text.split_once(['=', ':']).unwrap_or((text, "true")) {
            ("no-new-privileges", value) => {
                privileges.no_new_privileges = parse(option, &value.to_ascii_lowercase(), "true or false")?;
            }
            // Docker's names for the default profiles.
            ("seccomp", "builtin") | ("apparmor", "docker-default") => {}
            ("seccomp", "unconfined") => {
                privileges.seccomp = Some(Seccomp { mode: SeccompMode::Unconfined, profile: Vec::new() });
            }
            ("seccomp", file) => {
                let profile =
                    context.read_text(&context.project.directory().join(file), option)?.into_bytes();
                privileges.seccomp = Some(Seccomp { mode: SeccompMode::Custom, profile });
            }
            ("apparmor", "unconfined") => privileges.apparmor = Some(AppArmorMode::Disabled),
            ("label", value) => {
                let context = privileges.selinux.get_or_insert_default();
                context.apply(value).map_err(|error| option.says(format!("{text:?}: {error}")))?;
            }
            _ => return Err(option.says(format!("tasks have no option {text:?}"))),
        }
    }
    Ok(Some(privileges).filter(|privileges| *privileges != Privileges::default()))
}

fn devices(service: &Node) -> Result<Vec<Spelled<Device>>> {
    let mut devices = Vec::new();
    for device in service.items("devices") {
        let source = device.text_of("source").unwrap_or_default();
        let (target, permissions) =
            (device.text_of("target").unwrap_or(source), device.text_of("permissions"));
        let text = match source.starts_with('/') {
            true => format!("{source}:{target}:{}", permissions.unwrap_or("rwm")),
            false => source.into(),
        };
        devices.push(parse(device, &text, "absolute paths with some of the letters rwm, or a CDI name")?);
    }
    let reserved =
        service.at(&["deploy", "resources", "reservations"]).map_or(&[][..], |it| it.items("devices"));
    for request in reserved.iter().chain(service.items("gpus")) {
        for name in requested_devices(request).map_err(|error| request.says(error))? {
            devices.push(parse(request, &name, "a CDI name")?);
        }
    }
    Ok(devices)
}

/// Returns names of the Container Device Interface.
fn requested_devices(request: &Node) -> std::result::Result<Vec<String>, String> {
    let ids = request.texts_of("device_ids");
    match (request.text_of("driver"), request.integer_of("count")) {
        _ if request.entries("options").next().is_some() => Err("tasks have no options for devices".into()),
        (Some("cdi"), _) => Ok(ids),
        (None | Some("nvidia"), None) => proto::model::gpus(&format!("device={}", ids.join(","))),
        (None | Some("nvidia"), Some(..0)) => proto::model::gpus("all"),
        (None | Some("nvidia"), Some(count)) => proto::model::gpus(&count.to_string()),
        (Some(driver), _) => Err(format!("expected the driver nvidia or cdi, found {driver:?}")),
    }
}
