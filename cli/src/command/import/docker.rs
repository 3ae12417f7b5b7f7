//! `import docker`: moves the services of a Docker swarm into this one.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use super::options::ImportOptions;
use crate::client::engine_api::EngineApi;
use crate::client::host::HostOptions;
use crate::import::signals::Signals;
use crate::import::swarm::compose_file::{self, ComposeFile};
use crate::import::swarm::plan::{self, Fate, Step};
use crate::import::swarm::snapshot::Snapshot;
use crate::import::swarm::survey::Survey;
use crate::import::swarm::undo::Undo;
use crate::import::swarm::{docker_service, resources, step, verdict};
use crate::import::{Import, helper};
use crate::output::warning::warn;

#[derive(Debug, Args)]
pub struct Docker {
    /// Stacks, or services without a stack [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    options: ImportOptions,
    /// Only write a Compose file for each stack, below this directory
    #[arg(long, value_name = "DIR", group = "mode")]
    write: Option<PathBuf>,
    /// Remove the imported services, copy their volumes back, and start Docker's services again
    #[arg(long, group = "mode")]
    undo: bool,
    /// With --undo, leave Docker's volumes as they were at the import
    #[arg(long, requires = "undo")]
    no_copy_back: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Docker's data directory, on all nodes or on one [default: the directory that Docker's manager uses]
    #[arg(long, value_name = "[NODE=]DIR")]
    docker_root: Vec<String>,
}

impl Docker {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        if let Some(folder) = &self.write {
            let from = &self.options.from;
            return self.write(&Snapshot::read(&EngineApi::of_docker(from)?, from).await?, folder);
        }

        let work = async |import: &Import, signals: &mut Signals| {
            if self.undo {
                Box::pin(self.undo(import, signals)).await
            } else {
                Box::pin(self.import(import, signals)).await
            }
        };
        self.options.run(host, work).await
    }

    async fn import(&self, import: &Import, signals: &mut Signals) -> Result<()> {
        let survey = signals.unless_stopped(self.survey(import)).await?;
        survey.warn_of_missing_nodes();
        let units = self.units(&survey.docker)?;
        let steps = signals.unless_stopped(Box::pin(survey.steps(import, &units))).await?;
        for line in verdict::report(&steps) {
            try_println!("{line}")?;
        }

        let (ready, blocked): (Vec<_>, Vec<_>) =
            steps.iter().filter(|step| moves(step)).partition(|step| is_ready(step));
        if !(self.options.dry_run || ready.is_empty()) {
            let question = format!(
                "This stops {} in Docker, one after the other, and starts them in this swarm.",
                names(&ready)
            );
            ensure!(self.force || signals.confirm(question).await?, "nothing was imported");

            let copying = async {
                resources::copy(import, &survey.docker, &survey.ours, &survey.machines).await?;
                helper::clean_up(import).await
            };
            signals.unless_stopped(Box::pin(copying)).await?;

            for step in ready {
                let moved = self.move_step(import, signals, step).await;
                moved.with_context(|| format!("{} stays in Docker", names(&[step])))?;
            }
        }

        ensure!(blocked.is_empty(), "{} cannot move: see the report", names(&blocked));
        Ok(())
    }

    /// Plans the step again, since its tasks may have gone to other nodes meanwhile.
    async fn move_step(&self, import: &Import, signals: &mut Signals, reported: &Step) -> Result<()> {
        let units = BTreeSet::from_iter(reported.iter().map(|planned| planned.unit.clone()));
        let planning = async { self.survey(import).await?.steps(import, &units).await };

        for mut step in signals.unless_stopped(Box::pin(planning)).await? {
            step.retain(|planned| planned.fate == Fate::Moves);
            for planned in &step {
                ensure!(units.contains(&planned.unit), "it now shares a volume with {}", planned.unit);
                ensure!(planned.obstacles.is_empty(), "{}: {}", planned.name, planned.obstacles.join("; "));
            }
            Box::pin(step::run(import, signals, &step)).await?;
        }
        Ok(try_println!("{} has moved; --undo takes it back", names(&[reported]))?)
    }

    async fn undo(&self, import: &Import, signals: &mut Signals) -> Result<()> {
        let survey = signals.unless_stopped(self.survey(import)).await?;
        let docker = &survey.docker;
        signals.unless_stopped(Box::pin(helper::remove_all(import))).await?;

        let units = self.units(docker)?;
        let services = Vec::from_iter(
            docker
                .services
                .iter()
                .filter(|it| units.contains(plan::unit(it)) && docker_service::is_stopped(it)),
        );
        ensure!(!services.is_empty(), "no import has stopped any of these services");

        let planning = Undo::plan(import, &survey, services, !self.no_copy_back);
        let undo = signals.unless_stopped(Box::pin(planning)).await?;
        ensure!(self.force || signals.confirm(undo.announcement()).await?, "nothing was changed");

        signals.unless_ctrl_c(Box::pin(undo.run(import))).await?;
        Ok(try_println!("started in Docker again: {}", undo.names())?)
    }

    fn write(&self, docker: &Snapshot, folder: &Path) -> Result<()> {
        for unit in self.units(docker)? {
            ensure!(
                !unit.contains('/') && !unit.starts_with('.'),
                "{unit:?} cannot be the name of a directory"
            );
            let ComposeFile { yaml, left_over } =
                compose_file::write(docker, &unit).with_context(|| format!("cannot describe {unit}"))?;

            let path = folder.join(&unit).join("compose.yaml");
            // Environment variables often hold passwords.
            let file = fs::create_dir_all(folder.join(&unit))
                .and_then(|()| fs::File::options().write(true).create_new(true).mode(0o600).open(&path));
            file.and_then(|mut file| file.write_all(yaml.as_bytes()))
                .with_context(|| format!("cannot write {}", path.display()))?;

            try_println!("{}", path.display())?;
            for setting in left_over {
                warn(format_args!("the file lacks {setting}"));
            }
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
        Box::pin(Survey::of(import, &self.options.from, &self.docker_root)).await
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
