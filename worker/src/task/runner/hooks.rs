//! The parts of a runner that execute its task's `post_start` and `pre_stop` hooks.
//!
//! Invariant: a task is reported as running only after all its `post_start` hooks have succeeded. If the daemon
//! restarts before that, they run again.

use std::convert::Infallible;
use std::future::pending;
use std::ops::ControlFlow;
use std::time::Duration;

use engine::health::Probed;
use engine::runtime::ExecConfig;
use proto::model::{LifecycleHook, TaskStatus};
use proto::printable::abridged_to;
use proto::with_causes;
use tokio::time::{Instant, sleep};

use super::{Runner, until_it_must_end};
use crate::task::step::{Container, ContainerHealth, Failure};

/// The time that all `post_start` hooks of a task may take together.
const POST_START_LIMIT: Duration = Duration::from_mins(10);
/// After this time, the task says what it waits for.
const SLOW_HOOK: Duration = Duration::from_secs(2);
const MAX_LINE_BYTES: usize = 200;

impl Runner {
    pub(super) fn has_post_start(&self) -> bool {
        !self.assigned.task.spec.container.post_start.is_empty()
    }

    /// Breaks if the task has failed or must end.
    pub(super) async fn run_post_start(&mut self) -> ControlFlow<()> {
        if matches!(self.progress.health, ContainerHealth::Unknown { was_running: true, .. })
            || !self.has_post_start()
        {
            return ControlFlow::Continue(());
        }

        let hooks = &self.assigned.task.spec.container.post_start;
        let mut goal = self.goal.clone();
        let outcome = tokio::select! {
            outcome = self.run_hooks(hooks, POST_START_LIMIT) => outcome,
            () = until_it_must_end(&mut goal) => return ControlFlow::Break(()),
            never = self.report_slow_hook() => match never {},
        };

        // The end of the container kills its hooks, and is the better explanation.
        match outcome {
            Err(reason) if matches!(self.inspect().await, Container::Running { .. }) => {
                self.progress.failure = Some(Failure::failed(format!("post_start {reason}")));
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }

    async fn report_slow_hook(&self) -> Infallible {
        sleep(SLOW_HOOK).await;
        let status = self.status(self.progress.state);
        let status =
            TaskStatus { timestamp: self.since, err: "post_start is still running".into(), ..status };
        self.context.statuses.report(self.id(), status);
        pending().await
    }

    /// The hooks get a grace period of their own. If one fails, the task stops all the same, with a warning.
    pub(super) async fn run_pre_stop(&mut self) {
        let hooks = &self.assigned.task.spec.container.pre_stop;
        if matches!(self.progress.container, Container::Running { .. })
            && let Err(reason) = self.run_hooks(hooks, self.stop_grace_period()).await
        {
            tracing::warn!(task = %self.id(), "pre_stop {reason}");
            self.stop_warning = Some(format!("warning: pre_stop {reason}"));
        }
    }

    /// The error continues a sentence that begins with the hooks' key. It leaves out the arguments, which may be secret.
    async fn run_hooks(&self, hooks: &[LifecycleHook], limit: Duration) -> Result<(), String> {
        let start = Instant::now();
        for (number, hook) in (1..).zip(hooks) {
            let LifecycleHook { command, env, dir, user, privileged } = hook.clone();
            let config = ExecConfig { command, env, dir, user, privileged, ..ExecConfig::default() };

            let left = limit.saturating_sub(Duration::from_secs(start.elapsed().as_secs()));
            let reason =
                match self.context.containers.run_lifecycle_hook(self.id().as_str(), &config, left).await {
                    Ok(Probed { exit_code: Some(0), .. }) => continue,
                    Ok(probed) => describe(&probed),
                    Err(error) => with_causes(&error),
                };
            return Err(format!("hook {number} has failed: {reason}"));
        }
        Ok(())
    }
}

fn describe(Probed { exit_code, output }: &Probed) -> String {
    let line = output.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or_default();
    let line = abridged_to(line, MAX_LINE_BYTES);
    match exit_code {
        Some(code) if line.is_empty() => format!("exit code {code}"),
        Some(code) => format!("exit code {code}: {line}"),
        None => line.into_owned(),
    }
}
