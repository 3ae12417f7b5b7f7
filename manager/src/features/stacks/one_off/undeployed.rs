//! Runs a one-off task of a service that only the project has, such as one whose profile is off.
//!
//! Invariant: nothing changes that a deployed service uses, and the stack gets no revision.

use proto::capabilities::Capability;
use proto::model::{DataSpec, PROJECT_FILES_LABEL, ServiceId, ServiceSpec, StackSpec, VolumeKind};
use proto::stack::CreateOneOffRequest;
use raft_store::{Tables, Transaction};

use super::{create_job, create_one_off, files};
use crate::error::Error;
use crate::features::stacks::kind::Kind;
use crate::features::stacks::{Premises, members, resources, volumes};
use crate::rules::{capabilities, validate};

/// Creates the job, with the networks, secrets, configs and volumes that it needs. `spec` holds its service alone.
pub fn create_undeployed_one_off(
    tx: &mut Transaction,
    id: &ServiceId,
    request: &CreateOneOffRequest,
    spec: &StackSpec,
    data: &[DataSpec],
    premises: &Premises,
) -> Result<Vec<String>, Error> {
    // A token's rights are checked against the deployed service, so no other settings may run under its name.
    if tx.services().by_dns_name(&request.service).next().is_some() {
        return create_one_off(tx, id, request);
    }
    capabilities::check(tx, Capability::OneOffTasks)?;
    let origin = match &spec.services[..] {
        [only] if only.name() == request.service => &only.spec,
        _ => return Err(Error::not_found("service", &request.service)),
    };
    validate::setting_labels(origin, None)?;
    if !request.skip_dependencies {
        check_dependencies(tx, &request.name, origin)?;
    }

    for network in spec.networks.iter().filter(|network| is_attached(origin, &network.annotations.name)) {
        if tx.networks().by_name(&network.annotations.name).is_none() {
            resources::ensure_network(tx, network)?;
        }
    }
    let mut warnings = provide_data(tx, origin, data)?;

    let mut spec = spec.clone();
    files::choose_volumes(tx, &mut spec.services[0].spec);
    let mut about_data =
        volumes::Context { is_one_off: true, ..volumes::Context::new(&request.name, premises, Kind::Deploy) };
    volumes::place(tx, &mut about_data, &mut spec)?;
    warnings.append(&mut about_data.warnings);
    warnings.extend(unseen_writes(tx, &spec.services[0].spec));

    create_job(tx, id, request, &spec.services[0].spec)?;
    Ok(warnings)
}

fn check_dependencies(view: &Tables, stack: &str, service: &ServiceSpec) -> Result<(), Error> {
    let mut required = service.dependencies.iter().filter(|dependency| !dependency.is_optional);
    match required.find(|dependency| members::service(view, stack, &dependency.service).is_err()) {
        Some(missing) => Err(Error::Precondition(format!(
            "{} depends on {}, which is not deployed: deploy it with its --profile, or add --no-deps",
            service.annotations.name, missing.service
        ))),
        None => Ok(()),
    }
}

/// Before a service is stored, its attachments name their networks.
fn is_attached(service: &ServiceSpec, network: &str) -> bool {
    service.task.networks.iter().any(|attachment| attachment.network.as_str() == network)
}

/// Stores the service's secrets and configs. Returns a warning for each that keeps its deployed content.
fn provide_data(
    tx: &mut Transaction,
    service: &ServiceSpec,
    data: &[DataSpec],
) -> Result<Vec<String>, Error> {
    let references = &service.task.container.data_references;
    let is_needed = |spec: &&DataSpec| {
        references.iter().any(|it| it.kind == spec.kind && it.name == spec.annotations.name)
    };

    let mut warnings = Vec::new();
    for spec in data.iter().filter(is_needed) {
        let name = &spec.annotations.name;
        let present = tx.data_objects().by_name(spec.kind, name);
        let in_use =
            present.filter(|it| tx.data_usage().references_to(it).any(|(user, _)| user.one_off.is_none()));

        match in_use {
            Some(deployed) if deployed.spec.data == spec.data => {}
            Some(_) => {
                let subject = spec.annotations.labels.get(PROJECT_FILES_LABEL).unwrap_or(name);
                warnings.push(format!(
                    "the task gets {subject} as it was deployed: deploy to give it your changes"
                ));
            }
            None => {
                resources::ensure_data(tx, spec, None).map_err(|it| it.about(spec.kind.name(), name))?;
            }
        }
    }
    Ok(warnings)
}

/// Warns of each copy that only this service writes to. No deploy has announced it, and it is often meant for a backup.
fn unseen_writes<'a>(view: &'a Tables, service: &'a ServiceSpec) -> impl Iterator<Item = String> + 'a {
    let written = service.task.container.mounts.iter().filter(|mount| !mount.read_only);
    written.filter_map(|mount| {
        let volume = view.volumes().get(&mount.source.as_str().into())?;
        let VolumeKind::ProjectFolder { path } = &volume.kind else { return None };
        let mut deployed = view.services().iter().filter(|it| it.one_off.is_none());
        let is_shared = deployed.any(|it| it.spec.volume_group.contains(&volume.id));
        (!is_shared).then(|| {
            format!(
                "the task writes to a copy of {path} in the volume {}, and not to your project: after \"swarmctl stack \
                 deploy --in-place\" on a manager, it uses the project's own",
                volume.id
            )
        })
    })
}
