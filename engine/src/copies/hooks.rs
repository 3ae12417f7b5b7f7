//! Runs the user's commands before and after a freeze.
//!
//! Invariant: the closing hooks are on disk before an opening hook starts, and stay there until they have
//! succeeded or were given up. So they run at least once.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use lock_map::KeyedLocks;
use proto::copy::progress::Phase;
use proto::model::{FreezeOptions, Hook, ONE_OFF_LABEL};
use proto::printable::abridged_to;
use proto::with_causes;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::group::Group;
use super::store::{ensure_private, write_json};
use super::{Error, Job, Machine, VolumeRef};
use crate::Owner;
use crate::blocking::{block_on, blocking};
use crate::health::Probed;
use crate::runtime::ProcessId;
use crate::runtime::containerd::DataUser;

const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";
const MAX_OUTPUT_BYTES: usize = 500;
/// After a reboot, the service may take a while to come back. These attempts span over ten minutes.
const ATTEMPTS: usize = 25;
const RETRY: ExponentialBuilder = backoff::between(Duration::from_secs(1), Duration::from_secs(30));

pub(super) struct Hooks {
    runtime: Arc<dyn Machine>,
    /// It has a file for each group whose closing hooks are pending.
    directory: PathBuf,
    /// One copy of a group at a time is between its hooks, or it would undo what the other has prepared.
    locks: KeyedLocks,
    failed: Notify,
}

#[derive(Serialize, Deserialize)]
struct Pending {
    volumes: Vec<VolumeRef>,
    commands: Vec<HookCommand>,
}

#[derive(Serialize, Deserialize)]
struct HookCommand {
    service: String,
    arguments: Vec<String>,
    timeout: Duration,
}

impl Hooks {
    pub fn new(runtime: Arc<dyn Machine>, directory: PathBuf) -> Self {
        Self { runtime, directory, locks: KeyedLocks::default(), failed: Notify::new() }
    }

    /// Runs `work` between the hooks, or without them if no container of the group runs.
    ///
    /// Fails if `work` may have seen a task that the opening hooks have not prepared.
    pub fn around<T>(
        &self,
        group: &Group<'_>,
        options: &FreezeOptions,
        job: &Job,
        work: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let key = key_of(group);
        let _lock =
            block_on(job.cancel.run_until_cancelled(self.locks.lock(&key))).ok_or(Error::Cancelled)?;
        if group.running_users()?.is_empty() {
            let value = work()?;
            return group.running_users()?.is_empty().then_some(value).ok_or(Error::TasksChanged);
        }

        let pending = Pending {
            volumes: group.members.iter().map(|live| live.volume.clone()).collect(),
            commands: options.after.iter().map(HookCommand::from).collect(),
        };
        let file = self.directory.join(key);
        ensure_private(&self.directory)?;
        write_json(&file, &pending)?;

        job.enter(Phase::Hook);
        let opening = options.before.iter().map(|hook| self.run(group, &hook.into(), "before", &job.cancel));
        let outcome = opening.collect::<Result<BTreeSet<_>, _>>().and_then(|prepared| {
            let value = work()?;
            // A task never starts twice, so one that still runs has run all along.
            let running = BTreeSet::from_iter(group.running_users()?.into_iter().map(|user| user.id));
            prepared.is_subset(&running).then_some(value).ok_or(Error::TasksChanged)
        });

        job.enter(Phase::Hook);
        let closed = self.close(group, pending, &file, &CancellationToken::new());
        if closed.is_err() {
            self.failed.notify_one();
        }
        outcome.and_then(|value| closed.map(|()| value))
    }

    pub async fn run_pending(self: &Arc<Self>) -> Infallible {
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        loop {
            let mut pauses = RETRY.build();
            let mut attempts = BTreeMap::<String, usize>::new();
            loop {
                let keys = self.pending_keys();
                attempts.retain(|key, _| keys.contains(key));
                if keys.is_empty() {
                    break;
                }

                backoff::sleep(&mut pauses).await;
                for key in keys {
                    let attempt = *attempts.entry(key.clone()).and_modify(|count| *count += 1).or_insert(1);
                    let hooks = self.clone();
                    let cancel = cancel.clone();
                    blocking(move || hooks.retry(&key, attempt, &cancel)).await;
                }
            }
            self.failed.notified().await;
        }
    }

