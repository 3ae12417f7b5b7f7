//! Waits until a service has converged, that is, runs as its spec says, or fails with the reason why it does
//! not. A service whose tasks run only once has converged when they have ended.
//!
//! This only reads. If the user interrupts it, the managers go on with the change.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use clap::builder::BoolishValueParser;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use proto::model::{
    Mode, Node, NodeId, NodeState, RestartCondition, Service, Slot, Task, TaskState, UpdateState,
};
use proto::wire::list_tasks_request::Filters;

use crate::client::Client;
use crate::interrupt::unless_interrupted;
use crate::resolve::{self, Named as _};

/// Time between two requests for the state of the service, short enough to show progress smoothly.
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// Time for which all tasks must run before the service counts as converged. Broken programs often fail soon
/// after their start.
const STABLE_TIME: Duration = Duration::from_secs(5);
/// Time after which a task that no node can take makes the command fail. Until then a node may become free.
const PENDING_TIMEOUT: Duration = Duration::from_secs(10);
/// Failed tasks in one slot that make the command fail. A single failure may be an accident.
const MAX_FAILURES: usize = 2;

/// The option `--detach`.
#[derive(Clone, Copy, Debug, Args)]
pub struct Detach {
    /// Do not wait for the tasks to run
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", hide_default_value = true, value_name = "BOOL", value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set)]
    detach: bool,
}

/// Options of commands that wait for a service and show its progress.
#[derive(Clone, Copy, Debug, Args)]
pub struct WaitOptions {
    #[command(flatten)]
    detach: Detach,
    /// Show no progress
    #[arg(short, long)]
    quiet: bool,
}

impl Detach {
    /// Waits for the services one after the other, unless `--detach` is set.
    pub async fn wait_for_all<'a>(
        self,
        client: &Client,
        services: impl IntoIterator<Item = &'a str>,
    ) -> Result<()> {
        for service in services.into_iter().filter(|_| !self.detach) {
            wait_until_converged(client, service, false).await?;
        }
        Ok(())
    }
}

impl WaitOptions {
    /// Waits for the service, unless `--detach` is set.
    pub async fn wait_for(self, client: &Client, service: &str) -> Result<()> {
        if self.detach.detach { Ok(()) } else { wait_until_converged(client, service, self.quiet).await }
    }
}

async fn wait_until_converged(client: &Client, service: &str, quiet: bool) -> Result<()> {
    let name = Box::pin(resolve::find::<Service>(client, service)).await?.name().to_owned();
    let goes_on = format!(
        "The managers go on with service {name}; \"swarmctl service ps {name}\" shows how far they are."
    );
    let mut display = Display::new(quiet);
    let converged = unless_interrupted(Box::pin(watch(client, service, &mut display)), goes_on).await;
    display.end();
    let message = converged?;
    if !quiet {
        try_println!("{message}")?;
    }
    Ok(())
}

