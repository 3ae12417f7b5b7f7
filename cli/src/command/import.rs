//! `import docker`: moves the services of a Docker swarm into this one.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};

use super::service::image::ImageOptions;
use crate::client::Client;
use crate::client::engine_api::EngineApi;
use crate::client::host::HostOptions;
use crate::import::machines::{self, Machines};
use crate::import::plan::{self, Fate, Step};
use crate::import::snapshot::{self, Snapshot};
use crate::import::{Import, compose_file, resources, step, verdict};
use crate::input::confirm;
use crate::output::warning::warn;
use crate::progress::unless_interrupted;
use crate::units;

const BESIDE_DOCKER: &str = "create one beside Docker's with \
    \"swarmctl swarm init --listen-addr 0.0.0.0:2378 --data-path-port 4790\"";

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Move stacks and services from a Docker swarm on the same machines, with their secrets and volumes
    Docker(Docker),
}

#[derive(Debug, Args)]
pub struct Docker {
    /// Stacks, or services without a stack [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Socket of a manager of Docker's swarm
    #[arg(long, value_name = "SOCKET", default_value = "unix:///var/run/docker.sock")]
    from: String,
    /// Only print the report
    #[arg(long, group = "mode")]
    dry_run: bool,
    /// Only write a Compose file for each stack, below this directory
    #[arg(long, value_name = "DIR", group = "mode")]
    write: Option<PathBuf>,
    /// Remove the imported services, and start Docker's again with the data that they had
    #[arg(long, group = "mode")]
    undo: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Docker's data directory, on all nodes or on one [default: that of Docker's manager]
    #[arg(long, value_name = "[NODE=]DIR")]
    docker_root: Vec<String>,
    /// Time limit for tasks to stop or to start; after it, Docker's services start again
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = units::duration)]
    timeout: Duration,
    /// Send your registry credentials to the nodes, so that they can pull the images
    #[arg(long)]
    with_registry_auth: bool,
}

/// Both swarms at one moment.
struct Survey {
    docker: Snapshot,
    ours: Snapshot,
    machines: Machines,
}

impl Command {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let Self::Docker(command) = self;
        let docker = EngineApi::of_docker(&command.from)?;
        if let Some(folder) = &command.write {
            return command.write(&Snapshot::read(&docker, &command.from).await?, folder);
        }
        let images = ImageOptions::with_login(command.with_registry_auth);
        let import =
            Import { client: Client::connect(host).await?, docker, images, timeout: command.timeout };
        if command.undo {
            Box::pin(command.undo(&import)).await
        } else {
            Box::pin(command.import(&import)).await
        }
    }
}

impl Docker {
    async fn import(&self, import: &Import) -> Result<()> {
        let survey = self.survey(import).await?;
        for node in survey
            .docker
            .nodes
            .iter()
            .filter(|node| !survey.machines.values().any(|it| node["ID"] == it.docker_node))
        {
            warn(format_args!(
                "Docker's node {} ({}) has not joined this swarm",
                machines::hostname(node),
                machines::address(node)
            ));
        }
        let steps = survey.steps(import, &self.units(&survey.docker)?).await?;
        verdict::print(&steps)?;
        let (ready, blocked): (Vec<_>, Vec<_>) =
            steps.iter().filter(|step| moves(step)).partition(|step| is_ready(step));
        if !(self.dry_run || ready.is_empty()) {
            let question = format!(
                "This stops {} in Docker, one after the other, and starts them in this swarm.",
                names(&ready)
            );
            ensure!(self.force || confirm::ask(&question)?, "nothing was imported");
            let copying = Box::pin(resources::copy(import, &survey.docker, &survey.ours, &survey.machines));
            unless_interrupted(copying, "The import has stopped.".into())
                .await
                .and(import.clean_up().await)?;
            for step in ready {
                self.move_step(import, step)
                    .await
                    .with_context(|| format!("{} stays in Docker", names(&[step])))?;
            }
        }
        ensure!(blocked.is_empty(), "{} cannot move: see the report", names(&blocked));
        Ok(())
    }

    /// Plans the step again, since its tasks may have gone to other nodes meanwhile.
    async fn move_step(&self, import: &Import, reported: &Step) -> Result<()> {
        let units = BTreeSet::from_iter(reported.iter().map(|planned| planned.unit.clone()));
        for mut step in self.survey(import).await?.steps(import, &units).await? {
            step.retain(|planned| planned.fate == Fate::Moves);
            for planned in &step {
                ensure!(units.contains(&planned.unit), "it now shares a volume with {}", planned.unit);
                ensure!(planned.obstacles.is_empty(), "{}: {}", planned.name, planned.obstacles.join("; "));
            }
            Box::pin(step::run(import, &step)).await?;
        }
        Ok(try_println!("{} has moved; --undo takes it back", names(&[reported]))?)
    }

