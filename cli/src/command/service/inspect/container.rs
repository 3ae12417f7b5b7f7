//! The part of the page of a service that describes its container.

use std::time::Duration;

use proto::model::{DataKind, DataReference, DataTarget, ENV_TARGET, data_references};
use proto::wire::{ContainerSpec, HealthConfig, Mount};

use super::value::{unless_zero, word};
use crate::output::pretty::{Page, binary_size};
use crate::units;

pub fn describe(page: &mut Page, spec: &ContainerSpec) {
    page.section("ContainerSpec", |page| process(page, spec));
    page.section("Capabilities", |page| {
        page.field(" Add", spec.capability_add.join(", "));
        page.field(" Drop", spec.capability_drop.join(", "));
    });
    page.labels("SysCtls", " ", &spec.sysctls);
    page.section("Ulimits", |page| {
        for limit in &spec.ulimits {
            page.field(&format!(" {}", limit.name), format_args!("{}:{}", limit.soft, limit.hard));
        }
    });
    page.section("Mounts", |page| spec.mounts.iter().for_each(|it| mount(page, it)));
    for (title, kind) in [("Configs", DataKind::Config), ("Secrets", DataKind::Secret)] {
        page.section(title, |page| {
            data_references(spec).filter(|it| it.kind == kind).for_each(|it| reference(page, it));
        });
    }
    if let Some(config) = &spec.healthcheck {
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
    page.field(" Hosts", spec.hosts.join(", "));
    if let Some(dns) = &spec.dns_config {
        page.words(" DNS", &dns.nameservers);
        page.words(" DNS search", &dns.search);
        page.words(" DNS options", &dns.options);
    }
    page.optional(" TTY", unless_zero(spec.tty));
    page.optional(" ReadOnly", unless_zero(spec.read_only));
    page.optional(" Privileged", unless_zero(spec.privileged));
    page.words(" Devices", &spec.devices);
    page.optional(" OomScoreAdj", unless_zero(spec.oom_score_adj));
    page.field(" Stop signal", &spec.stop_signal);
    page.optional(" Stop grace period", duration(spec.stop_grace_period));
}

fn mount(page: &mut Page, mount: &Mount) {
    page.field(" Target", &mount.target);
    page.field("  Source", &mount.source);
    page.field("  ReadOnly", mount.readonly);
    page.field("  Type", word(mount.r#type()));
    if let Some(bind) = &mount.bind_options {
        page.field("  Propagation", word(bind.propagation()));
        page.optional("  Create source", unless_zero(bind.createmountpoint));
    }
    if let Some(volume) = &mount.volume_options {
        page.optional("  NoCopy", unless_zero(volume.nocopy));
        page.field("  Subpath", &volume.subpath);
        page.labels("  Labels", "   ", &volume.labels);
        if let Some(driver) = &volume.driver_config {
            page.field("  Driver", &driver.name);
            page.labels("  Options", "   ", &driver.options);
        }
    }
    if let Some(tmpfs) = &mount.tmpfs_options {
        page.optional("  Size", u64::try_from(tmpfs.size_bytes).ok().and_then(unless_zero).map(binary_size));
        page.optional("  Mode", unless_zero(tmpfs.mode).map(|mode| format!("{mode:04o}")));
    }
}

fn reference(page: &mut Page, reference: DataReference<'_>) {
    match reference.target() {
        DataTarget::File(path) => page.field(" Target", path.display()),
        DataTarget::Variable(name) => page.field(" Target", format_args!("{ENV_TARGET}{name}")),
    }
    page.field("  Source", reference.name);
    page.field(
        "  Version",
        format_args!("{}{}", reference.id, if reference.is_pinned { " (pinned)" } else { "" }),
    );
}

fn health(page: &mut Page, config: &HealthConfig) {
    page.words(" Test", &config.test);
    page.optional(" Interval", duration(config.interval));
    page.optional(" Timeout", duration(config.timeout));
    page.optional(" Retries", unless_zero(config.retries));
    page.optional(" StartPeriod", duration(config.start_period));
    page.optional(" StartInterval", duration(config.start_interval));
}

fn duration(duration: Option<prost_types::Duration>) -> Option<String> {
    Duration::try_from(duration?).ok().map(units::exact)
}
