//! Finds out whether this swarm can run each service, and prints the report. It changes nothing.

use anyhow::Result;
use docker_json::read::{self, Object};
use proto::stack::{DeployStackRequest, StackService, StackSpec};
use proto::wire::{Annotations, Platform, SecretSpec, ServiceSpec};
use serde_json::Value;

use super::machines::Machines;
use super::plan::{Fate, Planned, Step};
use super::snapshot::{self, Snapshot};
use super::{resources, secrets};
use crate::client::Answer as _;
use crate::client::refusal::Refusal;
use crate::image_name;
use crate::import::volumes::Target;
use crate::import::{Import, images, items, random_suffix, text};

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

        for secret in missing(planned, "Secret", &docker.secrets, &ours.secrets) {
            if !secrets::is_readable(docker, machines, secret) {
                planned.obstacles.push(format!(
                    "secret {}: {}",
                    snapshot::name(secret),
                    resources::UNREADABLE
                ));
            }
        }

        let checked = async {
            let (spec, source) = service_spec(import, planned).await?;
            let mut notes = dry_run(import, docker, ours, planned, spec).await?;
            if source == ImageSource::DockersManager {
                notes.insert(0, "its image is copied from Docker, since no registry provides it".into());
            }
            anyhow::Ok(notes)
        };
        match Box::pin(checked).await {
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

pub fn print(steps: &[Step]) -> Result<()> {
    for planned in steps.iter().flatten() {
        let verdict = match planned.fate {
            Fate::HasMoved => "has moved",
            Fate::Stays => "stays in Docker, since creating a job would run it",
            Fate::Moves if planned.obstacles.is_empty() => "can move",
            Fate::Moves => "cannot move",
        };
        try_println!("{}: {verdict}", planned.name)?;

        let details = if planned.obstacles.is_empty() {
            [planned.data.describe(), planned.notes.clone()].concat()
        } else {
            planned.obstacles.clone()
        };
        details.iter().try_for_each(|line| try_println!("  {line}"))?;
    }
    Ok(())
}

/// It is an error if neither a registry nor Docker's manager has the image.
pub(super) async fn service_spec(import: &Import, planned: &Planned) -> Result<(ServiceSpec, ImageSource)> {
    let mut spec = read::service_spec(&Object::new(&planned.spec)?, &ServiceSpec::default())?;
    spec.volume_group.clone_from(&planned.placed);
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

/// A deploy lists the platforms of the image, and would restart the tasks for any other list. Only a list that excludes one
/// of them is the user's choice.
fn align_platforms(listed: &mut Vec<Platform>, of_image: Vec<Platform>) {
    if listed.is_empty() || of_image.iter().all(|platform| listed.contains(platform)) {
        *listed = of_image;
    }
}

/// Tries the service out with the objects that it needs. Returns the warnings.
async fn dry_run(
    import: &Import,
    docker: &Snapshot,
    ours: &Snapshot,
    planned: &Planned,
    spec: ServiceSpec,
) -> Result<Vec<String>> {
    let is_attached = |network: &&Value| {
        snapshot::attachments(&planned.spec).iter().any(|it| it["Target"] == network["Name"])
    };
    let networks = resources::missing_networks(docker, ours).filter(is_attached);
    let networks =
        networks.map(|network| read::network_spec(&Object::new(&resources::network_spec(network))?));
    let configs = missing(planned, "Config", &docker.configs, &ours.configs).into_iter();
    let stand_in = |secret: &Value| SecretSpec {
        annotations: Some(Annotations { name: snapshot::name(secret).into(), ..Annotations::default() }),
        data: b"unknown".into(),
        ..SecretSpec::default()
    };
    let services = vec![StackService { spec: Some(spec), ..StackService::default() }];
    let request = DeployStackRequest {
        name: format!("import-{}", random_suffix()),
        spec: Some(StackSpec { services, networks: networks.collect::<Result<_, _>>()? }),
        secrets: missing(planned, "Secret", &docker.secrets, &ours.secrets)
            .into_iter()
            .map(stand_in)
            .collect(),
        configs: configs
            .map(|config| read::config_spec(&Object::new(&config["Spec"])?))
            .collect::<Result<_, _>>()?,
        dry_run: true,
        ..DeployStackRequest::default()
    };
    Ok(import.client.control().deploy_stack(request).await.answer()?.warnings)
}

/// The objects of one `kind` that the service uses and this swarm lacks.
fn missing<'a>(planned: &Planned, kind: &str, theirs: &'a [Value], ours: &'a [Value]) -> Vec<&'a Value> {
    let grants = items(&planned.spec["TaskTemplate"]["ContainerSpec"][format!("{kind}s")]);
    let is_used = |object: &&Value| {
        grants.iter().any(|grant| text(&grant[format!("{kind}Name")]) == snapshot::name(object))
    };
    resources::missing(theirs, ours).filter(is_used).collect()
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
mod tests {
    use super::*;

    #[test]
    fn a_service_gets_the_platforms_that_a_deploy_would_list() {
        let platforms = |names: &[&str]| {
            Vec::from_iter(
                names.iter().map(|name| Platform { architecture: (*name).into(), os: "linux".into() }),
            )
        };
        for (in_docker, expected) in [
            (&[][..], &["amd64", "arm64"][..]),
            (&["arm64", "unknown", "amd64"], &["amd64", "arm64"]),
            (&["arm64"], &["arm64"]),
        ] {
            let mut listed = platforms(in_docker);
            align_platforms(&mut listed, platforms(&["amd64", "arm64"]));
            assert_eq!(listed, platforms(expected));
        }
    }
}
