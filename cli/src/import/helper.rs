//! Runs shell scripts on a machine, in a temporary service of either swarm.
//!
//! The service's image is empty, and it mounts the machine's own programs. So an import needs no registry.

use anyhow::{Context as _, Result, ensure};
use docker_json::answer::common::Created;
use docker_json::answer::process::Exec;
use futures_util::stream;
use proto::model::AFFINITY_LABEL;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::io::AsyncReadExt as _;

use super::api::container_spec::{ContainerSpec, SecretReference};
use super::api::engine::Image;
use super::api::mount::Mount;
use super::api::node::Info;
use super::api::service::{Service, ServiceSpec};
use super::api::task::Task;
use super::machine::Machine;
use super::{Import, Progress, random_suffix, tasks};
use crate::client::engine_api::{EngineApi, frames};
use crate::command::image::swarm;

/// Its value is the id of the import.
pub const LABEL: &str = "swarmd.import-helper";
/// Its domain cannot exist (RFC 2606).
const IMAGE: &str = "import.invalid/helper";
/// More than the largest secret, or any error.
const MAX_OUTPUT_BYTES: u64 = 4 << 20;

pub struct Helper {
    /// The API of its machine.
    api: EngineApi,
    service: String,
    container: String,
}

impl Helper {
    /// Starts a task of this swarm.
    pub async fn on(import: &Import, machine: &Machine, mounts: Vec<Mount>) -> Result<Self> {
        Self::start_on(import, machine, ContainerSpec { mounts, ..ContainerSpec::default() }).await
    }

    /// Starts a task of this swarm that can read and write all extended attributes.
    pub async fn for_copies(import: &Import, machine: &Machine, mounts: Vec<Mount>) -> Result<Self> {
        let capability_add = vec!["CAP_SYS_ADMIN".into()];
        let container = ContainerSpec { mounts, capability_add, ..ContainerSpec::default() };
        Self::start_on(import, machine, container).await
    }

    /// Starts a task on Docker's node `node`, which is the one whose API the import uses.
    pub async fn in_docker(import: &Import, node: &str, secrets: Vec<SecretReference>) -> Result<Self> {
        import.has_helpers.set(true);

        // With an id, Docker asks no registry.
        let image = create_image(&import.docker).await?;
        let spec = spec(import, &image, node, ContainerSpec { secrets, ..ContainerSpec::default() });

        let started = Self::start(import, &import.docker, import.docker.clone(), &spec).await;
        started.context("cannot start a helper in Docker's swarm")
    }

    async fn start_on(import: &Import, machine: &Machine, container: ContainerSpec) -> Result<Self> {
        let image = ensure_image(import).await?;
        let spec = spec(import, &image, &machine.node, container);

        let started = Self::start(import, import.client.engine(), machine.api(&import.client), &spec).await;
        started.with_context(|| format!("cannot start a helper on {}", machine.name))
    }

    async fn start(import: &Import, manager: &EngineApi, api: EngineApi, spec: &ServiceSpec) -> Result<Self> {
        let service = tasks::create_service(manager, spec).await?;

        let running = async || {
            let tasks = tasks::of_services(manager, &[&service]).await?;
            let trouble = tasks::trouble(tasks.iter());
            ensure!(trouble.is_empty(), "its task does not run{trouble}");

            match tasks.iter().find(|task| task.is_running()).and_then(Task::container_id) {
                Some(id) => Ok(Progress::Done(id.to_owned())),
                None => Ok(Progress::Waiting("its task does not run".into())),
            }
        };
        let container = import.until(running).await?;
        Ok(Self { api, service, container })
    }

    /// Removes a helper of this swarm, and waits until it has released its volumes.
    pub async fn stop(self, import: &Import) -> Result<()> {
        tasks::remove_services(import, &[self.service]).await
    }

