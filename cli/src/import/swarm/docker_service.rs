//! Stops one of Docker's services so that it can be started again.
//!
//! The stop is one update, so Docker keeps the user's spec as the previous one.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use docker_json::answer::to_value;

use crate::client::engine_api::EngineApi;
use crate::import::api::mount::Mount;
use crate::import::api::service::{Service, ServiceSpec};

/// The label of a stopped service. Its value is the id of the node that has its data, if there is one such
/// node.
const STOPPED_LABEL: &str = "swarmd.imported";
/// The label of a stopped service with [`WayBack::unnamed`] as JSON.
const UNNAMED_LABEL: &str = "swarmd.imported.volumes";
/// The label of a mount by which a service has got an unnamed volume back. Its value says who had declared
/// that volume.
const RESTORED_LABEL: &str = "swarmd.unnamed";
const BY_IMAGE: &str = "image";
const BY_SERVICE: &str = "service";
/// The label of a service that was started again. Its value is the constraint that brings its tasks back to
/// their data.
const CONSTRAINT_LABEL: &str = "swarmd.imported.constraint";

/// The node and the volumes at which Docker's service finds its data again.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct WayBack {
    /// The id of Docker's node that has all its data, or empty.
    pub node: String,
    /// The generated names of its only task's unnamed volumes, by their paths in the container.
    pub unnamed: BTreeMap<String, String>,
}

pub fn is_stopped(service: &Service) -> bool {
    service.spec.labels.contains_key(STOPPED_LABEL)
}

pub fn original_spec(service: &Service) -> &ServiceSpec {
    match &service.previous_spec {
        Some(previous) if is_stopped(service) && !previous.labels.contains_key(STOPPED_LABEL) => previous,
        _ => &service.spec,
    }
}

/// Returns whether a stopped service mounts its unnamed volumes again when it starts.
pub fn restores_unnamed(service: &Service) -> bool {
    service.spec.labels.contains_key(UNNAMED_LABEL)
}

/// Returns what [`stop`] has recorded in a stopped service.
pub fn way_back(service: &Service) -> Result<WayBack> {
    let labels = &service.spec.labels;
    let unnamed = labels.get(UNNAMED_LABEL).map(|json| serde_json::from_str(json)).transpose()?;
    Ok(WayBack {
        node: labels.get(STOPPED_LABEL).cloned().unwrap_or_default(),
        unnamed: unnamed.unwrap_or_default(),
    })
}

pub async fn stop(docker: &EngineApi, service: &Service, way_back: &WayBack) -> Result<()> {
    update(docker, service, &stopped_spec(service, way_back)?).await
}

/// Starts a stopped service.
pub async fn start(docker: &EngineApi, service: &Service) -> Result<()> {
    update(docker, service, &restarted_spec(service)?).await
}

/// Reverts what [`start`] has added, so that the spec matches the user's stack file again.
pub fn forget_way_back(spec: &mut ServiceSpec) {
    forget_names(spec);
    forget_node(spec);
}

pub(super) fn stopped_spec(service: &Service, way_back: &WayBack) -> Result<ServiceSpec> {
    let mut spec = service.spec.clone();
    spec.labels.insert(STOPPED_LABEL.into(), way_back.node.clone());
    if !way_back.unnamed.is_empty() {
        spec.labels.insert(UNNAMED_LABEL.into(), serde_json::to_string(&way_back.unnamed)?);
    }

    // Docker keeps the published ports even of a service without tasks.
    spec.endpoint.get_or_insert_default().ports.clear();

    if spec.is_global() {
        spec.add_constraint(format!("node.labels.{STOPPED_LABEL}==never"));
    } else {
        spec.mode.replicated.get_or_insert_default().replicas = Some(0);
    }
    Ok(spec)
}

fn restarted_spec(service: &Service) -> Result<ServiceSpec> {
    let mut spec = original_spec(service).clone();
    ensure!(
        !spec.labels.contains_key(STOPPED_LABEL),
        "Docker's service {} has changed since its import: restore it by hand",
        spec.name
    );

    let WayBack { node, unnamed } = way_back(service)?;
    if !node.is_empty() {
        return_to(&mut spec, &node);
    }
    if !unnamed.is_empty() {
        mount_by_name(&mut spec, &unnamed);
    }
    Ok(spec)
}

/// Docker does not know where data is, so a constraint brings the tasks back to it.
fn return_to(spec: &mut ServiceSpec, node: &str) {
    forget_node(spec);

    let constraint = format!("node.id=={node}");
    if !spec.constraints().contains(&constraint) {
        spec.labels.insert(CONSTRAINT_LABEL.into(), constraint.clone());
        spec.add_constraint(constraint);
    }
}

fn forget_node(spec: &mut ServiceSpec) {
    if let Some(added) = spec.labels.remove(CONSTRAINT_LABEL) {
        spec.remove_constraint(&added);
    }
}

/// A new task would get new, empty volumes.
fn mount_by_name(spec: &mut ServiceSpec, unnamed: &BTreeMap<String, String>) {
    forget_names(spec);

    let mounts = &mut spec.task.container.mounts;
    for (path, volume) in unnamed {
        if let Some(declared) = mounts.iter_mut().find(|mount| mount.has_target(path)) {
            declared.source.clone_from(volume);
            declared.set_label(RESTORED_LABEL, BY_SERVICE);
        } else {
            let mut added = Mount::volume(volume, path);
            added.set_label(RESTORED_LABEL, BY_IMAGE);
            mounts.push(added);
        }
    }
}

fn forget_names(spec: &mut ServiceSpec) {
    spec.task.container.mounts.retain_mut(|mount| {
        let Some(declarer) = mount.remove_label(RESTORED_LABEL) else { return true };
        mount.source.clear();
        declarer != BY_IMAGE
    });
}

async fn update(docker: &EngineApi, service: &Service, spec: &ServiceSpec) -> Result<()> {
    let request = docker.post(&["services", &service.id, "update"]).query("version", service.version.index);
    request.query("registryAuthFrom", "spec").body(&to_value(spec)).call().await
}

#[cfg(test)]
mod tests;
