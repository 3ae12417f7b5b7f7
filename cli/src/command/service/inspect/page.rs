//! The page of `service inspect --pretty`, with Docker's names where Docker has the setting.

use std::time::SystemTime;

use docker_json::service::update_state;
use proto::model::{
    EndpointMode, Mode, Network, PortConfig, Preference, Resources, Schedule, Service, TaskSpec,
    UpdateConfig, address_or_subnet,
};

use super::container;
use super::value::{unless_zero, word};
use crate::output::pretty::{Page, binary_size};
use crate::units;

pub fn page(service: &Service, networks: &[Network]) -> Page {
    let (spec, mut page) = (&service.spec, Page::new(16));
    page.field("ID", &service.id);
    page.field("Name", service.name());
    page.labels("Labels", " ", &spec.annotations.labels);
    mode(&mut page, spec.mode);
    if let Some(it) = &spec.schedule {
        page.section("Schedule", |page| schedule(page, it));
    }
    page.optional("Stopped At", service.stopped_at.map(crate::units::timestamp));
    statuses(&mut page, service);
    page.section("Placement", |page| {
        let placement = &spec.task.placement;
        page.field(" Constraints", placement.constraints.join(", "));
        page.words(
            " Preferences",
            placement.preferences.iter().map(|Preference::Spread(by)| format!("spread={by}")),
        );
        page.optional(" Max Replicas Per Node", unless_zero(placement.max_replicas));
        if let Some(autoscale) = &spec.autoscale {
            let (targets, delay) = (
                proto::model::ScaleTarget::format_list(&autoscale.targets),
                proto::units::duration(autoscale.down_delay),
            );
            page.optional(
                " Autoscale",
                Some(format!("{} on {targets}, down after {delay}", autoscale.replicas)),
            );
        }
        page.optional(" Rebalance", spec.rebalance_on_join.then_some("on-join"));
        page.optional(" At Most One", spec.at_most_one.then_some("true"));
    });
    page.section("UpdateConfig", |page| policy(page, &spec.update, "Update"));
    page.section("RollbackConfig", |page| {
        policy(page, spec.rollback.as_deref().unwrap_or(&spec.update), "Rollback");
    });
    container::describe(&mut page, &spec.task.container);
    task(&mut page, &spec.task);
    let attached = spec.task.networks.iter().map(|attachment| {
        let known = networks.iter().find(|network| network.id == attachment.network);
        known.map_or(attachment.network.as_str(), Network::name)
    });
    page.words("Networks", attached.chain(spec.task.network_mode.network()));
    page.words("Routes", &spec.routes);
    page.words("Allow From", spec.inbound.words());
    page.words("Allow Egress", spec.task.egress.words());
    page.optional("Allow Metadata", spec.task.allow_metadata.then_some("true"));
    page.optional("Network Of", spec.task.network_owner.as_ref());
    page.optional("Timeout", spec.timeout.map(proto::units::duration));
    page.words("Depends On", spec.dependencies.iter().map(|dependency| &dependency.service));
    page.words("Placed With", &spec.volume_group);
    page.field("Endpoint Mode", if spec.endpoint == EndpointMode::Vip { "vip" } else { "dnsrr" });
    page.optional("Prefer Local", spec.prefer_local.then_some("true"));
    let ports = if service.endpoint.ports.is_empty() { &spec.ports } else { &service.endpoint.ports };
    page.section("Ports", |page| ports.iter().for_each(|config| port(page, config)));
    page
}

fn mode(page: &mut Page, mode: Mode) {
    let words = mode.name().split('-').map(docker_json::capitalized);
    page.words("Service Mode", words);
    match mode {
        Mode::Replicated { replicas } => page.field(" Replicas", replicas),
        Mode::ReplicatedJob { max_concurrent, completions } => {
            page.field(" Max Concurrent", unless_zero(max_concurrent).unwrap_or(completions));
            page.field(" Total Completions", completions);
        }
        Mode::Global | Mode::GlobalJob => {}
    }
}

fn schedule(page: &mut Page, schedule: &Schedule) {
    page.field(" Cron", &schedule.cron);
    page.field(" Time zone", if schedule.timezone.is_empty() { "UTC" } else { &schedule.timezone });
    page.field(" Overlap", word(schedule.overlap));
    page.field(" Missed", word(schedule.missed));
    page.optional(" Next run", schedule.next_after(SystemTime::now()).ok().map(units::timestamp));
}

fn statuses(page: &mut Page, service: &Service) {
    let ago = |time: Option<SystemTime>| time.map(|time| units::ago(time, SystemTime::now()));
    if let Some(job) = &service.job_status {
        page.section("JobStatus", |page| {
            page.optional(" Run", unless_zero(job.iteration));
            page.field(" State", word(job.state));
            page.optional(" Started", ago(job.started_at));
            page.field(" Message", &job.message);
        });
    }
    if let Some(update) = &service.update_status {
        page.section("UpdateStatus", |page| {
            page.field(" State", update_state(update.state));
            page.optional(" Started", ago(update.started_at));
            page.optional(" Completed", ago(update.completed_at));
            page.field(" Message", &update.message);
        });
    }
    if let Some(rebalance) = &service.rebalance_status {
        page.section("RebalanceStatus", |page| {
            page.optional(" Started", ago(Some(rebalance.started_at)));
            page.optional(" Completed", ago(rebalance.completed_at));
            page.field(" Error", &rebalance.error);
        });
    }
}

