//! Checks the spec of a service. Its networks are looked up when it is written to the store, and `runnable` finds
//! settings with which it could never run.

use std::net::IpAddr;
use std::time::Duration;

use proto::convert::Within;
use proto::model::{
    AttachmentConfig, Driver, Family, Mode, Placement, Preference, Resources, ServiceSpec, TaskSpec,
    UpdateConfig, UpdateOrder,
};
use proto::{units, wire};

use super::{container, labels, limits, ports, service_name};
use crate::error::Error;
use crate::placement::constraint::{self, KEYS, Key};

/// No swarm can run more tasks: a larger number is probably a mistake.
const MAX_REPLICAS: u64 = 1_000_000;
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
    if let Mode::Replicated { replicas } = spec.mode
        && replicas > MAX_REPLICAS
    {
        let remedy = format!("at most {MAX_REPLICAS} are allowed");
        return Err(Error::invalid("spec.mode.replicated.replicas", replicas, remedy));
    }
    check_update_config("spec.update", &spec.update)?;
    if let Some(rollback) = &spec.rollback {
        check_update_config("spec.rollback", rollback)?;
    }
    check_task(&spec.task)?;
    check_chosen_addresses(&spec)?;
    ports::check(&spec)?;
    Ok(spec)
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
        [("spec.update.order", Some(&spec.update)), ("spec.rollback.order", spec.rollback.as_ref())];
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
    spec.log_driver.as_ref().map_or(Ok(()), check_log_driver)
}

/// The node keeps the output of a task in files of a fixed size, whatever the options say.
fn check_log_driver(driver: &Driver) -> Result<(), Error> {
    if !matches!(driver.name.as_str(), "" | "json-file" | "local") {
        return Err(Error::invalid(
            "spec.task.log_driver.name",
            &driver.name,
            "the only log driver is json-file",
        ));
    }
    if driver.options.is_empty() {
        return Ok(());
    }
    Err(Error::unsupported("spec.task.log_driver.options", "options of the log driver"))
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
    check_time(&format!("{field}.delay"), config.delay)?;
    check_time(&format!("{field}.monitor"), config.monitor)
}

fn check_time(field: &str, time: Duration) -> Result<(), Error> {
    if time <= MAX_TIME {
        return Ok(());
    }
    Err(Error::invalid(field, units::duration(time), "at most a year is allowed"))
}

fn check_placement(field: &str, placement: &Placement) -> Result<(), Error> {
    limits::count(&format!("{field}.constraints"), placement.constraints.len())?;
    limits::count(&format!("{field}.preferences"), placement.preferences.len())?;
    limits::count(&format!("{field}.platforms"), placement.platforms.len())?;
    for (i, expression) in placement.constraints.iter().enumerate() {
        let field = format!("{field}.constraints[{i}]");
        constraint::parse(expression).map_err(|error| Error::Refused { field, reason: error.to_string() })?;
    }
    for (i, Preference::Spread(over)) in placement.preferences.iter().enumerate() {
        if Key::parse(over).is_none() {
            let field = format!("{field}.preferences[{i}].spread");
            return Err(Error::invalid(field, over, format!("allowed are {KEYS}")));
        }
    }
    Ok(())
}

fn check_attachments(field: &str, configs: &[AttachmentConfig]) -> Result<(), Error> {
    limits::count(field, configs.len())?;
    for (i, config) in configs.iter().enumerate() {
        let field = format!("{field}[{i}]");
        limits::count(&format!("{field}.aliases"), config.aliases.len())?;
        if let Some((name, value)) = config.options.first_key_value() {
            let remedy = "the attachments of tasks have no options";
            return Err(Error::invalid(format!("{field}.driver_attachment_opts.{name}"), value, remedy));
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
