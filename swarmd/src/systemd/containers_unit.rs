//! The unit `swarmd-containers.service`, which stands for the containers of this machine.
//!
//! It delegates a cgroup to swarmd, so that containers, shims and containerd are not left-over processes of a daemon that
//! restarts. systemd stops it after the daemon, so a job that waits for it tells a shutdown from a restart.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

/// The environment variable in which both units name it.
const VARIABLE: &str = "SWARMD_CONTAINERS_UNIT";
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

pub struct ContainersUnit(String);

/// The children of the unit's cgroup. A cgroup with children cannot have processes itself.
pub struct Cgroups {
    /// The parent of the containers' cgroups.
    pub containers: String,
    /// For containerd, its shims and their loggers.
    pub runtime: String,
}

impl Cgroups {
    pub fn runtime_directory(&self) -> PathBuf {
        directory(&self.runtime)
    }
}

impl ContainersUnit {
    /// `None` unless one of swarmd's units has started this process.
    pub fn find() -> Option<Self> {
        std::env::var(VARIABLE).ok().filter(|name| !name.is_empty()).map(Self)
    }

    /// Returns whether systemd is about to stop the unit.
    pub async fn is_stopping(&self) -> bool {
        let jobs = self.systemctl(&["list-jobs", "--no-legend"]).await;
        jobs.inspect_err(|error| tracing::warn!("{error:#}")).is_ok_and(|jobs| has_stop_job(&jobs))
    }

    /// Prepares the unit's cgroup. Returns `None` with cgroup v1, which systemd cannot delegate safely.
    pub async fn cgroups(&self) -> Option<Cgroups> {
        if !directory("cgroup.controllers").exists() {
            return None;
        }
        self.prepare().await.inspect_err(|error| tracing::warn!("{error:#}")).ok()
    }

    async fn prepare(&self) -> Result<Cgroups> {
        let unit = self.systemctl(&["show", "--property=ControlGroup", "--value"]).await?;
        ensure!(!unit.is_empty(), "{} has no cgroup, so containers run outside of systemd's units", self.0);
        let cgroups =
            Cgroups { containers: format!("{unit}/containers"), runtime: format!("{unit}/runtime") };
        let runtime = directory(&cgroups.runtime);
        fs::create_dir_all(&runtime)
            .with_context(|| format!("cannot create the cgroup {}", runtime.display()))?;
        move_other_processes(&directory(&unit), &runtime);
        // Release 0.2 has left its shims in the daemon's own cgroup.
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        if let Some(own) = own.trim().strip_prefix("0::").filter(|own| own.ends_with(".service")) {
            move_other_processes(&directory(own), &runtime);
        }
        Ok(cgroups)
    }

    async fn systemctl(&self, arguments: &[&str]) -> Result<String> {
        let mut systemctl = Command::new("systemctl");
        systemctl.args(arguments).arg(&self.0).env_remove("NOTIFY_SOCKET");
        let output = systemctl.output().await.context("cannot run systemctl")?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "cannot ask systemd about {}: {}", self.0, errors.trim());
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}

fn directory(cgroup: &str) -> PathBuf {
    Path::new(CGROUP_ROOT).join(cgroup.trim_start_matches('/'))
}

/// Moves all processes except this one.
fn move_other_processes(from: &Path, to: &Path) {
    let own = std::process::id().to_string();
    let processes = fs::read_to_string(from.join("cgroup.procs")).unwrap_or_default();
    for pid in processes.lines().filter(|pid| *pid != own) {
        // The process may have ended meanwhile.
        let _ = fs::write(to.join("cgroup.procs"), pid);
    }
}

/// The columns of `systemctl list-jobs` are the job's number, unit, type and state.
fn has_stop_job(jobs: &str) -> bool {
    jobs.lines().any(|job| matches!(job.split_whitespace().nth(2), Some("stop" | "restart")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_job_that_stops_the_unit_counts() {
        assert!(has_stop_job("412 swarmd-containers.service stop waiting"));
        assert!(has_stop_job("  9 swarmd-containers.service restart waiting"));
        assert!(!has_stop_job("413 swarmd-containers.service start waiting"));
        assert!(!has_stop_job(""));
    }
}