    /// Returns the standard output, which passes no log.
    pub async fn run(&self, script: &str, arguments: &[&str]) -> Result<Vec<u8>> {
        let command = [&["/bin/sh", "-ec", script, "sh"], arguments].concat();
        let exec = json!({ "Cmd": command, "AttachStdout": true, "AttachStderr": true });
        let exec: Created =
            self.api.post(&["containers", &self.container, "exec"]).body(&exec).json().await?;
        let id = exec.id.as_str();

        let mut framed = Vec::new();
        let stream = self.api.post(&["exec", id, "start"]).body(&json!({})).upgrade().await?;
        stream.take(MAX_OUTPUT_BYTES).read_to_end(&mut framed).await?;
        let (output, errors) = frames::split(&framed);

        let ended: Exec = self.api.get(&["exec", id, "json"]).json().await?;
        let errors = String::from_utf8_lossy(&errors);
        ensure!(
            ended.exit_code == Some(0) && !ended.running,
            "{}",
            errors.lines().next().unwrap_or("the command was cut off")
        );
        Ok(output)
    }
}

/// Removes this command's helpers from both daemons, and their image unless another import uses it.
pub async fn clean_up(import: &Import) -> Result<()> {
    if !import.has_helpers.replace(false) {
        return Ok(());
    }
    remove(import, |helper| helper.spec.labels.get(LABEL) == Some(&import.id)).await
}

/// Like [`clean_up`], but also removes what a killed import has left.
pub async fn remove_all(import: &Import) -> Result<()> {
    remove(import, |_| true).await
}

async fn remove(import: &Import, is_chosen: impl Fn(&Service) -> bool) -> Result<()> {
    let mut managers = vec![import.client.engine()];
    let docker: Info = import.docker.get(&["info"]).json().await?;
    if docker.swarm.is_manager {
        managers.push(&import.docker);
    }

    let mut is_image_used = false;
    for api in &managers {
        for helper in tasks::services_with_label(api, LABEL).await? {
            if is_chosen(&helper) {
                api.delete(&["services", &helper.id]).call().await?;
            } else {
                is_image_used = true;
            }
        }
    }
    if is_image_used {
        return Ok(());
    }

    if swarm::find(&import.client, IMAGE).await?.is_some() {
        swarm::remove(&import.client, IMAGE).await?;
    }
    for api in managers {
        // The image may never have been made.
        let _ = api.delete(&["images", IMAGE]).query("force", true).call().await;
    }
    Ok(())
}

/// Lets this swarm hold the helpers' image, and returns its name with the digest.
pub async fn ensure_image(import: &Import) -> Result<String> {
    import.has_helpers.set(true);

    let client = &import.client;
    if let Some((held, _)) = swarm::find(client, IMAGE).await? {
        return Ok(held.image);
    }

    create_image(client.engine()).await?;
    Ok(swarm::push(client, IMAGE, swarm::Origin::default()).await?.image)
}

/// Returns the id.
async fn create_image(api: &EngineApi) -> Result<String> {
    // Not every machine has `/lib64`, so it cannot be mounted.
    let mut link = tar::Header::new_gnu();
    link.set_entry_type(tar::EntryType::Symlink);
    link.set_mode(0o777);
    link.set_size(0);
    link.set_uid(0);
    link.set_gid(0);
    link.set_mtime(0);

    let mut archive = tar::Builder::new(Vec::new());
    archive.append_link(&mut link, "lib64", "usr/lib64")?;

    let request = api.post(&["images", "create"]).query("fromSrc", "-").query("repo", IMAGE);
    request
        .archive(stream::iter([archive.into_inner()?]))
        .send()
        .await?
        .for_each_line(|_: IgnoredAny| Ok(()))
        .await?;

    let image: Image = api.get(&["images", IMAGE, "json"]).json().await?;
    Ok(image.id)
}

/// `container` has the settings in which helpers differ.
fn spec(import: &Import, image: &str, node: &str, mut container: ContainerSpec) -> ServiceSpec {
    let binaries = ["/bin", "/lib", "/usr"].map(|path| Mount::bind(path, path).read_only());
    container.mounts.extend(binaries);
    container.image = image.into();
    container.command = vec!["/bin/sleep".into(), "7d".into()];
    container.env = vec!["PATH=/usr/bin:/bin".into()];
    container.stop_signal = Some("SIGKILL".into());

    let mut spec = ServiceSpec::one_shot(format!("swarmd-import-{}", random_suffix()), container, node);
    spec.labels.insert(LABEL.into(), import.id.clone());
    // The volumes and host paths are not its own, so the managers must not record them for its slot.
    spec.labels.insert(AFFINITY_LABEL.into(), "none".into());
    spec
}
