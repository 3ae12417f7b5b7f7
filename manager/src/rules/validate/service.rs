//! Checks the spec of a service. Its networks are looked up when it is written to the store, and `runnable` finds
//! settings with which it could never run.

use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use proto::convert::Within;
use proto::model::{
    AttachmentConfig, Family, Mode, NetworkMode, Placement, Resources, ServiceSpec, TaskSpec, UpdateConfig,
    UpdateOrder,
};
use proto::{units, wire};

use super::limits::{self, MAX_REPLICAS};
use super::{container, data, labels, network_mode, ports, service_name};
use crate::error::Error;
use crate::rules::placement::constraint;

/// Docker's limit: a thousandth of a CPU.
const MIN_NANO_CPUS: u64 = 1_000_000;
/// Docker's limit.
const MIN_MEMORY_BYTES: u64 = 4 << 20;
const MAX_TIME: Duration = Duration::from_secs(365 * 24 * 3600);

pub fn check(spec: Option<wire::ServiceSpec>) -> Result<ServiceSpec, Error> {
    let spec = spec.ok_or_else(|| proto::convert::Error::missing("spec"))?;
    limits::spec_size("spec", &spec)?;
    let spec = ServiceSpec::try_from(spec).within("spec")?;
    service_name("spec.annotations.name", &spec.annotations.name)?;
    labels("spec.annotations", &spec.annotations)?;
    check_mode(&spec)?;
    check_job_timeout(&spec)?;
    check_at_most_one(&spec)?;
    check_prefer_local(&spec)?;
    super::autoscale::check(&spec)?;
    check_update_config("spec.update", &spec.update)?;
    if let Some(rollback) = &spec.rollback {
        check_update_config("spec.rollback", rollback)?;
    }
    check_task(&spec.task)?;
    check_other_services(&spec)?;
    check_chosen_addresses(&spec)?;
    network_mode::check(&spec)?;
    ports::check(&spec)?;
    super::routes::check(&spec)?;
    super::policy::check(&spec)?;
    Ok(spec)
}

/// Checks the numbers of the mode, and the settings that only some modes have.
fn check_mode(spec: &ServiceSpec) -> Result<(), Error> {
    let numbers = match spec.mode {
        Mode::Replicated { replicas } => &[("replicated.replicas", replicas)][..],
        Mode::ReplicatedJob { max_concurrent, completions } => &[
            ("replicated_job.total_completions", completions),
            ("replicated_job.max_concurrent", max_concurrent),
        ],
        Mode::Global | Mode::GlobalJob => &[],
    };
    if let Some((field, number)) = numbers.iter().find(|(_, number)| *number > MAX_REPLICAS) {
        let remedy = format!("at most {MAX_REPLICAS} are allowed");
        return Err(Error::invalid(format!("spec.mode.{field}"), number, remedy));
    }
    let mode = spec.mode.name();
    if spec.rebalance_on_join && !matches!(spec.mode, Mode::Replicated { .. }) {
        let remedy = format!("only a replicated service can be rebalanced, and this one is {mode}");
        return Err(Error::invalid("spec.rebalance_on_join", true, remedy));
    }
    let Some(schedule) = &spec.schedule else { return Ok(()) };
    limits::length("spec.schedule.cron", &schedule.cron)?;
    limits::length("spec.schedule.timezone", &schedule.timezone)?;
    if spec.mode.is_job() {
        return Ok(());
    }
    let remedy = format!(
        "only a job has a schedule, and this service is {mode}: use --mode replicated-job or global-job, \
         or deploy.mode in a stack file"
    );
    Err(Error::invalid("spec.schedule.cron", &schedule.cron, remedy))
}

fn check_job_timeout(spec: &ServiceSpec) -> Result<(), Error> {
    let Some(timeout) = spec.timeout else { return Ok(()) };
    if !spec.mode.is_job() {
        let remedy = format!("only a job has a time limit, and this service is {}", spec.mode.name());
        return Err(Error::invalid("spec.timeout", proto::units::duration(timeout), remedy));
    }
    limits::timeout("spec.timeout", timeout)
}

