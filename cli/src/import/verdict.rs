//! Finds out whether this swarm can run each service, and prints the report. It changes nothing.

use anyhow::Result;
use docker_json::read::{self, Object};
use proto::local::ResolveImageRequest;
use proto::stack::{DeployStackRequest, StackService, StackSpec};
use proto::wire::{Annotations, SecretSpec, ServiceSpec};
use serde_json::Value;

use super::machines::Machines;
use super::plan::{Fate, Planned, Step};
use super::snapshot::{self, Snapshot};
use super::{Import, items, resources, secrets, text, volumes};
use crate::client::Answer as _;
use crate::client::refusal::Refusal;
use crate::image_name;

/// Adds the obstacles and notes that only the managers and the nodes know.
pub async fn complete(
    import: &Import,
    docker: &Snapshot,
    ours: &Snapshot,
    machines: &Machines,
    step: &mut Step,
) -> Result<()> {
    for planned in step.iter_mut().filter(|it| it.fate == Fate::Moves && it.obstacles.is_empty()) {
        volumes::check(import, planned).await?;
        let unreadable = missing(planned, "Secret", &docker.secrets, &ours.secrets)
            .into_iter()
            .filter(|it| !secrets::is_readable(docker, machines, it));
        planned
            .obstacles
            .extend(unreadable.map(|it| format!("secret {}: {}", snapshot::name(it), resources::UNREADABLE)));
        let checked = async {
            let spec = service_spec(import, planned)?;
            let is_copied = needs_copy(import, &spec).await?;
            dry_run(import, docker, ours, planned, spec).await.map(|warnings| (is_copied, warnings))
        };
        match Box::pin(checked).await {
            Ok((is_copied, warnings)) => {
                planned.notes.extend(
                    is_copied
                        .then(|| "its image is copied from Docker, since no registry provides it".into()),
                );
                planned.notes.extend(warnings);
            }
            Err(error) => planned.obstacles.push(in_dockers_terms(&error)),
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
        let copies = planned.volumes.iter().flat_map(|(name, machines)| {
            machines.iter().map(move |it| format!("volume {name} is copied on {}", it.name))
        });
        let details = if planned.obstacles.is_empty() {
            copies.chain(planned.notes.clone()).collect()
        } else {
            planned.obstacles.clone()
        };
        details.iter().try_for_each(|line| try_println!("  {line}"))?;
    }
    Ok(())
}

pub(super) fn service_spec(import: &Import, planned: &Planned) -> Result<ServiceSpec> {
    let mut spec = read::service_spec(&Object::new(&planned.spec)?, &ServiceSpec::default())?;
    spec.volume_group.clone_from(&planned.placed);
    import.images.set_login(spec.task.get_or_insert_default().container_mut())?;
    Ok(spec)
}

/// Returns whether only Docker's node has the image. It is an error if that lacks it too.
pub(super) async fn needs_copy(import: &Import, spec: &ServiceSpec) -> Result<bool> {
    let container = spec.task.clone().unwrap_or_default().container_mut().clone();
    let (image, registry_auth) = (container.image, container.pull_options.unwrap_or_default().registry_auth);
    let request = ResolveImageRequest { image: image.clone(), registry_auth };
    let Err(error) = import.client.node().resolve_image(request).await.answer() else { return Ok(false) };
    match import.docker.get(&["images", &image, "json"]).call().await {
        Ok(()) => Ok(true),
        Err(_) => Err(error.context(format!(
            "neither a registry nor Docker's manager has {} (use --with-registry-auth, or \"swarmctl image push --swarm\")",
            image_name::without_digest(&image)
        ))),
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
        name: format!("import-{:08x}", rand::random::<u32>()),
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