/// `change` is `Update` or `Rollback`.
fn policy(page: &mut Page, config: &UpdateConfig, change: &str) {
    page.field(" Parallelism", config.parallelism);
    page.optional(" Delay", unless_zero(config.delay).map(units::exact));
    page.field(" On failure", word(config.failure_action));
    page.field(" Monitoring Period", units::exact(config.monitor));
    page.field(" Max failure ratio", config.max_failure_ratio);
    page.field(&format!(" {change} order"), word(config.order));
}

fn task(page: &mut Page, spec: &TaskSpec) {
    #[rustfmt::skip]
    let TaskSpec {
        container, limits, reservations, generic_resources, swap_bytes, swappiness, restart, log_driver,
        // These have sections of their own.
        placement: _, network_mode: _, network_owner: _, networks: _,
        force_update: _, egress: _, allow_metadata: _,
    } = spec;
    page.section("RestartPolicy", |page| {
        page.field(" Condition", word(restart.condition));
        page.field(" Delay", units::exact(restart.delay));
        page.optional(" Max attempts", unless_zero(restart.max_attempts));
        page.optional(" Window", unless_zero(restart.window).map(units::exact));
    });
    if let Some(driver) = log_driver {
        page.section("Log Driver", |page| {
            page.field(" Name", &driver.name);
            page.labels(" LogOpts", "  ", &driver.options);
        });
    }
    page.section("Resources", |page| {
        page.section(" Reservations", |page| {
            resources(page, *reservations);
            page.words("  Generic", generic_resources.iter().map(|(kind, count)| format!("{kind}={count}")));
        });
        page.section(" Limits", |page| {
            resources(page, *limits);
            let swap = |bytes: i64| u64::try_from(bytes).map_or_else(|_| "unlimited".into(), binary_size);
            page.optional("  Swap", swap_bytes.map(swap));
            page.optional("  Swappiness", *swappiness);
            page.optional("  PIDs", Some(container.pids_limit).filter(|limit| *limit > 0));
        });
    });
}

fn resources(page: &mut Page, resources: Resources) {
    page.optional("  CPU", unless_zero(resources.nano_cpus).map(|nanos| nanos as f64 / 1e9));
    page.optional("  Memory", unless_zero(resources.memory_bytes).map(binary_size));
}

fn port(page: &mut Page, config: &PortConfig) {
    let published =
        config.published.map_or_else(|| "chosen for each task".into(), |number| number.to_string());
    page.line(&format!(" PublishedPort = {published}"));
    page.line(&format!("  Protocol = {}", config.protocol.name()));
    page.line(&format!("  TargetPort = {}", config.target));
    page.line(&format!("  PublishMode = {}", config.mode.name()));
    for (name, net) in
        config.host_ip.iter().map(|net| ("HostIP", net)).chain(config.allow.iter().map(|net| ("Allow", net)))
    {
        page.line(&format!("  {name} = {}", address_or_subnet(net)));
    }
}

#[cfg(test)]
mod tests {
    use proto::wire;
    use proto::wire::secret_reference::Target;

    use super::*;

    #[test]
    fn the_page_has_the_settings_and_no_login() {
        let file = wire::FileTarget { name: "env:PASSWORD".into(), ..Default::default() };
        let secret = wire::SecretReference {
            secret_id: "d1".into(),
            secret_name: "db".into(),
            target: Some(Target::File(file)),
            pinned: true,
        };
        let container = wire::ContainerSpec {
            image: "app:1".into(),
            secrets: vec![secret],
            pull_options: Some(wire::container_spec::PullOptions { registry_auth: "login".into() }),
            ..Default::default()
        };
        let spec = proto::model::ServiceSpec {
            annotations: proto::model::Annotations { name: "backup".into(), ..Default::default() },
            task: TaskSpec { container: container.try_into().unwrap(), ..Default::default() }.into(),
            mode: Mode::ReplicatedJob { max_concurrent: 0, completions: 3 },
            schedule: Some(Box::new(Schedule { cron: "@daily".into(), ..Default::default() })),
            ..Default::default()
        };
        let service = Service {
            id: "s1".into(),
            meta: Default::default(),
            spec: spec.into(),
            spec_version: 1,
            previous_spec: None,
            endpoint: Default::default(),
            update_status: None,
            job_status: Some(Default::default()),
            rebalance_status: None,
            kept_attachments: Vec::new(),
            scalings: Vec::new(),
            stopped_at: None,
            one_off: None,
            spec_written_after: 0,
        };
        let text = page(&service, &[]).into_text();
        for part in [
            "ID:\t\ts1\nName:\t\tbackup\nService Mode:\tReplicated Job\n Max Concurrent: 3\n",
            " Missed:\trun-once\n",
            "JobStatus:\n State:\t\twaiting\n",
            " Update order:\tstop-first\n",
            "Secrets:\n Target:\tenv:PASSWORD\n  Source:\tdb\n  Version:\td1 (pinned)\n",
        ] {
            assert!(text.contains(part), "{part:?} in\n{text}");
        }
        assert!(!text.contains("login") && !text.contains("Resources"), "{text}");
    }
}
