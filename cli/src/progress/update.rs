//! Waits until a service that was created or changed has converged, or until its update has paused, was rolled back or
//! was replaced. The verdict is the managers'.

use std::io::IsTerminal as _;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use proto::model::{Service, UpdateState};
use proto::stats::Convergence;

use super::change::{Change, Fate};
use super::verdict::{self, Progress, Verdict, is_updating, status_message, update_state};
use super::{Awaited, Display, Failure, Outcome, legacy, slots};
use crate::client::Client;

pub struct Update<'a> {
    change: &'a Change,
    /// Set once the manager has turned out to serve no verdict.
    legacy: Option<legacy::Judge>,
    /// Set once the update is being rolled back. The status loses this reason if the rollback pauses.
    rollback: Option<Failure>,
}

impl Awaited for Update<'_> {
    async fn check(
        &mut self,
        client: &Client,
        service: &Service,
        display: &mut Display,
    ) -> Result<Option<Outcome>> {
        let (name, fate) = (service.name(), self.change.fate(service));
        if fate != Fate::RolledBack
            && let Some(rollback) = self.rollback.take()
        {
            return Ok(Some(Err(rollback)));
        }
        if fate == Fate::Replaced {
            let reason = format!(
                "the update of service {name} was replaced by another one before it had converged; see \"swarmctl \
                 service ps {name}\""
            );
            return Ok(Some(Err(Failure::new(reason))));
        }

        // The tasks are read after the verdict, so that they include the one that it names.
        let answer = self.ask_managers(client, service, fate).await?;
        if answer.as_ref().is_some_and(|answer| answer.service_version != service.meta.version) {
            return Ok(None);
        }
        let slots = slots::group_by_slot(service, slots::tasks_of(client, service).await?);

        if fate == Fate::RolledBack && self.rollback.is_none() {
            // The lines are read now, since the rollback may push the task out of the history.
            let cause = status_message(service);
            let failure = Failure::new(format!("service {name} has not converged: {cause}"));
            self.rollback = Some(failure.with_output(client, verdict::failed_task(service, &slots)).await);
            self.legacy = None;
        }

        let progress = match &answer {
            Some(answer) => Progress::of(answer, service, &slots),
            None => {
                self.legacy.get_or_insert_with(legacy::Judge::new).progress(client, service, &slots).await?
            }
        };
        if let Some((done, total)) = progress.count {
            summarize(display, service, fate, done, total)?;
            display.show_slots(&slots, total);
        }

        if self.rollback.is_some() && update_state(service) == UpdateState::RollbackCompleted {
            return Ok(self.rollback.take().map(Err));
        }
        let Some(verdict) = progress.verdict else { return Ok(None) };
        Ok(Some(match (verdict, self.rollback.take()) {
            (Verdict::Converged(message), None) => Ok(message),
            (Verdict::Converged(_), Some(rollback)) => Err(rollback),
            (Verdict::NotConverged(reason, task), None) => {
                let failure = Failure::new(format!("service {name} has not converged: {reason}"));
                Err(failure.with_output(client, task).await)
            }
            (Verdict::NotConverged(reason, _), Some(mut rollback)) => {
                rollback.reason += &format!("; the rollback has not converged either: {reason}");
                Err(rollback)
            }
        }))
    }
}

impl<'a> Update<'a> {
    pub const fn new(change: &'a Change) -> Self {
        Self { change, legacy: None, rollback: None }
    }

    /// Returns `None` if the manager is of release 0.3 or earlier.
    async fn ask_managers(
        &self,
        client: &Client,
        service: &Service,
        fate: Fate,
    ) -> Result<Option<Convergence>> {
        if self.legacy.is_some() {
            return Ok(None);
        }

        verdict::ask(client, service, self.since(service, fate)).await
    }

    /// The time of the change to ask about. Once that has failed, the question is how the rollback fares.
    fn since(&self, service: &Service, fate: Fate) -> SystemTime {
        let started_at = service.update_status.as_ref().and_then(|status| status.started_at);
        match started_at.filter(|_| fate == Fate::RolledBack) {
            Some(rollback) => rollback + Duration::from_nanos(1),
            None => self.change.service().meta.updated_at,
        }
    }
}

fn summarize(display: &mut Display, service: &Service, fate: Fate, done: usize, total: usize) -> Result<()> {
    let title = if fate == Fate::RolledBack { "rollback" } else { "overall" };
    let is_watched = fate == Fate::RolledBack || std::io::stderr().is_terminal();
    if done != total || is_updating(service) || (display.has_summary() && is_watched) {
        display.summarize(title, done, total)?;
    }
    Ok(())
}
