//! Stops one of Docker's services so that it can be started again.
//!
//! The stop is one update, so Docker keeps the user's spec as the previous one.

use anyhow::Result;
use serde_json::{Value, json};

use super::{items, text};
use crate::client::engine_api::EngineApi;

/// The label of a stopped service. Its value is the id of the node that has its volumes, if there is one such node.
const STOPPED_LABEL: &str = "swarmd.imported";

pub fn is_stopped(service: &Value) -> bool {
    service["Spec"]["Labels"][STOPPED_LABEL].is_string()
}

pub fn original_spec(service: &Value) -> &Value {
    let previous = &service["PreviousSpec"];
    if is_stopped(service) && previous["Labels"][STOPPED_LABEL].is_null() {
        previous
    } else {
        &service["Spec"]
    }
}

/// Docker keeps the published ports even of a service without tasks, so they are removed too.
pub async fn stop(docker: &EngineApi, service: &Value, node_of_volumes: &str) -> Result<()> {
    let mut spec = service["Spec"].clone();
    spec["Labels"][STOPPED_LABEL] = node_of_volumes.into();
    spec["EndpointSpec"]["Ports"] = json!([]);
    if spec["Mode"]["Global"].is_object() {
        constrain(&mut spec, format!("node.labels.{STOPPED_LABEL}==never"));
    } else {
        spec["Mode"]["Replicated"]["Replicas"] = 0.into();
    }
    update(docker, service, &spec).await
}

/// Docker does not know where volumes are, so a constraint brings the tasks back to them.
pub async fn start(docker: &EngineApi, id: &str) -> Result<()> {
    let service: Value = docker.get(&["services", id]).json().await?;
    if !is_stopped(&service) {
        return Ok(());
    }
    let mut spec = original_spec(&service).clone();
    anyhow::ensure!(
        spec["Labels"][STOPPED_LABEL].is_null(),
        "Docker's service {} has changed since its import: restore it by hand",
        text(&spec["Name"])
    );
    match text(&service["Spec"]["Labels"][STOPPED_LABEL]) {
        "" => {}
        node => constrain(&mut spec, format!("node.id=={node}")),
    }
    update(docker, &service, &spec).await
}

fn constrain(spec: &mut Value, constraint: String) {
    let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
    let others = items(constraints).iter().filter(|other| **other != constraint).cloned();
    *constraints = others.chain([constraint.clone().into()]).collect();
}

async fn update(docker: &EngineApi, service: &Value, spec: &Value) -> Result<()> {
    let request = docker
        .post(&["services", text(&service["ID"]), "update"])
        .query("version", &service["Version"]["Index"]);
    request.query("registryAuthFrom", "spec").body(spec).call().await
}