fn check_prefer_local(spec: &ServiceSpec) -> Result<(), Error> {
    if spec.prefer_local && spec.endpoint != proto::model::EndpointMode::Vip && spec.routes.is_empty() {
        let remedy = "with the endpoint mode dnsrr, clients choose a task themselves: use the mode vip";
        return Err(Error::invalid("spec.prefer_local", true, remedy));
    }
    Ok(())
}

/// Refuses the settings that let two tasks of a slot overlap.
fn check_at_most_one(spec: &ServiceSpec) -> Result<(), Error> {
    if !spec.at_most_one {
        return Ok(());
    }

    let starts_first = |config: &UpdateConfig| config.order == UpdateOrder::StartFirst;
    let remedy = if spec.mode.is_job() {
        "a job always waits until its task has ended: leave this setting out"
    } else if spec.mode.is_global() {
        "a global service has a task on every node: use the mode replicated"
    } else if starts_first(&spec.update) {
        "the update order start-first runs two tasks at once: use stop-first"
    } else if spec.rollback.as_deref().is_some_and(starts_first) {
        "the rollback order start-first runs two tasks at once: use stop-first"
    } else if spec.rebalance_on_join {
        "a rebalance runs two tasks at once: set rebalance to never"
    } else {
        return Ok(());
    };
    Err(Error::invalid("spec.at_most_one", true, remedy))
}

/// Checks the settings that tie the service to others.
fn check_other_services(spec: &ServiceSpec) -> Result<(), Error> {
    limits::count("spec.dependencies", spec.dependencies.len())?;
    limits::count("spec.volume_group", spec.volume_group.len())?;
    spec.volume_group.iter().try_for_each(|name| limits::length("spec.volume_group", name.as_str()))?;
    let dependencies = spec.dependencies.iter().map(|dependency| ("spec.dependencies", &dependency.service));
    let container = &spec.task.container;
    let owners = [
        ("spec.task.network_owner", spec.task.network_owner.as_ref()),
        ("spec.task.container.pid", container.pid.service()),
        ("spec.task.container.ipc", container.ipc.service()),
    ];
    let owners = Vec::from_iter(owners.into_iter().filter_map(|(field, name)| Some((field, name?))));
    for (field, name) in dependencies.chain(owners.iter().copied()) {
        service_name(field, name)?;
        if *name == spec.annotations.name {
            return Err(Error::invalid(field, name, "another service is needed"));
        }
    }

    let Some(&(field, name)) = owners.first() else { return Ok(()) };
    match owners.iter().find(|(_, other)| *other != name) {
        Some((field, other)) => Err(Error::invalid(
            field,
            other,
            format!("a task shares the namespaces of only one service, here {name}"),
        )),
        None if spec.mode.is_global() => {
            Err(Error::invalid(field, name, "a global service cannot share a namespace of another service"))
        }
        None if spec.task.network_owner.is_some() && spec.task.network_mode != NetworkMode::None => {
            Err(Error::invalid(field, name, "it needs the network none"))
        }
        None => Ok(()),
    }
}

/// Only one task at a time can have an address that the user has chosen.
fn check_chosen_addresses(spec: &ServiceSpec) -> Result<(), Error> {
    let mut chosen = spec.task.networks.iter().enumerate().flat_map(|(i, config)| {
        config.addresses.iter().map(move |address| (format!("spec.task.networks[{i}].addresses"), address))
    });
    let Some((field, address)) = chosen.next() else { return Ok(()) };
    match spec.mode {
        Mode::Replicated { replicas: 0 | 1 } | Mode::ReplicatedJob { completions: 0 | 1, .. } => {}
        Mode::Replicated { replicas } | Mode::ReplicatedJob { completions: replicas, .. } => {
            let remedy = format!("it can be the address of one task, not of {replicas}: use --replicas 1");
            return Err(Error::invalid(field, address, remedy));
        }
        Mode::Global | Mode::GlobalJob => {
            let remedy = "it can be the address of one task, but a global service has a task on every node";
            return Err(Error::invalid(field, address, remedy));
        }
    }
    let updates =
        [("spec.update.order", Some(&spec.update)), ("spec.rollback.order", spec.rollback.as_deref())];
    for (field, config) in updates {
        if config.is_some_and(|config| config.order == UpdateOrder::StartFirst) {
            let remedy = format!("the old task keeps the address {address} until it stops: use stop-first");
            return Err(Error::invalid(field, "start-first", remedy));
        }
    }
    Ok(())
}

