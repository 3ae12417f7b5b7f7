//! Creates the job of a one-off task, follows its task, keeps its lease, and removes it.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};
use proto::model::{JobState, OneOff, Service, Task, TaskCause, TaskState, TaskStatus};
use proto::stack::{CreateOneOffRequest, RenewOneOffRequest};
use proto::wire::RemoveServiceRequest;
use proto::wire::list_tasks_request::Filters;

use crate::client::{Client, idempotent, resolve};
use crate::exit;
use crate::output::warning::{note, warn};

const POLL_PERIOD: Duration = Duration::from_millis(100);
/// A task may run for hours. After `LONG_WAIT`, a second more is not noticed.
const SLOW_POLL_PERIOD: Duration = Duration::from_secs(1);
const LONG_WAIT: Duration = Duration::from_secs(10);
/// The time for which the task may find no node.
const PENDING_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which the command waits until an interrupted task has stopped.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const RENEWAL_RETRY_PAUSE: Duration = Duration::from_secs(1);

const REMOVED: &str =
    "the task was removed: by somebody else, or because this client could not reach the managers";

pub struct Job<'a> {
    client: &'a Client,
    id: String,
    /// The last reason for waiting that the user was told.
    last_note: RefCell<String>,
}

impl<'a> Job<'a> {
    pub async fn create(client: &'a Client, request: CreateOneOffRequest) -> Result<Self> {
        let created =
            idempotent::send(request, async |request| client.control().create_one_off(request).await).await?;
        created.warnings.iter().for_each(warn);
        Ok(Self { client, id: created.service_id, last_note: RefCell::default() })
    }

    /// Renews the lease for ever. If the job is gone, the functions that follow its task say so.
    pub async fn keep_alive(&self) -> Result<()> {
        loop {
            tokio::time::sleep(OneOff::RENEWAL_PERIOD).await;
            while self.renew("").await.is_err() {
                tokio::time::sleep(RENEWAL_RETRY_PAUSE).await;
            }
        }
    }

    /// Returns the task once its node has created the container.
    pub async fn until_prepared(&self) -> Result<Task> {
        let since = Instant::now();
        loop {
            let (job, tasks) = self.read().await?;
            if let Some(run) = job.job_status.filter(|run| run.state == JobState::Failed) {
                let last = tasks.iter().max_by_key(|task| task.meta.created_at);
                bail!("the task cannot start: {}", last.map_or(&run.message, |task| &task.status.err));
            }

            if let Some(task) = tasks.into_iter().find(|task| task.desired == TaskState::Ready) {
                if task.status.state == TaskState::Ready {
                    return Ok(task);
                }
                let is_refused = task.status.state <= TaskState::Pending && !task.status.err.is_empty();
                if is_refused && since.elapsed() > PENDING_TIMEOUT {
                    bail!("the task cannot start: {}", task.status.err);
                }
            }
            pause(since).await;
        }
    }

    /// Lets the task start, and returns once its program has.
    pub async fn start(&self, task: &Task) -> Result<()> {
        self.renew(task.id.as_str()).await?;

        let status = self.until(task, |status| status.state >= TaskState::Running).await?;
        if status.state == TaskState::Running || exit_code(&status).is_some() {
            return Ok(());
        }
        Err(exit::of_failed_start(anyhow!("the task cannot start: {}", cause(&status))))
    }

    /// Returns the exit code of the task's program.
    pub async fn until_ended(&self, task: &Task) -> Result<i32> {
        let status = self.until(task, |status| status.state.is_terminal()).await?;
        exit_code(&status)
            .with_context(|| format!("the task has ended before its command: {}", cause(&status)))
    }

    /// Returns once the task has stopped. A failure only delays the removal, so it must not hide the exit code.
    pub async fn remove(&self) {
        let request = RemoveServiceRequest { service_id: self.id.clone() };
        let remove = async |request| match self.client.control().remove_service(request).await {
            Err(status) if status.code() == tonic::Code::NotFound => {
                Ok(tonic::Response::new(Default::default()))
            }
            answer => answer,
        };
        if let Err(error) = idempotent::send(request, remove).await {
            return warn(format_args!("cannot remove the task now, so the managers will do it: {error}"));
        }

        let since = Instant::now();
        let may_run = |tasks: Vec<Task>| tasks.iter().any(Task::is_placed);
        while since.elapsed() < STOP_TIMEOUT && self.tasks().await.is_ok_and(may_run) {
            pause(since).await;
        }
    }

    async fn renew(&self, released_task: &str) -> Result<()> {
        let request =
            RenewOneOffRequest { service_id: self.id.clone(), released_task_id: released_task.into() };
        idempotent::send(request, async |request| self.client.control().renew_one_off(request).await).await?;
        Ok(())
    }

    /// Waits until the status of the task meets `is_reached`, and tells the user what it waits for.
    async fn until(&self, task: &Task, is_reached: impl Fn(&TaskStatus) -> bool) -> Result<TaskStatus> {
        let since = Instant::now();
        loop {
            let (_, tasks) = self.read().await?;
            let present = tasks.into_iter().find(|it| it.id == task.id).context(REMOVED)?;
            let status = present.status;
            if is_reached(&status) {
                return Ok(status);
            }
            if present.desired > TaskState::Running && status.state < TaskState::Starting {
                bail!(
                    "the task cannot start, because its node is no longer available: run the command again"
                );
            }

            if status.cause == TaskCause::HeldBack && *self.last_note.borrow() != status.message {
                note(format_args!("the task {}", status.message));
                self.last_note.replace(status.message);
            }
            pause(since).await;
        }
    }

    /// Outlasts a restart of the daemon, as the task does.
    async fn read(&self) -> Result<(Service, Vec<Task>)> {
        let since = Instant::now();
        loop {
            match tokio::try_join!(resolve::find_optional::<Service>(self.client, &self.id), self.tasks()) {
                Ok((job, tasks)) => return Ok((job.context(REMOVED)?, tasks)),
                Err(error) if since.elapsed() > OneOff::LEASE => return Err(error),
                Err(_) => tokio::time::sleep(SLOW_POLL_PERIOD).await,
            }
        }
    }

    async fn tasks(&self) -> Result<Vec<Task>> {
        resolve::tasks(self.client, Filters { service_ids: vec![self.id.clone()], ..Filters::default() })
            .await
    }
}

async fn pause(waiting_since: Instant) {
    tokio::time::sleep(if waiting_since.elapsed() < LONG_WAIT { POLL_PERIOD } else { SLOW_POLL_PERIOD })
        .await;
}

/// Returns `None` unless the program has started, and has ended by itself.
fn exit_code(status: &TaskStatus) -> Option<i32> {
    match status.state {
        TaskState::Complete => Some(0),
        TaskState::Failed if status.cause == TaskCause::Process => {
            status.container.as_ref().map(|container| container.exit_code).filter(|code| *code != 0)
        }
        _ => None,
    }
}

fn cause(status: &TaskStatus) -> &str {
    if status.err.is_empty() { &status.message } else { &status.err }
}
