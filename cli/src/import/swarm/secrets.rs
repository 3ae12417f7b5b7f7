//! Reads the values of Docker's secrets, which its API shows to nobody but tasks.
//!
//! Invariant: a value passes only through memory.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::machines::Machines;
use super::snapshot::{self, Snapshot};
use crate::import::helper::{Helper, bind};
use crate::import::{Import, items, tasks, text};

/// The values by the ids of the secrets.
pub type Values = BTreeMap<String, Vec<u8>>;

/// Leaves out the secrets that are not [readable](is_readable).
pub async fn read(
    import: &Import,
    docker: &Snapshot,
    machines: &Machines,
    secrets: &[&Value],
) -> Result<Values> {
    let mut values = Values::new();
    if secrets.is_empty() {
        return Ok(values);
    }
    if let Some(node) = active_manager(docker) {
        let grant = |secret: &&Value| {
            let file = json!({ "Name": secret["ID"], "UID": "0", "GID": "0", "Mode": 0o400 });
            json!({ "SecretID": secret["ID"], "SecretName": snapshot::name(secret), "File": file })
        };
        let helper = Helper::in_docker(import, node, &Vec::from_iter(secrets.iter().map(grant))).await?;
        for secret in secrets {
            values.insert(text(&secret["ID"]).into(), read_file(&helper, "/run/secrets", secret).await?);
        }
        return Ok(values);
    }
    for machine in machines.values() {
        let helper_needed = |secret: &&&Value| !values.contains_key(text(&secret["ID"]));
        let here = secrets.iter().filter(helper_needed).filter_map(|secret| {
            Some((secret, users(docker, secret).find(|task| task["NodeID"] == machine.docker_node)?))
        });
        let here = Vec::from_iter(here);
        if here.is_empty() {
            continue;
        }
        let helper = Helper::on(
            import,
            machine,
            vec![bind(&format!("{}/containers", machine.docker_root), "/containers")],
        )
        .await?;
        for (secret, task) in here {
            let folder = format!(
                "/containers/{}/mounts/secrets",
                text(&task["Status"]["ContainerStatus"]["ContainerID"])
            );
            values.insert(text(&secret["ID"]).into(), read_file(&helper, &folder, secret).await?);
        }
    }
    Ok(values)
}

/// If Docker's manager runs no tasks, a value can only come from the memory file system of a task that has it.
pub fn is_readable(docker: &Snapshot, machines: &Machines, secret: &Value) -> bool {
    active_manager(docker).is_some()
        || users(docker, secret).any(|task| machines.contains_key(text(&task["NodeID"])))
}

fn active_manager(docker: &Snapshot) -> Option<&str> {
    let own = docker.nodes.iter().find(|node| node["ID"] == docker.info["Swarm"]["NodeID"])?;
    (own["Spec"]["Availability"] == "active").then(|| text(&own["ID"]))
}

fn users<'a>(docker: &'a Snapshot, secret: &'a Value) -> impl Iterator<Item = &'a Value> {
    let has_it = |task: &&Value| {
        items(&task["Spec"]["ContainerSpec"]["Secrets"]).iter().any(|it| it["SecretID"] == secret["ID"])
    };
    docker.tasks.iter().filter(|task| tasks::is_running(task)).filter(has_it)
}

async fn read_file(helper: &Helper, folder: &str, secret: &Value) -> Result<Vec<u8>> {
    let read = helper.run(r#"cat "$1/$2""#, &[folder, text(&secret["ID"])]).await;
    read.with_context(|| format!("cannot read secret {}", snapshot::name(secret)))
}