fn check_task(spec: &TaskSpec) -> Result<(), Error> {
    container::check("spec.task.container", &spec.container)?;
    check_reservations("spec.task.resources.reservations", spec.reservations)?;
    check_time("spec.task.restart.delay", spec.restart.delay)?;
    check_time("spec.task.restart.window", spec.restart.window)?;
    check_placement("spec.task.placement", &spec.placement)?;
    check_attachments("spec.task.networks", &spec.networks)?;
    data::check_references(&spec.container)?;
    limits::count("spec.task.resources.reservations.generic", spec.generic_resources.len())?;
    if let Some(swap) = spec.swap_bytes.filter(|_| spec.limits.memory_bytes == 0) {
        let remedy = "swap is limited only together with memory: give --limit-memory, too";
        return Err(Error::invalid("spec.task.resources.swap_bytes", swap, remedy));
    }
    spec.log_driver
        .as_ref()
        .map_or(Ok(()), |driver| limits::map("spec.task.log_driver.options", &driver.options))
}

fn check_reservations(field: &str, reservations: Resources) -> Result<(), Error> {
    let Resources { nano_cpus, memory_bytes } = reservations;
    if (1..MIN_NANO_CPUS).contains(&nano_cpus) {
        let remedy = format!("0 (none) or at least {} is needed", units::cpus(MIN_NANO_CPUS));
        return Err(Error::invalid(format!("{field}.nano_cpus"), units::cpus(nano_cpus), remedy));
    }
    if (1..MIN_MEMORY_BYTES).contains(&memory_bytes) {
        let remedy = "0 (none) or at least 4 MiB is needed";
        return Err(Error::invalid(format!("{field}.memory_bytes"), units::bytes(memory_bytes), remedy));
    }
    Ok(())
}

fn check_update_config(field: &str, config: &UpdateConfig) -> Result<(), Error> {
    check_time(format_args!("{field}.delay"), config.delay)?;
    check_time(format_args!("{field}.monitor"), config.monitor)
}

fn check_time(field: impl Display, time: Duration) -> Result<(), Error> {
    if time <= MAX_TIME {
        return Ok(());
    }
    Err(Error::invalid(field, units::duration(time), "at most a year is allowed"))
}

fn check_placement(field: &str, placement: &Placement) -> Result<(), Error> {
    limits::count(format_args!("{field}.constraints"), placement.constraints.len())?;
    limits::count(format_args!("{field}.preferences"), placement.preferences.len())?;
    limits::count(format_args!("{field}.platforms"), placement.platforms.len())?;
    for (i, expression) in placement.constraints.iter().enumerate() {
        let field = format!("{field}.constraints[{i}]");
        constraint::parse(expression).map_err(|error| Error::Refused { field, reason: error.to_string() })?;
    }
    Ok(())
}

fn check_attachments(field: &str, configs: &[AttachmentConfig]) -> Result<(), Error> {
    limits::count(field, configs.len())?;
    for (i, config) in configs.iter().enumerate() {
        let field = format!("{field}[{i}]");
        limits::count(format_args!("{field}.aliases"), config.aliases.len())?;
        if let Some((name, value)) = config.options.first_key_value() {
            let remedy = "the attachments of tasks have no options";
            return Err(Error::invalid(format!("{field}.driver_attachment_opts[{name}]"), value, remedy));
        }
        for alias in &config.aliases {
            super::object_name(&format!("{field}.aliases"), alias)?;
        }
        check_addresses(&format!("{field}.addresses"), &config.addresses)?;
    }
    Ok(())
}

fn check_addresses(field: &str, addresses: &[String]) -> Result<(), Error> {
    let mut families = Vec::new();
    for text in addresses {
        let address: IpAddr =
            text.parse().map_err(|_| Error::invalid(field, text, "an IP address is needed"))?;
        let family = Family::of(address);
        if families.contains(&family) {
            let remedy = "a task has one address of each family on a network: name one";
            return Err(Error::invalid(field, text, remedy));
        }
        families.push(family);
    }
    Ok(())
}
