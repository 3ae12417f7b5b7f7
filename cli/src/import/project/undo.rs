//! Takes a project back to Docker. After an interruption, it can be run again.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use proto::model::Volume;
use proto::volume::ListRequest;

use super::container::{self, Container};
use super::record::Record;
use super::{stack, survey};
use crate::client::{Answer as _, resolve};
use crate::import::api::task::Task;
use crate::import::copy_back::{self, CopyBack, WITHOUT_COPY};
use crate::import::machine::Machine;
use crate::import::{Import, exists};
use crate::output::warning::note;

pub struct Undo {
    machine: Machine,
    record: Record,
    /// The move has come as far as the deploy.
    was_deployed: bool,
    copies_back: bool,
}

impl Undo {
    /// Changes nothing.
    pub async fn plan(import: &Import, project: &str, may_copy_back: bool) -> Result<Self> {
        let machine = survey::this_machine(import).await?;
        let record = Record::find(import, project).await?;
        let record = record.with_context(|| format!("no import has stopped a project {project}"))?;

        let was_deployed = record.is_copied(import).await?;
        ensure!(
            was_deployed || !stack::exists(import, project).await?,
            "the import has not deployed the stack {project} that this swarm has: remove it first"
        );

        let copies_back = may_copy_back && was_deployed && !record.volumes.is_empty();
        let undo = Self { machine, record, was_deployed, copies_back };
        undo.check_folders(import).await?;
        if copies_back {
            undo.check_copies(import).await?;
            undo.check_docker(import).await?;
        }
        Ok(undo)
    }

    pub fn announcement(&self) -> String {
        let project = &self.record.project;
        if self.copies_back {
            format!(
                "This removes stack {project}, copies its volumes back, and starts Docker's containers again."
            )
        } else if self.was_deployed {
            format!(
                "This removes stack {project}. In Docker, its volumes lack all data written since the import."
            )
        } else {
            format!("This starts the containers of {project} in Docker again.")
        }
    }

    pub async fn run(&self, import: &Import) -> Result<()> {
        let record = &self.record;
        let mut copy_back = None;
        if self.copies_back {
            copy_back = Some(CopyBack::prepare(import, &self.machine, &record.volumes).await?);
        }

        if self.was_deployed {
            note(format_args!("removing stack {}", record.project));
            stack::remove(import, &record.project).await?;
        }
        if let Some(copy_back) = copy_back {
            let copied = copy_back::run(import, vec![copy_back]).await;
            copied.with_context(|| {
                format!("{} is down: run --undo again, or {WITHOUT_COPY}", record.project)
            })?;
        }

        record.unmark_copied(import).await?;
        container::start_all(import, &record.containers).await?;
        record.remove(import).await?;
        record.warn_of_copies();
        Ok(())
    }

    /// An empty or outdated volume must not take the place of Docker's.
    async fn check_copies(&self, import: &Import) -> Result<()> {
        let api = import.client.engine();
        let host = &self.machine.name;
        let all: Vec<Task> = api.get(&["tasks"]).json().await?;
        let listed = import.client.volumes().list(ListRequest::default()).await.answer()?.volumes;
        let known: Vec<Volume> = resolve::model(listed.into_iter().filter_map(|it| it.volume).collect())?;

        for copy in &self.record.volumes {
            let name = &copy.name;
            let current = known.iter().find(|volume| volume.id.as_str() == name).and_then(Volume::node);
            let is_elsewhere = current.is_some_and(|node| node.as_str() != self.machine.node);
            if is_elsewhere || !exists(api, &["volumes", name]).await? {
                bail!("the data of volume {name} is no longer on {host}; {WITHOUT_COPY}");
            }

            if let Some(task) = all.iter().find(|task| self.is_other_writer(task, name)) {
                bail!("task {} of another service writes to volume {name}: stop it first", task.id);
            }
        }
        Ok(())
    }

    fn is_other_writer(&self, task: &Task, volume: &str) -> bool {
        let container = &task.spec.container;
        let is_own = container.stack() == Some(self.record.project.as_str());
        let writes = container.mounts.iter().any(|mount| mount.source == volume && !mount.read_only);
        writes && !is_own && task.is_running() && task.node_id == self.machine.node
    }

    /// Docker would create a missing folder again, and start on it.
    async fn check_folders(&self, import: &Import) -> Result<()> {
        let is_started = |it: &&Container| {
            self.record.containers.iter().any(|own| own.was_running && own.name == it.name())
        };
        for container in Container::list(import, &self.record.project).await?.iter().filter(is_started) {
            for mount in container.mounts().iter().filter(|mount| mount.kind == "bind") {
                let path = &mount.source;
                ensure!(
                    Path::new(path).try_exists().unwrap_or(true),
                    "Docker's {} mounts {path}, which no longer exists: move it back, or create it to start without its files",
                    container.name()
                );
            }
        }
        Ok(())
    }

    /// Somebody may have run `docker compose up` since the move.
    async fn check_docker(&self, import: &Import) -> Result<()> {
        for container in Container::list(import, &self.record.project).await? {
            let written = self.record.volumes.iter().find(|it| container.writes_to_volume(&it.docker_name));
            if let Some(copy) = written {
                bail!(
                    "{} runs in Docker and writes to volume {}: stop it, or keep its data with --no-copy-back",
                    container.name(),
                    copy.docker_name
                );
            }
        }
        Ok(())
    }
}
