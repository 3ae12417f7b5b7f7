//! Waits for one run of a job. The managers decide how it ends, and when to give up on it.

use std::time::{Instant, SystemTime};

use anyhow::Result;
use proto::model::{JobState, Mode, Service, Task, TaskState};

use super::slots::{self, Slots, exit_code, has_failed};
use super::verdict::{self, Obstacle};
use super::{Awaited, Display, Failure, Outcome, legacy};
use crate::client::Client;

pub struct Run {
    iteration: u64,
    /// The time of the change that has started the run.
    since: SystemTime,
    /// The last time at which a task of the run had a node. Only `legacy` needs it.
    active_at: Instant,
}

#[derive(Debug, PartialEq)]
enum Verdict<'a> {
    Complete,
    /// The text follows the name of the job.
    Failed(String, Option<&'a Task>),
}

impl Awaited for Run {
    async fn check(
        &mut self,
        client: &Client,
        service: &Service,
        display: &mut Display,
    ) -> Result<Option<Outcome>> {
        // The tasks are read after the verdict, so that they include the one that it names.
        let answer = verdict::ask(client, service, self.since).await?;
        let mut tasks = slots::tasks_of(client, service).await?;
        tasks.retain(|task| task.job_iteration == self.iteration);
        if tasks.iter().any(Task::is_placed) {
            self.active_at = Instant::now();
        }
        let slots = slots::group_by_slot(service, tasks);
        let (completed, total) = count(service, &slots);
        display.summarize("job", completed, total)?;
        display.show_slots(&slots, total);

        let obstacle = match answer {
            Some(answer) if answer.service_version != service.meta.version => None,
            Some(answer) => Obstacle::of(answer, &slots),
            None => legacy::job::obstacle(service, &slots, self.active_at.elapsed()),
        };
        let name = service.name();
        Ok(match self.verdict(service, &slots, obstacle) {
            None => None,
            Some(Verdict::Complete) => Some(Ok(format!("job {name} is complete"))),
            Some(Verdict::Failed(text, task)) => {
                let mut failure = Failure::new(format!("job {name} {text}"));
                failure.exit_code =
                    task.and_then(|task| u8::try_from(exit_code(task)).ok()).unwrap_or(1).max(1);
                Some(Err(failure.with_output(client, task).await))
            }
        })
    }
}

impl Run {
    pub fn new(iteration: u64, since: SystemTime) -> Self {
        Self { iteration, since, active_at: Instant::now() }
    }

    fn verdict<'a>(
        &self,
        service: &Service,
        slots: &'a Slots,
        obstacle: Option<Obstacle<'a>>,
    ) -> Option<Verdict<'a>> {
        let status = service.job_status.as_deref()?;
        if status.iteration > self.iteration {
            let (completed, total) = count(service, slots);
            let text = format!("was started again before run {} was seen to end", self.iteration);
            return Some(if completed == total && total > 0 {
                Verdict::Complete
            } else {
                Verdict::Failed(text, None)
            });
        }
        match status.state {
            JobState::Complete => Some(Verdict::Complete),
            JobState::Failed => {
                let mut last_tasks = slots.values().filter_map(|tasks| tasks.last());
                let task = slots::find(slots, status.failed_task.as_ref())
                    .or_else(|| last_tasks.find(|task| has_failed(service, task)));
                // Only the managers' message explains a task that was lost with its node.
                let failed = task.filter(|task| has_failed(service, task));
                let reason = failed.map_or_else(|| status.message.clone(), describe_end);
                Some(Verdict::Failed(format!("has failed: {reason}"), task))
            }
            JobState::Waiting | JobState::Running => {
                let (reason, task) = match obstacle? {
                    Obstacle::Failures(task) => (describe_failures(task), Some(task)),
                    Obstacle::NoNode(reason) => (reason, None),
                };
                let name = service.name();
                let way_out = format!("the managers keep trying until \"swarmctl service rm {name}\"");
                Some(Verdict::Failed(format!("has not completed: {reason}; {way_out}"), task))
            }
        }
    }
}

