//! Cuts a rollout short, at its time limit or for a forced command.

use proto::model::{Condition, Failure, JobState, Service, Stack, StepState, TaskState};
use raft_store::{Tables, Transaction};

use super::progress;
use crate::rules::tasks::dependencies;
use crate::rules::tasks::job::{stopped_run, working_task};

/// The jobs at work for which the rollout or another service waits.
pub(super) fn running_migrations<'a>(view: &'a Tables, stack: &Stack) -> Vec<&'a Service> {
    let is_awaited = |name: &str| {
        let dependents = view.services().dependents(name).filter_map(|id| view.service(id));
        let mut dependencies = dependents.flat_map(|it| &it.spec.dependencies);
        dependencies.any(|it| it.service == name && it.condition == Condition::Completed)
    };
    let jobs = stack.rollout.steps.iter().filter_map(|(name, step)| {
        let job = view.services().by_name(name).filter(|job| job.spec.schedule.is_none())?;
        working_task(view, job)?;
        (step.state == StepState::Applied || is_awaited(name)).then_some(&**job)
    });
    jobs.collect()
}

/// Fails the steps that were at work, skips those that waited for them, and stops the jobs.
pub(super) fn end_steps(tx: &mut Transaction, stack: &mut Stack, cause: &str) {
    let now = tx.now();
    let phrases = progress(tx, stack, now);
    let mut jobs = Vec::from_iter(running_migrations(tx, stack).into_iter().cloned());

    let is_at_work = |name: &&String| {
        let service =
            tx.services().by_name(name).filter(|_| stack.rollout.steps[*name].state == StepState::Applied);
        service.is_some_and(|service| dependencies::unmet(tx, service, now).is_none())
    };
    let mut failed = Vec::from_iter(phrases.keys().filter(is_at_work));
    if failed.is_empty() && stack.rollout.failures().next().is_none() {
        failed.extend(phrases.keys().next());
    }

    for (name, step) in stack.rollout.steps.iter_mut().filter(|(_, step)| !step.state.has_ended()) {
        step.since = now;
        step.state = if failed.contains(&name) { StepState::Failed } else { StepState::Skipped };
        if step.state == StepState::Failed {
            let service = tx.services().by_name(name);
            let mut tasks = service.into_iter().flat_map(|service| tx.tasks().by_service(&service.id));
            let task = tasks.find(|task| task.desired == TaskState::Running && task.has_process());

            let reason = format!("{cause} ({})", phrases[name]);
            step.failure =
                Some(Failure { service: name.clone(), reason, task: task.map(|it| it.id.clone()) });
            jobs.extend(service.map(|service| Service::clone(service)).filter(|it| !jobs.contains(it)));
        }
    }

    for job in jobs {
        if let Some(run) = job.job_status.as_deref().filter(|run| run.state == JobState::Running) {
            let status = stopped_run(tx, &job, run, format!("job failed since {cause}"));
            tx.update(Service { job_status: Some(Box::new(status)), ..job });
        }
    }
}
