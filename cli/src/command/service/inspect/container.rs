//! The part of the page of a service that describes its container.

use proto::model::{ContainerSpec, DataKind, DataReference, DataTarget, HealthCheck, Mount, Spelled};

use super::value::{unless_zero, word};
use crate::output::pretty::{Page, binary_size};
use crate::units;

pub fn describe(page: &mut Page, spec: &ContainerSpec) {
    #[rustfmt::skip]
    let ContainerSpec {
        capability_add, capability_drop, sysctls, ulimits, mounts, health_check, data_references: _,
        // See `process`.
        image: _, command: _, args: _, env: _, labels: _, dir: _, init: _, user: _, groups: _, hostname: _, hosts: _, dns: _,
        tty: _, read_only: _, privileged: _, devices: _, oom_score_adj: _, pid: _, ipc: _, post_start: _, pre_stop: _, stop_signal: _, stop_grace_period: _,
        // The page has this among the resources.
        pids_limit: _,
        // The login is never shown, and only the JSON has the others.
        registry_auth: _, open_stdin: _, privileges: _,
    } = spec;
    page.section("ContainerSpec", |page| process(page, spec));
    page.section("Capabilities", |page| {
        page.field(" Add", capability_add.join(", "));
        page.field(" Drop", capability_drop.join(", "));
    });
    page.labels("SysCtls", " ", sysctls);
    page.section("Ulimits", |page| {
        for limit in ulimits {
            page.field(&format!(" {}", limit.name), format_args!("{}:{}", limit.soft, limit.hard));
        }
    });
    page.section("Mounts", |page| mounts.iter().for_each(|it| mount(page, it)));
    for (title, kind) in [("Configs", DataKind::Config), ("Secrets", DataKind::Secret)] {
        page.section(title, |page| {
            spec.references_of(kind).for_each(|it| reference(page, it));
        });
    }
    if let Some(config) = health_check {
        page.section("Healthcheck", |page| health(page, config));
    }
}

fn process(page: &mut Page, spec: &ContainerSpec) {
    page.field(" Image", &spec.image);
    page.words(" Entrypoint", &spec.command);
    page.words(" Args", &spec.args);
    page.words(" Env", &spec.env);
    page.labels(" Labels", "  ", &spec.labels);
    page.field(" Dir", &spec.dir);
    page.optional(" Init", spec.init);
    page.field(" User", &spec.user);
    page.words(" Groups", &spec.groups);
    page.field(" Hostname", &spec.hostname);
    page.field(" Hosts", Vec::from_iter(spec.hosts.iter().map(Spelled::text)).join(", "));
    if let Some(dns) = &spec.dns {
        page.words(" DNS", dns.nameservers.iter().map(Spelled::text));
        page.words(" DNS search", &dns.search);
        page.words(" DNS options", &dns.options);
    }
    page.optional(" TTY", unless_zero(spec.tty));
    page.optional(" ReadOnly", unless_zero(spec.read_only));
    page.optional(" Privileged", unless_zero(spec.privileged));
    page.words(" Devices", spec.devices.iter().map(Spelled::text));
    page.optional(" OomScoreAdj", unless_zero(spec.oom_score_adj));
    page.optional(" PID", Some(spec.pid.to_string()).filter(|text| !text.is_empty()));
    page.optional(" IPC", Some(spec.ipc.to_string()).filter(|text| !text.is_empty()));
    spec.post_start.iter().for_each(|hook| page.words(" Post Start", &hook.command));
    spec.pre_stop.iter().for_each(|hook| page.words(" Pre Stop", &hook.command));
    page.optional(" Stop signal", spec.stop_signal.as_ref());
    page.optional(" Stop grace period", spec.stop_grace_period.map(units::exact));
}

fn mount(page: &mut Page, mount: &Mount) {
    page.field(" Target", &mount.target);
    page.field("  Source", &mount.source);
    page.field("  ReadOnly", mount.read_only);
    page.field("  Type", word(mount.kind));
    page.optional("  Relabel", unless_zero(mount.relabel).map(word));
    if let Some(bind) = &mount.bind {
        page.field("  Propagation", word(bind.propagation));
        page.optional("  Create source", unless_zero(bind.create_source));
    }
    if let Some(volume) = &mount.volume {
        page.optional("  NoCopy", unless_zero(volume.no_copy));
        page.field("  Subpath", &volume.subpath);
        page.labels("  Labels", "   ", &volume.labels);
        if let Some(driver) = &volume.driver {
            page.field("  Driver", &driver.name);
            page.labels("  Options", "   ", &driver.options);
        }
    }
    if let Some(tmpfs) = &mount.tmpfs {
        page.optional("  Size", unless_zero(tmpfs.size_bytes).map(binary_size));
        page.optional("  Mode", unless_zero(tmpfs.mode).map(|mode| format!("{mode:04o}")));
    }
}

fn reference(page: &mut Page, reference: &DataReference) {
    match reference.target() {
        DataTarget::File(path) => page.field(" Target", path.display()),
        DataTarget::Variable(_) | DataTarget::Archive(_) => page.field(" Target", reference.written_target()),
    }
    page.field("  Source", &reference.name);
    page.field(
        "  Version",
        format_args!("{}{}", reference.id, if reference.is_pinned { " (pinned)" } else { "" }),
    );
}

fn health(page: &mut Page, config: &HealthCheck) {
    page.words(" Test", config.test.words());
    page.optional(" Interval", config.interval.map(units::exact));
    page.optional(" Timeout", config.timeout.map(units::exact));
    page.optional(" Retries", unless_zero(config.retries));
    page.optional(" StartPeriod", config.start_period.map(units::exact));
    page.optional(" StartInterval", config.start_interval.map(units::exact));
}