/// Returns what the user is told once the service has converged.
async fn watch(client: &Client, service: &str, display: &mut Display) -> Result<String> {
    let start = Instant::now();
    let mut stable_since = None;
    loop {
        let service: Service = resolve::find(client, service).await?;
        let filters = Filters { service_ids: vec![service.id.to_string()], ..Default::default() };
        let slots = group_by_slot(&service, resolve::tasks(client, filters).await?);
        let stopping = has_stopping_tasks(client, &slots).await?;
        let convergence = Convergence::of(&service, &slots, stopping, start.elapsed());
        display.show(&slots, &convergence)?;
        let name = service.name();
        match convergence {
            Convergence::Failed(reason) => {
                bail!("service {name} has not converged: {reason}; see \"swarmctl service ps {name}\"");
            }
            Convergence::Progressing { .. } => stable_since = None,
            Convergence::Converged => {
                let since = stable_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= STABLE_TIME {
                    return Ok(format!("verify: service {name} converged"));
                }
            }
            Convergence::Ended(message) => return Ok(message),
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// Identifies a place for one task: a slot of a replicated service, or a node of a global one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SlotKey {
    Slot(Slot),
    Node(Option<NodeId>),
}

impl SlotKey {
    fn label(&self, total: usize) -> String {
        match self {
            Self::Slot(Slot(slot)) => format!("{slot}/{total}"),
            Self::Node(node) => node.as_ref().map_or("?", |node| node.as_str()).chars().take(12).collect(),
        }
    }
}

/// The tasks of each slot, the newest last.
type Slots = BTreeMap<SlotKey, Vec<Task>>;

fn group_by_slot(service: &Service, mut tasks: Vec<Task>) -> Slots {
    tasks.sort_by_key(|task| task.meta.created_at);
    let mut slots = Slots::new();
    if let Mode::Replicated { replicas } = service.spec.mode {
        slots.extend((1..=replicas).map(|slot| (SlotKey::Slot(Slot(slot)), Vec::new())));
    }
    for task in tasks {
        let key = match service.spec.mode {
            Mode::Replicated { .. } | Mode::ReplicatedJob { .. } => SlotKey::Slot(task.slot),
            Mode::Global | Mode::GlobalJob => SlotKey::Node(task.node.clone()),
        };
        slots.entry(key).or_default().push(task);
    }
    slots
}

/// Returns whether old tasks still have to stop. Those on nodes that are not ready do not count: such a node
/// does not report that they have stopped.
async fn has_stopping_tasks(client: &Client, slots: &Slots) -> Result<bool> {
    let stopping = slots.values().flatten().filter(|task| is_stopping(task));
    let node_ids: BTreeSet<&NodeId> = stopping.filter_map(|task| task.node.as_ref()).collect();
    if node_ids.is_empty() {
        return Ok(false);
    }
    let nodes = Node::list(client, vec![], node_ids.iter().map(ToString::to_string).collect()).await?;
    Ok(nodes.iter().any(|node| node.status.state == NodeState::Ready))
}

fn is_stopping(task: &Task) -> bool {
    task.desired > TaskState::Running && !task.status.state.is_terminal()
}

/// The progress of a service towards running as its spec says.
#[derive(Debug, PartialEq, Eq)]
enum Convergence {
    Progressing {
        running: usize,
        total: usize,
    },
    Converged,
    /// All tasks have ended, and the service wants no others. The text has their exit codes.
    Ended(String),
    /// The service will not converge soon, for this reason.
    Failed(String),
}

impl Convergence {
    /// `stopping`: old tasks still have to stop. `waited`: how long the command has waited.
    fn of(service: &Service, slots: &Slots, stopping: bool, waited: Duration) -> Self {
        if let Some(status) = &service.update_status
            && matches!(status.state, UpdateState::Paused | UpdateState::RollbackPaused)
        {
            return Self::Failed(status.message.clone());
        }
        let failure = slots.values().find_map(|tasks| failure_reason(service, tasks, waited));
        if let Some(reason) = failure {
            return Self::Failed(reason);
        }
        let in_progress = |state| matches!(state, UpdateState::Updating | UpdateState::RollbackStarted);
        let updating = service.update_status.as_ref().is_some_and(|status| in_progress(status.state));
        let ended: Vec<&Task> = slots.values().filter_map(|tasks| ended_task(service, tasks)).collect();
        let is_used = |tasks: &&Vec<Task>| current_task(tasks).or(ended_task(service, tasks)).is_some();
        let total = match service.spec.mode {
            Mode::Replicated { replicas } | Mode::ReplicatedJob { completions: replicas, .. } => {
                usize::try_from(replicas).unwrap_or(usize::MAX)
            }
            Mode::Global | Mode::GlobalJob => slots.values().filter(is_used).count(),
        };
        let running = slots.values().filter(|tasks| is_running(tasks)).count();
        if running + ended.len() != total || updating || stopping {
            Self::Progressing { running: running + ended.len(), total }
        } else if running == 0 && !ended.is_empty() {
            Self::Ended(describe_ends(&ended))
        } else {
            Self::Converged
        }
    }
}

/// The newest task of a slot that the managers want to run.
fn current_task(tasks: &[Task]) -> Option<&Task> {
    tasks.iter().rev().find(|task| task.desired <= TaskState::Running)
}

fn is_running(tasks: &[Task]) -> bool {
    current_task(tasks).is_some_and(|task| task.status.state == TaskState::Running && !task.status.has_died())
}

/// The last task of a slot if it has ended successfully and the restart policy wants no other one.
fn ended_task<'a>(service: &Service, tasks: &'a [Task]) -> Option<&'a Task> {
    let may_end = service.spec.task.restart.condition != RestartCondition::Any;
    last_task(service, tasks).filter(|last| may_end && last.status.state == TaskState::Complete)
}