    fn pending_keys(&self) -> BTreeSet<String> {
        let files = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        files
            .filter_map(|file| file.file_name().into_string().ok())
            .filter(|name| !name.contains('.'))
            .collect()
    }

    fn retry(&self, key: &str, attempt: usize, cancel: &CancellationToken) {
        // A copy that is between its hooks closes them itself.
        let Some(_lock) = self.locks.try_lock(key) else { return };
        let file = self.directory.join(key);
        let close = || {
            let read = fs::read(&file).and_then(|text| Ok(serde_json::from_slice(&text)?));
            let pending: Pending = read.map_err(Error::io("read", &file))?;
            let group = Group::locate(&self.runtime, &pending.volumes)?;
            self.close(&group, pending, &file, cancel)
        };

        if let Err(error) = close()
            && attempt >= ATTEMPTS
            && fs::remove_file(&file).is_ok()
        {
            tracing::error!(
                error = with_causes(&error),
                "giving up the command after a copy: run it yourself"
            );
        }
    }

    /// Runs all closing hooks, and leaves those that fail in the file.
    fn close(
        &self,
        group: &Group<'_>,
        mut pending: Pending,
        file: &Path,
        cancel: &CancellationToken,
    ) -> Result<(), Error> {
        let mut first_error = None;
        for command in std::mem::take(&mut pending.commands) {
            if let Err(error) = self.run(group, &command, "after", cancel) {
                first_error.get_or_insert(error);
                pending.commands.push(command);
            }
        }

        match first_error {
            None => fs::remove_file(file).map_err(Error::io("remove", file)),
            Some(error) => write_json(file, &pending).and(Err(error)),
        }
    }

    /// Returns the id of the container in which the command has run.
    fn run(
        &self,
        group: &Group<'_>,
        command: &HookCommand,
        moment: &'static str,
        cancel: &CancellationToken,
    ) -> Result<String, Error> {
        let failed = |reason| Error::Hook { moment, service: command.service.clone(), reason };
        let tasks = group.running_users()?.into_iter().filter(|user| is_task_of(user, &command.service));
        let Some(task) = tasks.min_by_key(DataUser::name) else {
            return Err(failed("none of its tasks runs with these volumes".into()));
        };

        // The fixed name lets a closing hook kill an opening one that has outlived swarmd.
        let exec = format!("hook-{}", key_of(group));
        let process = ProcessId { container: &task.id, exec: &exec };
        let Probed { exit_code, output } =
            block_on(self.runtime.run_hook(process, &command.arguments, command.timeout, cancel))?;

        let output = abridged_to(&output, MAX_OUTPUT_BYTES);
        match exit_code {
            Some(0) => Ok(task.id),
            _ if cancel.is_cancelled() => Err(Error::Cancelled),
            Some(code) => Err(failed(format!("exit code {code}, output {output:?}"))),
            None => Err(failed(output.escape_debug().to_string())),
        }
    }
}

impl From<&Hook> for HookCommand {
    fn from(hook: &Hook) -> Self {
        let timeout = hook.timeout.unwrap_or(Hook::DEFAULT_TIMEOUT);
        Self { service: hook.service.clone(), arguments: hook.command.clone(), timeout }
    }
}

fn key_of(group: &Group<'_>) -> String {
    group.members.iter().map(|live| live.volume.key()).min().unwrap_or_default()
}

fn is_task_of(user: &DataUser, service: &str) -> bool {
    Owner::SwarmTask.has(&user.id)
        && user.labels.get(SERVICE_NAME_LABEL).is_some_and(|name| name == service)
        && !user.labels.contains_key(ONE_OFF_LABEL)
}
