//! Installs the received package, and rolls back unless its daemon comes up.
//!
//! It runs from a copy of the old binary, outside the daemon's unit, and needs no manager. Each phase is saved
//! before it begins, and can be repeated after a power cut.
//!
//! Invariant: a manager's `raft/` is never touched.

use std::cell::Cell;
use std::fs::File;
use std::io::ErrorKind;
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use proto::upgrade::{Job, Phase, Timing};
use release::{Format, INSTALLED_KEY};
use tokio::time::{sleep, timeout};

use super::probation::{Health, Observation, Probation, Verdict};
use super::probe::Probe;
use super::workspace::{Workspace, format_of};
use super::{files, package, proof, units};
use crate::config::Settings;
use crate::record;

const POLL_PERIOD: Duration = Duration::from_secs(1);
/// The time that the package manager gets to end by itself once the daemon has failed.
const INSTALLER_GRACE: Duration = Duration::from_mins(1);
/// A timeout that was too short for the new daemon must not fail the old one too.
const MIN_ROLLBACK_SECONDS: u32 = 300;

#[tokio::main(flavor = "current_thread")]
pub async fn run(settings: Settings) -> Result<()> {
    let workspace = Workspace::new(&settings.data_root);
    let _lock = match workspace.lock() {
        Ok(lock) => Some(lock),
        // Without a workspace there is no job either.
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => {
            return Err(error).with_context(|| format!("cannot lock {}", workspace.path().display()));
        }
    };
    let Some(job) = workspace.job() else {
        Format::ALL.into_iter().for_each(units::remove_supervisor);
        return Ok(());
    };

    let supervisor = Supervisor {
        format: format_of(&job)?,
        timing: job.timing.unwrap_or_default(),
        probe: Probe::new(&settings),
        package_lock: None,
        old_pid: None,
        settings,
        workspace,
        job,
    };
    Box::pin(supervisor.run()).await;
    Ok(())
}

struct Supervisor {
    settings: Settings,
    workspace: Workspace,
    job: Job,
    format: Format,
    timing: Timing,
    probe: Probe,
    package_lock: Option<File>,
    /// The daemon that ran when this process began to install.
    old_pid: Option<u32>,
}

impl Supervisor {
    async fn run(mut self) {
        let result = match self.job.phase() {
            Phase::Preparing => match self.prepare().await {
                Ok(()) => self.upgrade(Phase::Installing).await,
                Err(error) => self.fail(Phase::Refused, &error),
            },
            Phase::Installing => self.upgrade(Phase::Reinstalling).await,
            // The new release itself may be what brings the machine down.
            Phase::Reinstalling => {
                self.fail(Phase::RollingBack, &anyhow!("the upgrade was interrupted twice"))
            }
            phase => phase,
        };
        let result = if result == Phase::RollingBack { self.roll_back().await } else { result };

        while let Err(error) = self.enter(result) {
            tracing::error!("{error:#}");
            sleep(10 * POLL_PERIOD).await;
        }
        self.workspace.discard_package();
        files::remove(&self.workspace.previous());
        units::remove_supervisor(self.format);
    }

    /// Does all that can be done while the old daemon runs.
    async fn prepare(&mut self) -> Result<()> {
        self.workspace.check_package(self.job.package.as_ref().context("the job names no package")?)?;
        let dependencies = package::install_dependencies(self.format, &self.workspace).await;
        dependencies.context("cannot install the package's dependencies")?;

        self.lock_packages().await?;
        package::save_previous(self.format, &self.workspace).await.context("cannot save the old release")?;
        files::copy(&record::path(&self.settings.data_root), &self.workspace.previous_record())?;

        self.wait_until_healthy().await?;
        self.probe.fetch_unlock_key().await.context("cannot find out whether the swarm uses autolock")
    }

    /// The new daemon must not be blamed for a fault that the node has already.
    async fn wait_until_healthy(&self) -> Result<()> {
        let deadline = Instant::now() + self.timing.timeout();
        loop {
            match self.probe.health().await {
                Health::Healthy => return Ok(()),
                Health::AwaitsOperator => {}
                Health::Unhealthy(reason) => {
                    ensure!(Instant::now() < deadline, "its old daemon is unhealthy: {reason}");
                }
            }
            sleep(POLL_PERIOD).await;
        }
    }

    async fn upgrade(&mut self, attempt: Phase) -> Phase {
        if let Err(error) = Box::pin(self.install(attempt)).await {
            return self.fail(Phase::RollingBack, &error);
        }

        // Without this copy, the next run of the command would only install the release once more.
        warn_if_failed(files::copy(&self.workspace.package(), &package::cached(self.format)));
        warn_if_failed(self.remember_key());
        files::remove(&self.workspace.rescue());
        Phase::Upgraded
    }

    /// The install script expects this key of the next release.
    fn remember_key(&self) -> Result<()> {
        let Some(package) = &self.job.package else { return Ok(()) };
        let key = proof::signer(package)?;
        files::write(&package::prefix(self.format).join(INSTALLED_KEY), format!("{key}\n").as_bytes())
    }