/// The last task of a slot if it has failed and the restart policy allows no other one.
fn finally_failed_task<'a>(service: &Service, tasks: &'a [Task]) -> Option<&'a Task> {
    let runs_once = service.spec.task.restart.condition == RestartCondition::None;
    last_task(service, tasks).filter(|Task { status, .. }| {
        let has_failed = matches!(status.state, TaskState::Failed | TaskState::Rejected);
        status.is_given_up() || (runs_once && has_failed && !status.is_node_fault())
    })
}

/// The last task of a slot, unless an update will replace it. Scaling makes a new version of the spec and replaces none.
fn last_task<'a>(service: &Service, tasks: &'a [Task]) -> Option<&'a Task> {
    let last = tasks.iter().rev().find(|task| task.desired < TaskState::Remove)?;
    (last.spec_version >= service.spec_version || last.is_current_for(service)).then_some(last)
}

fn describe_ends(tasks: &[&Task]) -> String {
    let line =
        |task: &&Task| format!("task {} has ended with exit code {}", task.annotations.name, exit_code(task));
    let mut lines: Vec<String> = tasks.iter().take(MAX_LINES).map(line).collect();
    if tasks.len() > MAX_LINES {
        lines.push(format!("and {} more tasks", tasks.len() - MAX_LINES));
    }
    lines.join("\n")
}

fn exit_code(task: &Task) -> i32 {
    task.status.container.as_ref().map_or(0, |container| container.exit_code)
}

/// The reason why a slot will not have a running task soon, if there is one.
fn failure_reason(service: &Service, tasks: &[Task], waited: Duration) -> Option<String> {
    if is_running(tasks) {
        return None;
    }
    let condition = service.spec.task.restart.condition;
    let updated = tasks.iter().filter(|task| task.spec_version >= service.spec_version);
    let has_failed = |task: &&Task| match task.status.state {
        TaskState::Failed | TaskState::Rejected => true,
        TaskState::Complete => condition == RestartCondition::Any && is_short(task),
        _ => false,
    };
    let failures: Vec<&Task> = updated.filter(has_failed).collect();
    let repeated = failures.last().copied().filter(|_| failures.len() >= MAX_FAILURES);
    if let Some(last) = finally_failed_task(service, tasks).or(repeated) {
        let name = &last.annotations.name;
        return Some(match last.status.state {
            TaskState::Complete if !last.status.is_given_up() => format!(
                "task {name} has ended with exit code {}, as the one before; if it shall run only once, use \
                 --restart-condition none",
                exit_code(last)
            ),
            state => format!("task {name} {state}: {}", last.status.err),
        });
    }
    let pending = current_task(tasks).filter(|task| task.status.state <= TaskState::Pending)?;
    let timed_out = !pending.status.err.is_empty() && waited >= PENDING_TIMEOUT;
    timed_out.then(|| format!("task {} is pending: {}", pending.annotations.name, pending.status.err))
}

/// Returns whether the task has ended too soon for the service to converge. Before its start it may have waited for the
/// delay of restarts.
fn is_short(task: &Task) -> bool {
    let age = task.status.since().duration_since(task.meta.created_at).unwrap_or_default();
    age < task.spec.restart.delay.saturating_add(STABLE_TIME)
}

