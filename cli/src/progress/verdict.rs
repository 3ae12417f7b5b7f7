//! Asks the managers for their verdict on a service's change, and puts it into words.

use std::time::SystemTime;

use anyhow::Result;
use proto::model::{Service, Task, TaskState, UpdateState};
use proto::stats::convergence::State;
use proto::stats::{Convergence, ConvergenceRequest};
use tonic::Code;

use super::display::MAX_LINES;
use super::slots::{self, Slots, exit_code};
use crate::client::{Answer as _, Client};

pub struct Progress<'a> {
    /// The slots that are as they should be, and all slots. `None` after a failure.
    pub count: Option<(usize, usize)>,
    pub verdict: Option<Verdict<'a>>,
}

/// The end of the waiting, without the output of the task to which it points.
#[derive(Debug, PartialEq)]
pub enum Verdict<'a> {
    Converged(String),
    NotConverged(String, Option<&'a Task>),
}

/// The reason why a job's run may never end.
pub enum Obstacle<'a> {
    /// The last of several failed tasks in one slot.
    Failures(&'a Task),
    NoNode(String),
}

/// Returns `None` if the manager is of release 0.3 or earlier. `since` is the time of the change.
pub async fn ask(client: &Client, service: &Service, since: SystemTime) -> Result<Option<Convergence>> {
    let request = ConvergenceRequest { service_id: service.id.to_string(), since: Some(since.into()) };
    match client.summaries().get_convergence(request).await {
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        answer => answer.answer().map(Some),
    }
}

impl<'a> Obstacle<'a> {
    /// Reads the managers' answer about a run that has not ended.
    pub fn of(answer: Convergence, slots: &'a Slots) -> Option<Self> {
        let task = slots::find(slots, Some(&answer.task_id.as_str().into()));
        (answer.state() == State::Failed).then(|| task.map_or(Self::NoNode(answer.reason), Self::Failures))
    }
}

impl<'a> Progress<'a> {
    /// Reads the managers' answer.
    pub fn of(answer: &Convergence, service: &Service, slots: &'a Slots) -> Self {
        let verdict = match answer.state() {
            State::Progressing => None,
            State::Converged => Some(Verdict::ended(slots).unwrap_or_else(|| Verdict::converged(service))),
            State::Failed => Verdict::paused(service, slots).or_else(|| {
                let task = slots::find(slots, Some(&answer.task_id.as_str().into()));
                let ended =
                    task.filter(|it| it.status.state == TaskState::Complete && !it.status.is_given_up);
                let reason = ended.map_or_else(|| answer.reason.clone(), describe_repeated_end);
                Some(Verdict::failed(service, &reason, task))
            }),
        };
        Self { count: answer.slots.map(|slots| (slots.healthy as usize, slots.total as usize)), verdict }
    }
}

impl<'a> Verdict<'a> {
    pub fn converged(service: &Service) -> Self {
        Self::Converged(format!("verify: service {} converged", service.name()))
    }

    pub fn failed(service: &Service, reason: &str, task: Option<&'a Task>) -> Self {
        Self::NotConverged(format!("{reason}; see \"swarmctl service ps {}\"", service.name()), task)
    }

    /// Returns `None` unless the update or its rollback is paused.
    pub fn paused(service: &Service, slots: &'a Slots) -> Option<Self> {
        let way_out = way_out_of_pause(service)?;
        let message = status_message(service);
        Some(Self::NotConverged(format!("{message}; {way_out}"), failed_task(service, slots)))
    }

    /// Returns `None` unless the last task of each slot has completed.
    fn ended(slots: &Slots) -> Option<Self> {
        let last = slots.values().filter_map(|tasks| tasks.iter().rfind(|it| it.desired < TaskState::Remove));
        let last = Vec::from_iter(last);
        let have_ended = !last.is_empty() && last.iter().all(|task| task.status.state == TaskState::Complete);
        have_ended.then(|| Self::Converged(describe_ends(&last)))
    }
}

pub fn update_state(service: &Service) -> UpdateState {
    service.update_status.as_ref().map_or(UpdateState::Unknown, |status| status.state)
}

pub fn is_updating(service: &Service) -> bool {
    matches!(update_state(service), UpdateState::Updating | UpdateState::RollbackStarted)
}

pub fn status_message(service: &Service) -> &str {
    service.update_status.as_ref().map_or("", |status| &status.message)
}

/// The task that has made the service's update fail.
pub fn failed_task<'a>(service: &Service, slots: &'a Slots) -> Option<&'a Task> {
    slots::find(slots, service.update_status.as_ref()?.failed_task.as_ref())
}

fn way_out_of_pause(service: &Service) -> Option<String> {
    let name = service.name();
    let goes_on = format!("\"swarmctl service update {name}\" continues");
    match update_state(service) {
        UpdateState::Paused => Some(format!("\"swarmctl service rollback {name}\" goes back, {goes_on}")),
        UpdateState::RollbackPaused => Some(goes_on),
        _ => None,
    }
}

pub fn describe_ends(tasks: &[&Task]) -> String {
    let line =
        |task: &&Task| format!("task {} has ended with exit code {}", task.annotations.name, exit_code(task));
    let mut lines: Vec<String> = tasks.iter().take(MAX_LINES).map(line).collect();
    if tasks.len() > MAX_LINES {
        lines.push(format!("and {} more tasks", tasks.len() - MAX_LINES));
    }
    lines.join("\n")
}

pub fn describe_repeated_end(task: &Task) -> String {
    format!(
        "task {} has ended with exit code {}, as the one before; if it shall run only once, use \
         --restart-condition none",
        task.annotations.name,
        exit_code(task)
    )
}
