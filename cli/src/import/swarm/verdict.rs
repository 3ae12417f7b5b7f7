//! Finds out whether this swarm can run each service, and writes the report. It changes nothing.

use anyhow::Result;
use docker_json::answer::to_value;
use docker_json::read::{self, Object};
use proto::stack::{DeployStackRequest, StackService, StackSpec};
use proto::wire::{Annotations, Platform, SecretSpec, ServiceSpec};

use super::machines::Machines;
use super::plan::{Fate, Planned, Step};
use super::snapshot::Snapshot;
use super::{resources, secrets};
use crate::client::Answer as _;
use crate::client::refusal::Refusal;
use crate::image_name;
use crate::import::api::data::DataObject;
use crate::import::volumes::Target;
use crate::import::{Import, images, random_suffix};

/// Where the nodes get a service's image.
#[derive(PartialEq, Eq)]
pub(super) enum ImageSource {
    /// Its registry, or this swarm.
    Registry,
    DockersManager,
}

/// Adds the obstacles and notes that only the managers and the nodes know.
pub async fn complete(
    import: &Import,
    docker: &Snapshot,
    ours: &Snapshot,
    machines: &Machines,
    step: &mut Step,
) -> Result<()> {
    for planned in step.iter_mut().filter(|it| it.fate == Fate::Moves && it.obstacles.is_empty()) {
        check_volumes(import, planned).await?;
        check_secrets(docker, ours, machines, planned);

        match Box::pin(try_out(import, docker, ours, planned)).await {
            Ok(notes) => planned.notes.extend(notes),
            Err(error) => planned.obstacles.push(in_dockers_terms(&error)),
        }
    }
    Ok(())
}

/// A volume that this swarm has already is an obstacle, unless the user has created it on other storage.
async fn check_volumes(import: &Import, planned: &mut Planned) -> Result<()> {
    for transfer in Vec::from_iter(planned.data.transfers().cloned()) {
        match transfer.target(import).await? {
            Target::Free => {}
            Target::Taken => planned.obstacles.push(transfer.conflict()),
            Target::OnOtherStorage => {
                planned.data.named.retain(|other| other.name != transfer.name);
                planned.placed.retain(|placed| *placed != transfer.name);
            }
        }
    }
    Ok(())
}

fn check_secrets(docker: &Snapshot, ours: &Snapshot, machines: &Machines, planned: &mut Planned) {
    for secret in missing_secrets(docker, ours, planned) {
        if !secrets::is_readable(docker, machines, secret) {
            planned.obstacles.push(format!("secret {}: {}", secret.spec.name, resources::UNREADABLE));
        }
    }
}

/// Asks the managers whether they would accept the service. Returns the notes for the report.
async fn try_out(
    import: &Import,
    docker: &Snapshot,
    ours: &Snapshot,
    planned: &Planned,
) -> Result<Vec<String>> {
    let (spec, source) = service_spec(import, planned).await?;
    let request = dry_run(docker, ours, planned, spec)?;

    let mut notes = import.client.control().deploy_stack(request).await.answer()?.warnings;
    if source == ImageSource::DockersManager {
        notes.insert(0, "its image is copied from Docker, since no registry provides it".into());
    }
    Ok(notes)
}

pub fn report(steps: &[Step]) -> Vec<String> {
    let mut lines = Vec::new();
    for planned in steps.iter().flatten() {
        let verdict = match planned.fate {
            Fate::HasMoved => "has moved",
            Fate::Stays => "stays in Docker, since creating a job would run it",
            Fate::Moves if planned.obstacles.is_empty() => "can move",
            Fate::Moves => "cannot move",
        };
        lines.push(format!("{}: {verdict}", planned.name));

        let details = if planned.obstacles.is_empty() {
            [planned.data.describe(), planned.notes.clone()].concat()
        } else {
            planned.obstacles.clone()
        };
        lines.extend(details.iter().map(|line| format!("  {line}")));
    }
    lines
}