/// Shows one line for each slot on a terminal. Elsewhere it prints the number of running tasks when it
/// changes.
struct Display {
    quiet: bool,
    terminal: Option<MultiProgress>,
    bars: BTreeMap<SlotKey, ProgressBar>,
    last_line: Option<String>,
}

/// Slots that are shown: as many lines as fit on a usual terminal.
const MAX_LINES: usize = 20;

impl Display {
    fn new(quiet: bool) -> Self {
        let terminal = (!quiet && std::io::stderr().is_terminal()).then(MultiProgress::new);
        Self { quiet, terminal, bars: BTreeMap::new(), last_line: None }
    }

    fn show(&mut self, slots: &Slots, convergence: &Convergence) -> Result<()> {
        if self.quiet {
            return Ok(());
        }
        if let Convergence::Progressing { running, total } = convergence {
            let line = format!("overall progress: {running} out of {total} tasks");
            if self.terminal.is_none() && self.last_line.as_ref() != Some(&line) {
                try_println!("{line}")?;
                self.last_line = Some(line);
            }
        }
        let Some(terminal) = &self.terminal else { return Ok(()) };
        for (key, tasks) in slots.iter().take(MAX_LINES) {
            let bar = self.bars.entry(key.clone()).or_insert_with(|| {
                terminal
                    .add(ProgressBar::new_spinner().with_style(style()).with_prefix(key.label(slots.len())))
            });
            bar.set_message(current_task(tasks).or(tasks.last()).map_or_else(String::new, describe));
            bar.tick();
        }
        Ok(())
    }

    fn end(&self) {
        self.bars.values().for_each(ProgressBar::abandon);
    }
}

fn style() -> ProgressStyle {
    ProgressStyle::with_template("{prefix}: {wide_msg}").unwrap_or_else(|_| ProgressStyle::default_spinner())
}