    async fn install(&mut self, attempt: Phase) -> Result<()> {
        self.enter(attempt)?;
        self.lock_packages().await?;
        self.old_pid = units::daemon_status().await?.pid;
        self.switch(package::install(self.format, &self.workspace), self.timing).await
    }

    /// Takes every step even if an earlier one fails: the disk may be full.
    async fn roll_back(&mut self) -> Phase {
        self.workspace.discard_package();
        warn_if_failed(self.enter(Phase::RollingBack));
        let locked = self.lock_packages().await;
        warn_if_failed(units::stop_daemon().await);
        warn_if_failed(self.revert_migrations());

        let mut bypassed = None;
        let installer = async {
            let through_package_manager = async {
                locked?;
                package::install_previous(self.format, &self.workspace).await
            };
            let Err(error) = through_package_manager.await else { return Ok(()) };
            bypassed = Some(error.context("only the files were restored"));
            package::restore_files(self.format, &self.workspace).await
        };
        let timeout_seconds = self.timing.timeout_seconds.max(MIN_ROLLBACK_SECONDS);
        let switched = Box::pin(self.switch(installer, Timing { timeout_seconds, monitor_seconds: 0 })).await;

        match (switched, bypassed) {
            (Ok(()), None) => Phase::RolledBack,
            (Ok(()), Some(error)) => self.fail_and_keep_previous(Phase::RolledBack, &error),
            (Err(error), _) => {
                // The cause may pass, for example if it is the network.
                warn_if_failed(units::restart_daemon().await);
                self.fail_and_keep_previous(Phase::Stranded, &error.context("the rollback has failed too"))
            }
        }
    }

    /// Leaves the old release on the node, for the operator who must finish the rollback.
    fn fail_and_keep_previous(&mut self, next: Phase, error: &anyhow::Error) -> Phase {
        self.fail(next, error);
        let advice = match self.workspace.keep_previous(self.format) {
            Ok(path) if path.is_dir() => anyhow!("the files of the old release are in {}", path.display()),
            Ok(path) => anyhow!("reinstall the old package, {}", path.display()),
            Err(error) => error,
        };
        self.fail(next, &advice)
    }

    /// This binary is the old release, so it knows which files that can read.
    fn revert_migrations(&self) -> Result<()> {
        let data_root = &self.settings.data_root;
        if worker::check_format(data_root).is_err() {
            worker::discard_database(data_root)?;
        }
        if record::load(data_root).is_err() {
            files::copy(&self.workspace.previous_record(), &record::path(data_root))?;
        }
        Ok(())
    }

    /// Runs `installer`, and meanwhile watches the daemon that it brings.
    async fn switch(&self, installer: impl Future<Output = Result<()>>, timing: Timing) -> Result<()> {
        let is_installed = Cell::new(false);
        let mut installer = pin!(installer);
        let mut watching = pin!(self.watch(timing, &is_installed));

        tokio::select! {
            installed = &mut installer => installed?,
            failed = &mut watching => {
                // A script may be waiting for this daemon. Killing the package manager is the last resort.
                warn_if_failed(units::stop_daemon().await);
                let _ = timeout(INSTALLER_GRACE, installer).await;
                return failed;
            }
        }

        // An archive has no script that restarts the daemon, and policy-rc.d can forbid that.
        if !units::daemon_status().await?.pid.is_some_and(|pid| self.is_new(pid)) {
            units::restart_daemon().await?;
        }
        is_installed.set(true);
        watching.await
    }

    async fn watch(&self, timing: Timing, is_installed: &Cell<bool>) -> Result<()> {
        let mut probation = Probation::new(timing);
        loop {
            let is_installed = is_installed.get();
            sleep(POLL_PERIOD).await;

            // systemd does not answer while it reloads on a slow machine.
            let Ok(mut unit) = units::daemon_status().await else { continue };
            unit.pid = unit.pid.filter(|pid| self.is_new(*pid));
            let health = self.probe.health().await;

            match probation.judge(Observation { unit, health, is_installed }, Instant::now()) {
                Verdict::Undecided => {}
                Verdict::Passed => return Ok(()),
                Verdict::Failed(reason) => bail!(reason),
            }
        }
    }

    fn is_new(&self, pid: u32) -> bool {
        self.old_pid != Some(pid) && !units::runs_replaced_binary(pid)
    }

    async fn lock_packages(&mut self) -> Result<()> {
        if self.package_lock.is_none() {
            self.package_lock = package::lock(self.format).await?;
        }
        Ok(())
    }

    fn enter(&mut self, phase: Phase) -> Result<()> {
        tracing::info!(?phase, "the upgrade of this node enters a new phase");
        self.job.set_phase(phase);
        self.workspace.save_job(&self.job)
    }

    /// Adds `error` to the job's report, and returns `next`.
    fn fail(&mut self, next: Phase, error: &anyhow::Error) -> Phase {
        tracing::error!("{error:#}");
        let separator = if self.job.error.is_empty() { "" } else { "; " };
        self.job.error += &format!("{separator}{error:#}");
        next
    }
}

fn warn_if_failed(result: Result<()>) {
    if let Err(error) = result {
        tracing::warn!("{error:#}");
    }
}