    async fn undo(&self, import: &Import) -> Result<()> {
        let docker = self.survey(import).await?.docker;
        let units = self.units(&docker)?;
        let services = Vec::from_iter(
            docker.services.iter().filter(|it| units.contains(plan::unit(it)) && plan::is_imported(it)),
        );
        ensure!(!services.is_empty(), "no import has stopped any of these services");
        let listed = Vec::from_iter(services.iter().map(|service| snapshot::name(service))).join(", ");
        let question = format!(
            "This removes {listed} from this swarm. In Docker, they lack all data written since the import."
        );
        ensure!(self.force || confirm::ask(&question)?, "nothing was changed");
        step::undo(import, &services, true).await?;
        import.clean_up().await?;
        Ok(try_println!("started in Docker again: {listed}")?)
    }

    fn write(&self, docker: &Snapshot, folder: &Path) -> Result<()> {
        for unit in self.units(docker)? {
            ensure!(
                !unit.contains('/') && !unit.starts_with('.'),
                "{unit:?} cannot be the name of a directory"
            );
            let (text, left_out) =
                compose_file::write(docker, &unit).with_context(|| format!("cannot describe {unit}"))?;
            let path = folder.join(&unit).join("compose.yaml");
            // Environment variables often hold passwords.
            let file = fs::create_dir_all(folder.join(&unit))
                .and_then(|()| fs::File::options().write(true).create_new(true).mode(0o600).open(&path));
            file.and_then(|mut file| file.write_all(text.as_bytes()))
                .with_context(|| format!("cannot write {}", path.display()))?;
            try_println!("{}", path.display())?;
            left_out.iter().for_each(|setting| warn(format_args!("the file lacks {setting}")));
        }
        Ok(())
    }

    fn units(&self, docker: &Snapshot) -> Result<BTreeSet<String>> {
        let all = BTreeSet::from_iter(docker.services.iter().map(|service| plan::unit(service).to_owned()));
        ensure!(!all.is_empty(), "Docker's swarm has no services");
        for name in &self.names {
            ensure!(
                all.contains(name),
                "Docker has no stack {name}, and no such service without a stack; it has {}",
                Vec::from_iter(all.iter().map(String::as_str)).join(", ")
            );
        }
        Ok(if self.names.is_empty() { all } else { self.names.iter().cloned().collect() })
    }

    async fn survey(&self, import: &Import) -> Result<Survey> {
        let docker = Box::pin(Snapshot::read(&import.docker, &self.from)).await?;
        ensure!(import.client.is_manager().await, "this node is not the manager of a swarm: {BESIDE_DOCKER}");
        let ours = Box::pin(Snapshot::read(import.client.engine(), "this node")).await?;
        ensure!(
            docker.info["Swarm"]["NodeID"] != ours.info["Swarm"]["NodeID"],
            "--from {}: this is swarmd's socket, not Docker's",
            self.from
        );
        let (machines, port) = (machines::pair(&docker, &ours, &self.docker_root)?, docker.data_path_port());
        ensure!(
            machines.is_empty() || port != ours.data_path_port(),
            "both swarms use {port}/udp for their overlay networks: leave this swarm, and {BESIDE_DOCKER}"
        );
        Ok(Survey { docker, ours, machines })
    }
}

impl Survey {
    async fn steps(&self, import: &Import, units: &BTreeSet<String>) -> Result<Vec<Step>> {
        let mut steps = plan::plan(&self.docker, &self.ours, &self.machines);
        steps.retain(|step| step.iter().any(|planned| units.contains(&planned.unit)));
        for step in &mut steps {
            Box::pin(verdict::complete(import, &self.docker, &self.ours, &self.machines, step)).await?;
        }
        Ok(steps)
    }
}

fn moves(step: &Step) -> bool {
    step.iter().any(|planned| planned.fate == Fate::Moves)
}

fn is_ready(step: &Step) -> bool {
    step.iter().all(|planned| planned.obstacles.is_empty())
}

fn names(steps: &[&Step]) -> String {
    let units = BTreeSet::from_iter(steps.iter().copied().flatten().map(|planned| planned.unit.as_str()));
    Vec::from_iter(units).join(", ")
}