fn describe(task: &Task) -> String {
    let status = &task.status;
    let details = if status.err.is_empty() { &status.message } else { &status.err };
    if status.state == TaskState::Running || details.is_empty() {
        status.state.to_string()
    } else {
        format!("{} ({details})", status.state)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use proto::model::{
        Annotations, ContainerStatus, Endpoint, EndpointMode, Meta, RestartPolicy, ServiceSpec, TaskSpec,
        TaskStatus, UpdateConfig,
    };

    use super::*;

    fn service(condition: RestartCondition, mode: Mode) -> Service {
        let restart = RestartPolicy { condition, ..RestartPolicy::default() };
        let spec = ServiceSpec {
            annotations: Annotations { name: "job".into(), ..Annotations::default() },
            task: Arc::new(TaskSpec { restart, ..TaskSpec::default() }),
            mode,
            update: UpdateConfig::default(),
            rollback: None,
            endpoint: EndpointMode::Vip,
            ports: Vec::new(),
            rebalance_on_join: false,
            schedule: None,
        };
        Service {
            id: "s1".into(),
            meta: Meta::default(),
            spec: Arc::new(spec),
            spec_version: 1,
            previous_spec: None,
            endpoint: Endpoint::default(),
            update_status: None,
            job_status: None,
            rebalance_status: None,
        }
    }

    fn task(service: &Service, slot: u64, state: TaskState, exit_code: i32) -> Task {
        let mut status = TaskStatus::new(state, "", SystemTime::UNIX_EPOCH);
        let pid = i32::from(state == TaskState::Running);
        status.container = Some(ContainerStatus { pid, exit_code, ..ContainerStatus::default() });
        status.err =
            if exit_code == 0 { String::new() } else { format!("task: non-zero exit ({exit_code})") };
        Task {
            id: format!("t{slot}").into(),
            meta: Meta::default(),
            spec: service.spec.task.clone(),
            spec_version: 1,
            service: service.id.clone(),
            slot: Slot(slot),
            node: Some("n1".into()),
            annotations: Annotations { name: format!("job.{slot}"), ..Annotations::default() },
            service_annotations: Annotations::default(),
            status,
            desired: if state.is_terminal() { TaskState::Shutdown } else { TaskState::Running },
            attachments: Vec::new(),
            endpoint: None,
            log_driver: None,
            generic_resources: Default::default(),
            job_iteration: 0,
        }
    }

    fn converge(service: &Service, tasks: Vec<Task>) -> Convergence {
        Convergence::of(service, &group_by_slot(service, tasks), false, Duration::ZERO)
    }

    #[test]
    fn tasks_that_run_once_converge_when_they_have_ended() {
        let ended = || Convergence::Ended("task job.1 has ended with exit code 0".into());
        for condition in [RestartCondition::None, RestartCondition::OnFailure] {
            let one = service(condition, Mode::Replicated { replicas: 1 });
            let run = |state| converge(&one, vec![task(&one, 1, state, 0)]);
            assert_eq!(run(TaskState::Starting), Convergence::Progressing { running: 0, total: 1 });
            assert_eq!(run(TaskState::Running), Convergence::Converged);
            assert_eq!(run(TaskState::Complete), ended());
            // The process has ended, and a busy node has not removed its network yet.
            let mut exited = task(&one, 1, TaskState::Running, 0);
            exited.status.container = Some(ContainerStatus::default());
            assert_eq!(converge(&one, vec![exited]), Convergence::Progressing { running: 0, total: 1 });
            let global = service(condition, Mode::Global);
            assert_eq!(converge(&global, vec![task(&global, 1, TaskState::Complete, 0)]), ended());
        }
        let two = service(RestartCondition::None, Mode::Replicated { replicas: 2 });
        let half = vec![task(&two, 1, TaskState::Complete, 0), task(&two, 2, TaskState::Starting, 0)];
        assert_eq!(converge(&two, half), Convergence::Progressing { running: 1, total: 2 });
    }

    #[test]
    fn a_failure_and_tasks_that_end_again_and_again_are_reported() {
        let reason = |condition, tasks: &[(TaskState, i32)]| {
            let service = service(condition, Mode::Replicated { replicas: 1 });
            let tasks = tasks.iter().map(|(state, exit_code)| task(&service, 1, *state, *exit_code));
            match converge(&service, tasks.collect()) {
                Convergence::Failed(reason) => reason,
                other => panic!("{other:?}"),
            }
        };
        let failed = reason(RestartCondition::None, &[(TaskState::Failed, 3)]);
        assert_eq!(failed, "task job.1 failed: task: non-zero exit (3)");
        let again = reason(RestartCondition::Any, &[(TaskState::Complete, 0), (TaskState::Complete, 0)]);
        assert!(again.contains("exit code 0") && again.contains("--restart-condition none"), "{again}");
    }

    #[test]
    fn a_slot_that_has_failed_for_good_before_the_service_was_scaled_is_reported() {
        for (condition, state, err) in [
            (RestartCondition::None, TaskState::Failed, "task: non-zero exit (3)"),
            (RestartCondition::Any, TaskState::Complete, "given up after 1 restart"),
        ] {
            let scaled = Service { spec_version: 2, ..service(condition, Mode::Replicated { replicas: 2 }) };
            let mut old = task(&scaled, 1, state, 0);
            old.status.err = err.into();
            let convergence = converge(&scaled, vec![old, task(&scaled, 2, TaskState::Running, 0)]);
            assert_eq!(convergence, Convergence::Failed(format!("task job.1 {state}: {err}")));
        }
    }

    #[test]
    fn tasks_that_end_after_a_while_are_no_failures() {
        let service = service(RestartCondition::Any, Mode::Replicated { replicas: 1 });
        let ended = || {
            let mut task = task(&service, 1, TaskState::Complete, 0);
            task.status.timestamp += Duration::from_secs(60);
            task
        };
        let between = converge(&service, vec![ended(), ended()]);
        assert_eq!(between, Convergence::Progressing { running: 0, total: 1 });
    }
}