/// Returns the number of tasks that have completed, and of those that must.
fn count(service: &Service, slots: &Slots) -> (usize, usize) {
    let is_complete = |tasks: &&Vec<Task>| tasks.iter().any(|task| task.status.state == TaskState::Complete);
    let total = match service.spec.mode {
        Mode::ReplicatedJob { completions, .. } => usize::try_from(completions).unwrap_or(usize::MAX),
        _ => slots.len(),
    };
    (slots.values().filter(is_complete).count(), total)
}

fn describe_failures(last: &Task) -> String {
    format!("{}, like those before, and there is no --restart-max-attempts", describe_end(last))
}

fn describe_end(task: &Task) -> String {
    let (name, error) = (&task.annotations.name, &task.status.err);
    match exit_code(task) {
        0 => format!("task {name} {}: {error}", task.status.state),
        code if error.is_empty() || *error == format!("task: non-zero exit ({code})") => {
            format!("task {name} has ended with exit code {code}")
        }
        code => format!("task {name} has ended with exit code {code} ({error})"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::model::{JobStatus, RestartCondition};

    use super::super::fixtures::{service, task};
    use super::*;

    /// The verdict on run 1 of a job with two tasks, after a minute in which no task had a node.
    fn verdict(condition: RestartCondition, run: (u64, JobState), tasks: &[(u64, TaskState, i32)]) -> String {
        let mut job = service(condition, Mode::ReplicatedJob { max_concurrent: 0, completions: 2 });
        let (iteration, state) = run;
        job.job_status = Some(Box::new(JobStatus {
            iteration,
            state,
            message: "given up".into(),
            ..JobStatus::default()
        }));
        let tasks = tasks.iter().map(|(slot, state, code)| task(&job, *slot, *state, *code)).collect();
        let slots = slots::group_by_slot(&job, tasks);
        let obstacle = legacy::job::obstacle(&job, &slots, Duration::from_secs(60));
        match Run::new(1, SystemTime::UNIX_EPOCH).verdict(&job, &slots, obstacle) {
            None => "waits".into(),
            Some(Verdict::Complete) => "complete".into(),
            Some(Verdict::Failed(text, _)) => text,
        }
    }

    #[test]
    fn the_managers_decide_how_a_run_ends() {
        let (done, failed) = ((1, TaskState::Complete, 0), (2, TaskState::Failed, 3));
        let verdict = |run, tasks: &[_]| verdict(RestartCondition::None, run, tasks);
        assert_eq!(verdict((1, JobState::Running), &[done, failed]), "waits");
        assert_eq!(verdict((1, JobState::Complete), &[]), "complete");
        assert_eq!(
            verdict((1, JobState::Failed), &[done, failed]),
            "has failed: task job.2 has ended with exit code 3"
        );
        assert_eq!(verdict((1, JobState::Failed), &[done]), "has failed: given up");
        assert_eq!(verdict((2, JobState::Running), &[done, (2, TaskState::Complete, 0)]), "complete");
        assert!(verdict((2, JobState::Complete), &[done]).starts_with("was started again"));
    }

    #[test]
    fn with_old_managers_a_run_that_may_never_end_ends_the_waiting() {
        let verdict = |tasks: &[_]| verdict(RestartCondition::OnFailure, (1, JobState::Running), tasks);
        let failed = (1, TaskState::Failed, 3);
        assert_eq!(verdict(&[failed, failed]), "waits");
        assert_eq!(verdict(&[failed, failed, failed, (1, TaskState::Running, 0)]), "waits");
        let endless = verdict(&[failed, failed, failed]);
        assert!(endless.contains("exit code 3") && endless.contains("service rm job"), "{endless}");
        assert!(verdict(&[]).contains("no node"));
        // The error of a task that waits is the reason why no node takes it.
        assert!(verdict(&[(1, TaskState::Pending, 1)]).contains("task job.1 is pending"));
    }
}
