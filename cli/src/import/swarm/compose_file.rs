//! Writes Docker's services as a Compose file.
//!
//! Each setting is taken out of the spec as it is written. Whatever is left over is missing from the file and
//! gets reported, including the fields of a newer Docker.

mod container;
mod declarations;
mod deploy;
mod values;

use std::collections::BTreeMap;
use std::mem::take;

use anyhow::Result;
use docker_json::answer::to_value;
use proto::model::{STACK_IMAGE_LABEL, STACK_LABEL};
use serde_json::{Value, json};

use self::declarations::Declarations;
use super::plan;
use super::snapshot::Snapshot;
use crate::import::api::network;
use crate::import::api::service::{Port, ServiceSpec};
use crate::import::api::task::Attachment;

pub struct ComposeFile {
    pub yaml: String,
    /// The settings that the file lacks, each as a service's name and a path in Docker's spec.
    pub left_over: Vec<String>,
}

/// `unit` is a stack, or a service without one.
pub fn write(docker: &Snapshot, unit: &str) -> Result<ComposeFile> {
    let mut declarations = Declarations::new(docker, unit);
    let mut services = BTreeMap::new();
    let mut left_over = Vec::new();

    for source in docker.services.iter().filter(|source| plan::unit(source) == unit) {
        let mut spec = plan::portable_spec(docker, source);
        remove_implied(&mut spec);

        let key = declarations.short_name(source.name());
        services.insert(key, take_service(&mut spec, &mut declarations));
        left_over.extend(values::paths_of_settings(&to_value(&spec), source.name()));
    }

    let mut file = declarations.into_sections();
    file["name"] = unit.to_ascii_lowercase().into();
    file["services"] = json!(services);
    Ok(ComposeFile { yaml: to_yaml(file)?, left_over })
}

/// Loading the file checks it, and gives it the form that `stack config` prints.
fn to_yaml(mut file: Value) -> Result<String> {
    values::remove_blanks(&mut file);
    let text = file.to_string().replace('$', "$$");

    let options = compose::Options { working_directory: "/".into(), ..compose::Options::default() };
    let project = compose::load(&options, &BTreeMap::from([("/compose.yaml", text)]), &mut |_| {})?;
    Ok(project.to_yaml())
}

/// Removes the settings that a deploy makes by itself.
fn remove_implied(spec: &mut ServiceSpec) {
    spec.name.clear();
    spec.labels.remove(STACK_LABEL);
    spec.labels.remove(STACK_IMAGE_LABEL);

    let task = &mut spec.task;
    task.container.labels.remove(STACK_LABEL);
    task.container.isolation = None;
    task.placement.get_or_insert_default().platforms.clear();
    task.force_update = None;
    task.runtime = None;
}

fn take_service(spec: &mut ServiceSpec, declarations: &mut Declarations<'_>) -> Value {
    let mut service = container::take_settings(&mut spec.task.container, declarations);
    service["deploy"] = deploy::take_settings(spec);
    service["ports"] = spec.endpoint.get_or_insert_default().ports.iter_mut().map(take_port).collect();

    if let Some(driver) = &mut spec.task.log_driver {
        service["logging"] = json!({ "driver": driver.name.take(), "options": take(&mut driver.options) });
    }
    take_networks(&mut spec.task.networks, &mut service, declarations);
    service
}

fn take_port(port: &mut Port) -> Value {
    json!({
        "name": port.name.take(),
        "protocol": port.protocol.take(),
        "target": port.target.take(),
        "published": port.published.take(),
        "mode": port.mode.take(),
    })
}

fn take_networks(attachments: &mut [Attachment], service: &mut Value, declarations: &mut Declarations<'_>) {
    // A deploy would otherwise attach the service to the stack's default network.
    if attachments.is_empty() {
        service["network_mode"] = "bridge".into();
    }

    for attachment in attachments {
        let name = take(&mut attachment.target);
        if network::is_predefined(&name) {
            service["network_mode"] = name.into();
        } else {
            let key = declarations.network(&name);
            service["networks"][key] = json!({ "aliases": take(&mut attachment.aliases) });
        }
    }
}

#[cfg(test)]
mod tests;
