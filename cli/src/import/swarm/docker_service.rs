//! Stops one of Docker's services so that it can be started again.
//!
//! The stop is one update, so Docker keeps the user's spec as the previous one.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::snapshot;
use crate::client::engine_api::EngineApi;
use crate::import::{items, text};

/// The label of a stopped service. Its value is the id of the node that has its data, if there is one such node.
const STOPPED_LABEL: &str = "swarmd.imported";
/// The label of a stopped service with [`WayBack::unnamed`] as JSON.
const UNNAMED_LABEL: &str = "swarmd.imported.volumes";
/// The label of a mount by which a service has got an unnamed volume back. Its value says who had declared that volume.
const RESTORED_LABEL: &str = "swarmd.unnamed";
const BY_IMAGE: &str = "image";
const BY_SERVICE: &str = "service";
/// The label of a service that was started again. Its value is the constraint that brings its tasks back to their data.
const CONSTRAINT_LABEL: &str = "swarmd.imported.constraint";

/// The node and the volumes at which Docker's service finds its data again.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct WayBack {
    /// The id of Docker's node that has all its data, or empty.
    pub node: String,
    /// The generated names of its only task's unnamed volumes, by their paths in the container.
    pub unnamed: BTreeMap<String, String>,
}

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

/// Returns whether a stopped service mounts its unnamed volumes again when it starts.
pub fn restores_unnamed(service: &Value) -> bool {
    service["Spec"]["Labels"][UNNAMED_LABEL].is_string()
}

/// Docker keeps the published ports even of a service without tasks, so they are removed too.
pub async fn stop(docker: &EngineApi, service: &Value, way_back: &WayBack) -> Result<()> {
    let mut spec = service["Spec"].clone();
    spec["Labels"][STOPPED_LABEL] = way_back.node.as_str().into();
    if !way_back.unnamed.is_empty() {
        spec["Labels"][UNNAMED_LABEL] = serde_json::to_string(&way_back.unnamed)?.into();
    }

    spec["EndpointSpec"]["Ports"] = json!([]);
    if snapshot::is_global(&spec) {
        constrain(&mut spec, format!("node.labels.{STOPPED_LABEL}==never"));
    } else {
        spec["Mode"]["Replicated"]["Replicas"] = 0.into();
    }
    update(docker, service, &spec).await
}

/// Starts a stopped service. Docker does not know where data is, so a constraint brings the tasks back to it.
pub async fn start(docker: &EngineApi, service: &Value) -> Result<()> {
    let labels = &service["Spec"]["Labels"];
    let mut spec = original_spec(service).clone();
    ensure!(
        spec["Labels"][STOPPED_LABEL].is_null(),
        "Docker's service {} has changed since its import: restore it by hand",
        text(&spec["Name"])
    );

    let node = text(&labels[STOPPED_LABEL]);
    if !node.is_empty() {
        return_to(&mut spec, node);
    }
    if let Some(unnamed) = labels[UNNAMED_LABEL].as_str() {
        mount_by_name(&mut spec, &serde_json::from_str(unnamed)?);
    }
    update(docker, service, &spec).await
}

/// Reverts what [`start`] has added, so that the spec matches the user's stack file again.
pub fn forget_way_back(spec: &mut Value) {
    forget_names(spec);
    forget_node(spec);
}

fn return_to(spec: &mut Value, node: &str) {
    forget_node(spec);

    let constraint = format!("node.id=={node}");
    if !items(&spec["TaskTemplate"]["Placement"]["Constraints"]).iter().any(|own| *own == constraint) {
        spec["Labels"][CONSTRAINT_LABEL] = constraint.as_str().into();
        constrain(spec, constraint);
    }
}

fn forget_node(spec: &mut Value) {
    let Some(Value::Object(labels)) = spec.get_mut("Labels") else { return };
    let Some(added) = labels.remove(CONSTRAINT_LABEL) else { return };

    if let Some(Value::Array(constraints)) = spec.pointer_mut("/TaskTemplate/Placement/Constraints") {
        constraints.retain(|constraint| *constraint != added);
    }
}

/// A new task would get new, empty volumes.
fn mount_by_name(spec: &mut Value, unnamed: &BTreeMap<String, String>) {
    forget_names(spec);

    let mut mounts = snapshot::mounts(spec).to_vec();
    for (path, volume) in unnamed {
        let declared = mounts.iter().position(|mount| snapshot::has_target(mount, path));
        let declarer = if declared.is_some() { BY_SERVICE } else { BY_IMAGE };
        let index = declared.unwrap_or_else(|| {
            mounts.push(json!({ "Type": "volume", "Target": path }));
            mounts.len() - 1
        });

        mounts[index]["Source"] = volume.as_str().into();
        mounts[index]["VolumeOptions"]["Labels"][RESTORED_LABEL] = declarer.into();
    }
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts.into();
}

fn forget_names(spec: &mut Value) {
    let Some(Value::Array(mounts)) = spec.pointer_mut("/TaskTemplate/ContainerSpec/Mounts") else { return };

    mounts.retain(|mount| mount["VolumeOptions"]["Labels"][RESTORED_LABEL] != BY_IMAGE);
    for mount in mounts {
        if let Some(Value::Object(labels)) = mount.pointer_mut("/VolumeOptions/Labels")
            && labels.remove(RESTORED_LABEL).is_some()
        {
            mount["Source"] = "".into();
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_constraint_that_the_way_back_has_added_is_forgotten() {
        for own in ["node.role==worker", "node.id==a"] {
            let original = json!({ "Labels": {}, "TaskTemplate": { "Placement": { "Constraints": [own] } } });

            let mut spec = original.clone();
            return_to(&mut spec, "a");
            return_to(&mut spec, "a");
            assert!(items(&spec["TaskTemplate"]["Placement"]["Constraints"]).contains(&json!("node.id==a")));

            forget_way_back(&mut spec);
            assert_eq!(spec, original);
        }
    }

    #[test]
    fn unnamed_volumes_return_by_name_and_count_as_unnamed_in_the_next_import() {
        let mounts = json!([{ "Type": "volume", "Target": "/cache/", "ReadOnly": true }]);
        let mut spec = json!({ "TaskTemplate": { "ContainerSpec": { "Mounts": mounts } } });
        let shown = |spec: &Value| {
            let mounts = snapshot::mounts(spec).iter();
            Vec::from_iter(mounts.map(|it| format!("{}:{}", text(&it["Source"]), text(&it["Target"]))))
        };

        let unnamed = BTreeMap::from([("/cache".into(), "c1".into()), ("/data".into(), "d1".into())]);
        mount_by_name(&mut spec, &unnamed);
        mount_by_name(&mut spec, &unnamed);
        assert_eq!(shown(&spec), ["c1:/cache/", "d1:/data"]);

        forget_names(&mut spec);
        assert_eq!(shown(&spec), [":/cache/"]);
        assert_eq!(snapshot::mounts(&spec)[0]["ReadOnly"], true);
    }
}
