//! Copies the node labels, networks, configs and secrets that this swarm lacks. What it has under the same name stays as it is.

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::model::VXLAN_ID_LIST;
use serde_json::{Value, json};

use super::machines::Machines;
use super::secrets;
use super::snapshot::{self, Snapshot};
use crate::import::{Import, text};
use crate::output::warning::warn;

/// An object that cannot be copied gives a warning. The services that need it then cannot move.
pub async fn copy(import: &Import, docker: &Snapshot, ours: &Snapshot, machines: &Machines) -> Result<()> {
    copy_labels(import, docker, machines).await?;
    for network in missing_networks(docker, ours) {
        create(import, "network", &network_spec(network)).await?;
    }
    for config in missing(&docker.configs, &ours.configs) {
        create(import, "config", &config["Spec"]).await?;
    }
    let wanted = Vec::from_iter(missing(&docker.secrets, &ours.secrets));
    let mut values = secrets::read(import, docker, machines, &wanted).await?;
    for secret in wanted {
        let Some(value) = values.remove(text(&secret["ID"])) else {
            warn(format_args!("secret {} is not copied: {UNREADABLE}", snapshot::name(secret)));
            continue;
        };
        // Docker has filled in a template already.
        let spec = json!({ "Name": snapshot::name(secret), "Labels": secret["Spec"]["Labels"], "Data": STANDARD.encode(value) });
        create(import, "secret", &spec).await?;
    }
    Ok(())
}

pub(super) const UNREADABLE: &str =
    "no task has it, and Docker's manager runs no tasks; use --from with an active manager";

pub(super) fn missing<'a>(theirs: &'a [Value], ours: &'a [Value]) -> impl Iterator<Item = &'a Value> {
    theirs.iter().filter(|object| ours.iter().all(|own| snapshot::name(own) != snapshot::name(object)))
}

pub(super) fn missing_networks<'a>(
    docker: &'a Snapshot,
    ours: &'a Snapshot,
) -> impl Iterator<Item = &'a Value> {
    let is_own = |network: &&Value| {
        network["Ingress"] != true && !["host", "bridge"].contains(&text(&network["Name"]))
    };
    docker
        .networks
        .values()
        .filter(is_own)
        .filter(|network| ours.network_named(text(&network["Name"])).is_none())
}

/// The request that creates the same network. The managers choose their own VXLAN identifier.
pub(super) fn network_spec(network: &Value) -> Value {
    let keys =
        ["Name", "Driver", "EnableIPv6", "IPAM", "Internal", "Attachable", "ConfigFrom", "Options", "Labels"];
    let mut spec = Value::from_iter(keys.map(|key| (key, network[key].clone())));
    spec["Options"].as_object_mut().map(|options| options.remove(VXLAN_ID_LIST));
    spec
}

async fn create(import: &Import, kind: &str, spec: &Value) -> Result<()> {
    let name = text(&spec["Name"]);
    match import.client.engine().post(&[&format!("{kind}s"), "create"]).body(spec).call().await {
        Ok(()) => try_println!("create {kind} {name}")?,
        Err(error) => warn(format_args!("{kind} {name} is not copied: {error:#}")),
    }
    Ok(())
}

async fn copy_labels(import: &Import, docker: &Snapshot, machines: &Machines) -> Result<()> {
    let api = import.client.engine();
    for theirs in &docker.nodes {
        let Some(machine) = machines.get(text(&theirs["ID"])) else { continue };
        let node: Value = api.get(&["nodes", &machine.node]).json().await?;
        let mut spec = node["Spec"].clone();
        let labels = theirs["Spec"]["Labels"].as_object().into_iter().flatten();
        labels
            .filter(|(key, _)| node["Spec"]["Labels"][key].is_null())
            .for_each(|(key, value)| spec["Labels"][key] = value.clone());
        if spec != node["Spec"] {
            let request =
                api.post(&["nodes", &machine.node, "update"]).query("version", &node["Version"]["Index"]);
            request
                .body(&spec)
                .call()
                .await
                .with_context(|| format!("cannot label node {}", machine.name))?;
            try_println!("label node {}", machine.name)?;
        }
    }
    Ok(())
}
