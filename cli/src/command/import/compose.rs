//! `import compose`: moves a project from Docker Compose into this swarm.

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use compose::Project;

use super::options::ImportOptions;
use crate::client::host::HostOptions;
use crate::import::project::move_in;
use crate::import::project::survey::{self, Survey};
use crate::import::project::undo::Undo;
use crate::import::signals::Signals;
use crate::import::{Import, helper};
use crate::input::compose_files::ComposeFiles;

#[derive(Debug, Args)]
pub struct Compose {
    #[command(flatten)]
    files: ComposeFiles,
    #[command(flatten)]
    options: ImportOptions,
    /// Remove the stack, copy its volumes back, and start Docker's containers again
    #[arg(long, group = "mode")]
    undo: bool,
    /// With --undo, leave Docker's volumes as they were at the import
    #[arg(long, requires = "undo")]
    no_copy_back: bool,
    // As in Compose, -f names a file.
    /// Do not ask for confirmation
    #[arg(long)]
    force: bool,
}

impl Compose {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let project = self.files.load()?;

        let work = async |import: &Import, signals: &mut Signals| {
            if self.undo {
                Box::pin(self.take_back(import, signals, &project)).await
            } else {
                Box::pin(self.move_over(import, signals, &project)).await
            }
        };
        self.options.run(host, work).await
    }

    async fn move_over(&self, import: &Import, signals: &mut Signals, project: &Project) -> Result<()> {
        let dry_run = self.options.dry_run;
        let name = survey::name_of(project);
        let mut survey = signals
            .unless_stopped(Box::pin(Survey::of(import, project, self.files.project_name(project))))
            .await?;
        survey.print(name)?;

        if matches!(survey, Survey::CanMove(_)) && !dry_run && !self.force {
            let question = format!("This stops {name} in Docker, and starts it in this swarm.");
            ensure!(signals.confirm(question).await?, "nothing was imported");

            // The answer may have taken hours.
            survey = signals
                .unless_stopped(Box::pin(Survey::of(import, project, self.files.project_name(project))))
                .await?;
            if !matches!(survey, Survey::CanMove(_)) {
                survey.print(name)?;
            }
        }

        match survey {
            Survey::CannotMove { .. } => bail!("{name} cannot move: see the report"),
            Survey::CanMove(ready) if !dry_run => {
                let moved = Box::pin(move_in::run(import, signals, project, *ready)).await;
                moved.with_context(|| format!("{name} stays in Docker"))?;
                Ok(try_println!("{name} has moved; --undo takes it back")?)
            }
            Survey::CanMove(_) | Survey::HasMoved => Ok(()),
        }
    }

    async fn take_back(&self, import: &Import, signals: &mut Signals, project: &Project) -> Result<()> {
        let name = survey::name_of(project);
        let planning = async {
            helper::remove_all(import).await?;
            Undo::plan(import, name, !self.no_copy_back).await
        };
        let undo = signals.unless_stopped(Box::pin(planning)).await?;
        ensure!(self.force || signals.confirm(undo.announcement()).await?, "nothing was changed");

        let undone = signals.unless_ctrl_c(Box::pin(undo.run(import))).await;
        undone.with_context(|| format!("{name} is not back in Docker yet"))?;
        Ok(try_println!("started in Docker again: {name}")?)
    }
}
