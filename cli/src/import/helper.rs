//! Runs shell scripts on a machine, in a temporary service of either swarm.
//!
//! The service's image is empty, and it mounts the machine's own programs. So an import needs no registry.

use anyhow::{Context as _, Result, ensure};
use futures_util::stream;
use proto::model::NodeId;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use super::machines::Machine;
use super::{Import, snapshot, text};
use crate::client::engine_api::{EngineApi, frames};
use crate::command::image::swarm;

pub const LABEL: &str = "swarmd.import-helper";
/// Its domain cannot exist (RFC 2606).
const IMAGE: &str = "import.invalid/helper";
/// More than the largest secret, or any error.
const MAX_OUTPUT_BYTES: u64 = 4 << 20;

pub struct Helper {
    /// The API of its machine.
    api: EngineApi,
    container: String,
}

impl Helper {
    /// Starts a task of this swarm.
    pub async fn on(import: &Import, machine: &Machine, mounts: Vec<Value>) -> Result<Self> {
        let client = &import.client;
        let image = match swarm::find(client, IMAGE).await? {
            Some((held, _)) => held.image,
            None => {
                create_image(client.engine()).await?;
                swarm::push(client, IMAGE, "").await?.image
            }
        };
        let container = start(import, client.engine(), spec(&image, &machine.node, mounts, &[])).await;
        let container = container.with_context(|| format!("cannot start a helper on {}", machine.name))?;
        Ok(Self { api: client.engine_of(&NodeId::from(machine.node.as_str())), container })
    }

    /// Starts a task on Docker's node `node`, which is the one whose API the import uses.
    pub async fn in_docker(import: &Import, node: &str, secrets: &[Value]) -> Result<Self> {
        // With an id, Docker asks no registry.
        let image = create_image(&import.docker).await?;
        let container = start(import, &import.docker, spec(&image, node, Vec::new(), secrets)).await;
        Ok(Self {
            api: import.docker.clone(),
            container: container.context("cannot start a helper in Docker's swarm")?,
        })
    }

    /// Returns the standard output, which passes no log.
    pub async fn run(&self, script: &str, arguments: &[&str]) -> Result<Vec<u8>> {
        let command = [&["/bin/sh", "-ec", script, "sh"], arguments].concat();
        let exec = json!({ "Cmd": command, "AttachStdout": true, "AttachStderr": true });
        let exec: Value = self.api.post(&["containers", &self.container, "exec"]).body(&exec).json().await?;
        let (id, mut framed) = (text(&exec["Id"]), Vec::new());
        let stream = self.api.post(&["exec", id, "start"]).body(&json!({})).upgrade().await?;
        stream.take(MAX_OUTPUT_BYTES).read_to_end(&mut framed).await?;
        let (output, errors) = frames::split(&framed);
        let ended: Value = self.api.get(&["exec", id, "json"]).json().await?;
        let errors = String::from_utf8_lossy(&errors);
        ensure!(
            ended["ExitCode"] == 0 && ended["Running"] == false,
            "{}",
            errors.lines().next().unwrap_or("the command was cut off")
        );
        Ok(output)
    }
}

pub fn bind(source: &str, target: &str) -> Value {
    json!({ "Type": "bind", "Source": source, "Target": target, "ReadOnly": true })
}

/// It also removes what an interrupted import has left.
pub async fn remove_all(import: &Import) -> Result<()> {
    for api in [import.client.engine(), &import.docker] {
        let helpers: Vec<Value> =
            api.get(&["services"]).query("filters", json!({ "label": { LABEL: true } })).json().await?;
        for helper in helpers {
            api.delete(&["services", text(&helper["ID"])]).call().await?;
        }
    }
    if swarm::find(&import.client, IMAGE).await?.is_some() {
        swarm::remove(&import.client, IMAGE).await?;
    }
    for api in [import.client.engine(), &import.docker] {
        // The image may never have been made.
        let _ = api.delete(&["images", IMAGE]).query("force", true).call().await;
    }
    Ok(())
}

/// Returns the id.
async fn create_image(api: &EngineApi) -> Result<String> {
    // Not every machine has `/lib64`, so it cannot be mounted.
    let (mut archive, mut link) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    link.set_entry_type(tar::EntryType::Symlink);
    link.set_mode(0o777);
    link.set_size(0);
    link.set_uid(0);
    link.set_gid(0);
    link.set_mtime(0);
    archive.append_link(&mut link, "lib64", "usr/lib64")?;
    let request = api.post(&["images", "create"]).query("fromSrc", "-").query("repo", IMAGE);
    request
        .archive(stream::iter([archive.into_inner()?]))
        .send()
        .await?
        .for_each_line(|_: Value| Ok(()))
        .await?;
    Ok(text(&api.get(&["images", IMAGE, "json"]).json::<Value>().await?["Id"]).into())
}

fn spec(image: &str, node: &str, mut mounts: Vec<Value>, secrets: &[Value]) -> Value {
    mounts.extend(["/bin", "/lib", "/usr"].map(|path| bind(path, path)));
    json!({
        "Name": format!("swarmd-import-{:08x}", rand::random::<u32>()),
        "Labels": { LABEL: "true" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": image, "Command": ["/bin/sleep", "7d"], "Env": ["PATH=/usr/bin:/bin"], "StopSignal": "SIGKILL",
                "Mounts": mounts, "Secrets": secrets,
            },
            "Placement": { "Constraints": [format!("node.id=={node}")] },
            "RestartPolicy": { "Condition": "none" },
        },
    })
}

/// Returns the id of the container.
async fn start(import: &Import, manager: &EngineApi, spec: Value) -> Result<String> {
    let created: Value = manager.post(&["services", "create"]).body(&spec).json().await?;
    let running = async || {
        let tasks = snapshot::tasks(manager, &[text(&created["ID"])]).await?;
        let trouble = snapshot::trouble(tasks.iter());
        ensure!(trouble.is_empty(), "its task does not run{trouble}");
        let container = tasks
            .iter()
            .find(|task| snapshot::is_running(task))
            .map(|task| &task["Status"]["ContainerStatus"]["ContainerID"]);
        Ok(container.map(|id| text(id).to_owned()).ok_or_else(|| "its task does not run".to_owned()))
    };
    import.until(running).await
}
