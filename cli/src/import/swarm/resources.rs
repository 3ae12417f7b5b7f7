//! Copies the node labels, networks, configs and secrets that this swarm lacks. What it has under the same
//! name stays as it is.

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use docker_json::answer::to_value;
use serde_json::Value;

use super::machines::Machines;
use super::secrets;
use super::snapshot::Snapshot;
use crate::import::Import;
use crate::import::api::data::{DataObject, DataSpec};
use crate::import::api::network::{Network, is_predefined};
use crate::import::api::node::Node;
use crate::output::warning::warn;

/// An object that cannot be copied gives a warning. The services that need it then cannot move.
pub async fn copy(import: &Import, docker: &Snapshot, ours: &Snapshot, machines: &Machines) -> Result<()> {
    copy_labels(import, docker, machines).await?;
    for network in missing_networks(docker, ours) {
        create(import, "network", &network.name, &to_value(network.to_request())).await?;
    }
    for config in missing(&docker.configs, &ours.configs) {
        create(import, "config", &config.spec.name, &to_value(&config.spec)).await?;
    }

    let wanted = Vec::from_iter(missing(&docker.secrets, &ours.secrets));
    let mut values = secrets::read(import, docker, machines, &wanted).await?;
    for secret in wanted {
        let Some(value) = values.remove(&secret.id) else {
            warn(format_args!("secret {} is not copied: {UNREADABLE}", secret.spec.name));
            continue;
        };

        // Docker has filled in a template already.
        let spec = DataSpec {
            name: secret.spec.name.clone(),
            labels: secret.spec.labels.clone(),
            data: STANDARD.encode(value),
            ..DataSpec::default()
        };
        create(import, "secret", &spec.name, &to_value(&spec)).await?;
    }
    Ok(())
}

pub(super) const UNREADABLE: &str =
    "no task has it, and Docker's manager runs no tasks; use --from with an active manager";

pub(super) fn missing<'a>(
    theirs: &'a [DataObject],
    ours: &'a [DataObject],
) -> impl Iterator<Item = &'a DataObject> {
    theirs.iter().filter(|object| ours.iter().all(|own| own.spec.name != object.spec.name))
}

pub(super) fn missing_networks<'a>(
    docker: &'a Snapshot,
    ours: &'a Snapshot,
) -> impl Iterator<Item = &'a Network> {
    let of_users =
        docker.networks.values().filter(|network| !network.ingress && !is_predefined(&network.name));
    of_users.filter(|network| ours.network_named(&network.name).is_none())
}

async fn create(import: &Import, kind: &str, name: &str, body: &Value) -> Result<()> {
    match import.client.engine().post(&[&format!("{kind}s"), "create"]).body(body).call().await {
        Ok(()) => try_println!("create {kind} {name}")?,
        Err(error) => warn(format_args!("{kind} {name} is not copied: {error:#}")),
    }
    Ok(())
}

async fn copy_labels(import: &Import, docker: &Snapshot, machines: &Machines) -> Result<()> {
    let api = import.client.engine();
    for theirs in &docker.nodes {
        let Some(machine) = machines.get(&theirs.id) else { continue };
        let node: Node = api.get(&["nodes", &machine.node]).json().await?;

        let mut spec = node.spec.clone();
        for (key, value) in &theirs.spec.labels {
            spec.labels.entry(key.clone()).or_insert_with(|| value.clone());
        }
        if spec == node.spec {
            continue;
        }

        let request = api.post(&["nodes", &machine.node, "update"]).query("version", node.version.index);
        let updated = request.body(&to_value(spec)).call().await;
        updated.with_context(|| format!("cannot label node {}", machine.name))?;
        try_println!("label node {}", machine.name)?;
    }
    Ok(())
}
