//! Tells the change that a command has made to a service from what the managers and other users do afterwards.

use proto::model::{JobState, Service, UpdateState};

use super::verdict::update_state;

#[derive(Debug)]
pub struct Change {
    /// None for a new service, and for a change that the managers have made.
    before: Option<Service>,
    after: Service,
}

/// The state of a change, as a later version of its service shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    InForce,
    /// A rollback has begun, or has ended already.
    RolledBack,
    /// Another update has changed what this one has changed.
    Replaced,
}

impl Change {
    pub const fn new(before: Option<Service>, after: Service) -> Self {
        Self { before, after }
    }

    pub(super) const fn service(&self) -> &Service {
        &self.after
    }

    /// Returns the number of the job's run that the change has started.
    pub(super) fn started_run(&self) -> Option<u64> {
        let run = self.after.job_status.as_ref().filter(|run| run.state != JobState::Waiting)?;
        let before = self.before.as_ref();
        let earlier = before.and_then(|before| before.job_status.as_ref()).map_or(0, |run| run.iteration);
        let is_forced =
            before.is_some_and(|before| before.spec.task.force_update < self.after.spec.task.force_update);
        // The schedule may have started a run at the same time.
        (run.iteration > earlier && (is_forced || self.after.spec.schedule.is_none()))
            .then_some(run.iteration)
    }

    pub(super) fn fate(&self, now: &Service) -> Fate {
        if shows_rollback(now) && !self.is_rollback() {
            Fate::RolledBack
        } else if now.spec_version > self.after.spec_version && self.is_overwritten_in(now) {
            Fate::Replaced
        } else {
            Fate::InForce
        }
    }

    /// Returns whether the user has asked for a rollback, or has left the spec of one as it is. A second new version in
    /// the answer is not the user's.
    fn is_rollback(&self) -> bool {
        let is_own = |before: &Service| self.after.spec_version <= before.spec_version + 1;
        shows_rollback(&self.after) && self.before.as_ref().is_some_and(is_own)
    }

    /// A later update builds on this one, unless it sets the same image, scale or ports anew.
    fn is_overwritten_in(&self, now: &Service) -> bool {
        let (after, now) = (&self.after.spec, &now.spec);
        let Some(before) = self.before.as_ref().map(|before| &before.spec) else { return false };
        let [old_image, image, present_image] = [before, after, now].map(|spec| &spec.task.container.image);
        (old_image != image && present_image != image)
            || (before.mode != after.mode && now.mode != after.mode && now.autoscale.is_none())
            || (before.ports != after.ports && now.ports != after.ports)
    }
}

fn shows_rollback(service: &Service) -> bool {
    matches!(
        update_state(service),
        UpdateState::RollbackStarted | UpdateState::RollbackPaused | UpdateState::RollbackCompleted
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::{JobStatus, Mode, RestartCondition, Schedule};

    use super::super::fixtures::{service, updated, with_status};
    use super::*;

    fn scaled(service: &Service, replicas: u64) -> Service {
        let mut scaled = Service { spec_version: service.spec_version + 1, ..service.clone() };
        Arc::make_mut(&mut scaled.spec).mode = Mode::Replicated { replicas };
        scaled
    }

    fn with_image(service: &Service, image: &str) -> Service {
        let mut service = service.clone();
        Arc::make_mut(&mut Arc::make_mut(&mut service.spec).task).container.image = image.into();
        service
    }

    #[test]
    fn an_update_is_told_from_later_ones() {
        let first = service(RestartCondition::Any, Mode::Replicated { replicas: 1 });
        let (second, more) = (updated(&first), scaled(&first, 2));
        let back = |state| with_status(&Service { spec_version: 3, ..first.clone() }, state, "");
        let (started, completed) = (back(UpdateState::RollbackStarted), back(UpdateState::RollbackCompleted));
        for (before, after, now, fate) in [
            (Some(&first), &second, &second, Fate::InForce),
            (Some(&first), &second, &started, Fate::RolledBack),
            (Some(&first), &started, &completed, Fate::RolledBack),
            (None, &completed, &completed, Fate::RolledBack),
            (Some(&second), &started, &completed, Fate::InForce),
            (Some(&completed), &completed, &completed, Fate::InForce),
            (Some(&first), &second, &updated(&second), Fate::InForce),
            (Some(&first), &with_image(&second, "a"), &with_image(&updated(&second), "b"), Fate::Replaced),
            (Some(&first), &second, &scaled(&second, 2), Fate::InForce),
            (Some(&first), &more, &updated(&more), Fate::InForce),
            (Some(&first), &more, &scaled(&more, 3), Fate::Replaced),
        ] {
            let change = Change::new(before.cloned(), after.clone());
            assert_eq!(change.fate(now), fate, "{change:#?} {now:#?}");
        }
    }

    #[test]
    fn only_a_run_that_the_change_has_started_is_awaited() {
        let job = |iteration, is_scheduled: bool| {
            let mut job = service(RestartCondition::None, Mode::GlobalJob);
            let state = if iteration == 0 { JobState::Waiting } else { JobState::Running };
            job.job_status = Some(Box::new(JobStatus { iteration, state, ..JobStatus::default() }));
            Arc::make_mut(&mut job.spec).schedule = is_scheduled.then(|| Schedule::default().into());
            job
        };
        for (before, after, run) in [
            (None, job(1, false), Some(1)),
            (None, job(0, true), None),
            (Some(job(1, false)), job(1, false), None),
            (Some(job(1, false)), job(2, false), Some(2)),
            (Some(job(1, true)), job(2, true), None),
            (Some(job(1, true)), updated(&job(2, true)), Some(2)),
        ] {
            assert_eq!(Change::new(before, after).started_run(), run);
        }
    }
}