/// Reads the spec as swarmd's own Docker API would, which refuses an unsupported setting by its name.
fn read_spec(planned: &Planned) -> Result<ServiceSpec> {
    let json = to_value(&planned.spec);
    let spec = read::service_spec(&Object::new(&json)?, &ServiceSpec::default())?;
    Ok(ServiceSpec { volume_group: planned.placed.clone(), ..spec })
}

/// It is an error if neither a registry nor Docker's manager has the image.
pub(super) async fn service_spec(import: &Import, planned: &Planned) -> Result<(ServiceSpec, ImageSource)> {
    let mut spec = read_spec(planned)?;
    let task = spec.task.get_or_insert_default();
    import.images.set_login(task.container_mut())?;

    let image = task.container_mut().image.clone();
    let error = match images::resolve(import, task, &image).await {
        Ok(resolved) => {
            // Without a digest, the tag may mean other platforms tomorrow.
            if image.contains('@') {
                align_platforms(&mut task.placement.get_or_insert_default().platforms, resolved.platforms);
            }
            return Ok((spec, ImageSource::Registry));
        }
        Err(error) => error,
    };

    if import.docker.get(&["images", &image, "json"]).call().await.is_ok() {
        return Ok((spec, ImageSource::DockersManager));
    }
    Err(error.context(format!(
        "neither a registry nor Docker's manager has {} (use --with-registry-auth, or \"swarmctl image push --swarm\")",
        image_name::without_digest(&image)
    )))
}

/// A deploy lists the platforms of the image, and would restart the tasks for any other list. Only a list
/// that excludes one of them is the user's choice.
fn align_platforms(listed: &mut Vec<Platform>, of_image: Vec<Platform>) {
    if listed.is_empty() || of_image.iter().all(|platform| listed.contains(platform)) {
        *listed = of_image;
    }
}

/// The dry run of a deploy of the service, together with the objects that it uses and this swarm lacks.
fn dry_run(
    docker: &Snapshot,
    ours: &Snapshot,
    planned: &Planned,
    spec: ServiceSpec,
) -> Result<DeployStackRequest> {
    let mut networks = Vec::new();
    for network in resources::missing_networks(docker, ours) {
        if planned.spec.is_attached_to(&network.name) {
            networks.push(read::network_spec(&Object::new(&to_value(network.to_request()))?)?);
        }
    }

    let mut configs = Vec::new();
    for config in resources::missing(&docker.configs, &ours.configs) {
        if planned.spec.task.container.configs.iter().any(|used| used.name == config.spec.name) {
            configs.push(read::config_spec(&Object::new(&to_value(&config.spec))?)?);
        }
    }

    let services = vec![StackService { spec: Some(spec), ..StackService::default() }];
    Ok(DeployStackRequest {
        name: format!("import-{}", random_suffix()),
        spec: Some(StackSpec { services, networks, ..StackSpec::default() }),
        secrets: missing_secrets(docker, ours, planned).into_iter().map(stand_in).collect(),
        configs,
        dry_run: true,
        ..DeployStackRequest::default()
    })
}

/// The secrets that the service uses and this swarm lacks.
fn missing_secrets<'a>(docker: &'a Snapshot, ours: &'a Snapshot, planned: &Planned) -> Vec<&'a DataObject> {
    let used = &planned.spec.task.container.secrets;
    let missing = resources::missing(&docker.secrets, &ours.secrets);
    missing.filter(|secret| used.iter().any(|used| used.name == secret.spec.name)).collect()
}

/// The report reads no secret's value.
fn stand_in(secret: &DataObject) -> SecretSpec {
    SecretSpec {
        annotations: Some(Annotations { name: secret.spec.name.clone(), ..Annotations::default() }),
        data: b"unknown".into(),
        ..SecretSpec::default()
    }
}

/// Names a refused field of the service as `docker service inspect` shows it.
fn in_dockers_terms(error: &anyhow::Error) -> String {
    let Some(Refusal { message, cause }) = error.downcast_ref() else { return format!("{error:#}") };
    let field = cause.field.strip_prefix("services[").and_then(|rest| rest.split_once("]."));
    match field.and_then(|(_, field)| docker_json::json_field(field)) {
        Some(field) => message.replacen(&cause.field, &field, 1),
        None => message.clone(),
    }
}

#[cfg(test)]
mod tests;
