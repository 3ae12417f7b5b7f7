//! Chooses the AppArmor profile of a container, and loads the two that swarmd brings. See `docs/guides/privileges.md`.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::Mutex;

use super::ContainerConfig;
use super::spec::effective_capabilities;
use crate::program::find_program;
use crate::{Error, Owner};

const DEFAULT: &str = "swarmd-default";
/// The default profile with the right to mount.
const MOUNTING: &str = "swarmd-mounting";
const PROFILE: &str = include_str!("apparmor.txt");
const PARSER: &str = "apparmor_parser";
const UNCONFINED: &str = "unconfined";
const ENABLED: &str = "/sys/module/apparmor/parameters/enabled";
/// One line for each loaded profile, such as `name (enforce)`.
const LOADED: &str = "/sys/kernel/security/apparmor/profiles";
/// Without a fixed set of features, a newer parser would forbid what this profile does not know.
const ABI: &str = "/etc/apparmor.d/abi/3.0";

/// The time until a failed load is tried again, unless a container starts earlier.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

pub(super) struct AppArmor {
    is_enabled: bool,
    state: Mutex<State>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Untried,
    Loaded,
    FailedAt(Instant),
}

impl AppArmor {
    /// Replaces profiles that are already loaded, so that running containers get this release's rules.
    pub(super) async fn open() -> Self {
        let is_enabled = std::fs::read(ENABLED).is_ok_and(|text| text.starts_with(b"Y"));
        let apparmor = Self { is_enabled, state: Mutex::new(State::Untried) };

        if is_enabled && !is_missing(DEFAULT) {
            apparmor.ensure_loaded().await;
        }
        apparmor
    }

    /// Returns whether containers get the default profile.
    pub(super) fn is_usable(&self) -> bool {
        let has_failed = self.state.try_lock().is_ok_and(|state| matches!(*state, State::FailedAt(_)));
        self.is_enabled && !has_failed && find_program(PARSER).is_some()
    }

    /// Returns whether the last load has failed, and repeats it when that is due.
    pub(super) async fn is_failing(&self) -> bool {
        let State::FailedAt(time) = *self.state.lock().await else { return false };
        time.elapsed() < RETRY_PAUSE || !self.ensure_loaded().await
    }

    /// `None`: the container runs without a profile.
    pub(super) async fn profile(&self, config: &ContainerConfig) -> Result<Option<String>, Error> {
        let own = match config.apparmor_profile.as_str() {
            _ if !self.is_enabled => return Ok(None),
            UNCONFINED => return Ok(None),
            "" if config.privileged => return Ok(None),
            "" if is_task_that_mounts(config) => MOUNTING,
            "" | DEFAULT => DEFAULT,
            MOUNTING => MOUNTING,
            name if is_missing(name) => {
                let reason = format!("{name:?} is not loaded on this node; load it with apparmor_parser");
                return Err(Error::config("AppArmor profile", reason));
            }
            name => return Ok(Some(name.to_owned())),
        };
        Ok(self.ensure_loaded().await.then(|| own.to_owned()))
    }

    /// Returns whether both profiles are loaded. An operator's tools may have unloaded them since the last call.
    async fn ensure_loaded(&self) -> bool {
        let mut state = self.state.lock().await;
        if *state == State::Loaded && !is_missing(DEFAULT) && !is_missing(MOUNTING) {
            return true;
        }

        let loaded = load().await;
        if let Err(error) = &loaded
            && !matches!(*state, State::FailedAt(_))
        {
            tracing::warn!(%error, "cannot load the AppArmor profile {DEFAULT}: containers run without it");
        }
        *state = if loaded.is_ok() { State::Loaded } else { State::FailedAt(Instant::now()) };
        loaded.is_ok()
    }
}

fn mounting_profile() -> String {
    PROFILE.replace(DEFAULT, MOUNTING).replace("  deny mount,\n", "  mount,\n  pivot_root,\n")
}

/// The default profile forbids mounts, and no flag of a service names another one.
fn is_task_that_mounts(config: &ContainerConfig) -> bool {
    let capabilities = effective_capabilities(&config.cap_add, &config.cap_drop);
    Owner::SwarmTask.has(&config.id) && capabilities.is_ok_and(|names| names.contains("CAP_SYS_ADMIN"))
}

/// False if the list cannot be read. The OCI runtime then reports a profile that is missing.
fn is_missing(name: &str) -> bool {
    std::fs::read_to_string(LOADED).is_ok_and(|loaded| !lists(&loaded, name))
}

fn lists(loaded: &str, name: &str) -> bool {
    loaded.lines().any(|line| line.rsplit_once(" (").is_some_and(|(listed, _)| listed == name))
}

async fn load() -> io::Result<()> {
    let missing = || io::Error::other("apparmor_parser is not installed: install the package apparmor");
    let mut command = Command::new(find_program(PARSER).ok_or_else(missing)?);
    command.args(["--replace", "--skip-cache"]).kill_on_drop(true);
    let mut parser = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let abi = if Path::new(ABI).exists() { "abi <abi/3.0>,\n" } else { "" };
    let mut input = parser.stdin.take().expect("it is piped");
    // A parser that has ended early says why.
    let _ = input.write_all([abi, PROFILE, &mounting_profile()].concat().as_bytes()).await;
    drop(input);
    let output = parser.wait_with_output().await?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_found_by_its_whole_name() {
        let loaded = "swarmd-default (enforce)\n/usr/bin/a (b) (complain)\n";
        assert!(lists(loaded, DEFAULT) && lists(loaded, "/usr/bin/a (b)") && !lists(loaded, "swarmd"));
        assert!(PROFILE.contains(&format!("profile {DEFAULT} ")));
    }

    #[test]
    fn a_task_that_has_given_up_mounting_keeps_the_profile() {
        let id = proto::model::id::encode(1);
        let all = ContainerConfig { id, cap_add: vec!["ALL".into()], ..ContainerConfig::default() };
        assert!(is_task_that_mounts(&all));
        assert!(!is_task_that_mounts(&ContainerConfig { cap_drop: vec!["sys_admin".into()], ..all }));
    }

    #[test]
    fn the_second_profile_only_adds_mounts() {
        let second = mounting_profile().replace(MOUNTING, DEFAULT);
        let lacks = |text: &str, line: &str| text.lines().all(|other| other != line);

        assert_eq!(
            Vec::from_iter(second.lines().filter(|it| lacks(PROFILE, it))),
            ["  mount,", "  pivot_root,"]
        );
        assert_eq!(Vec::from_iter(PROFILE.lines().filter(|it| lacks(&second, it))), ["  deny mount,"]);
    }

    #[tokio::test]
    async fn a_failure_to_load_is_reported_and_a_kernel_without_apparmor_stops_no_container() {
        let failed = AppArmor { is_enabled: true, state: Mutex::new(State::FailedAt(Instant::now())) };
        assert!(failed.is_failing().await && !failed.is_usable());

        let without = AppArmor { is_enabled: false, state: Mutex::new(State::Untried) };
        let named = ContainerConfig { apparmor_profile: "own".into(), ..ContainerConfig::default() };
        assert_eq!(without.profile(&named).await.unwrap(), None);
        assert!(!without.is_failing().await);
    }
}
