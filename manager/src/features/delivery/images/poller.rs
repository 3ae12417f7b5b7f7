//! Checks the images of the stacks that ask for it while this manager leads, and updates those whose time has come.
//!
//! The times of the checks exist only in memory. An update always follows a check, so a release that was withdrawn during
//! the waiting time is not deployed.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::{StreamExt as _, stream};
use proto::account::audit_entry::Outcome;
use proto::model::{RolloutState, Stack, StackName};
use raft_store::{Actor, Kind, Tables, Transaction};
use tokio::time::{Instant, sleep_until};

use super::findings::{self, Followed};
use super::registries::{Registries, Wanted};
use super::update::Answers;
use crate::features::delivery::sources;
use crate::features::stacks;
use crate::infra::audit::Attempt;
use crate::infra::operation::until_changed;
use crate::infra::reconcile::LeaderContext;

const CONCURRENT_STACKS: usize = 4;

pub async fn run(context: LeaderContext, registries: Arc<Registries>) {
    let poller = Poller { context: &context, registries: &registries };
    context.term_ended.run_until_cancelled(Box::pin(poller.run())).await;
}

struct Poller<'a> {
    context: &'a LeaderContext,
    registries: &'a Registries,
}

impl Poller<'_> {
    async fn run(&self) {
        let mut last_checks = BTreeMap::<StackName, Instant>::new();
        loop {
            let watch = self.context.store.watch_except_new_data();
            last_checks.retain(|name, _| watch.view.stacks().get(name).is_some());

            let now = Instant::now();
            let next_check = |stack: &Arc<Stack>| {
                let since_last = last_checks.get(&stack.id).map(|last| now - *last);
                Some((
                    stack.id.clone(),
                    time_to_check(&watch.view, stack, since_last, self.context.clock.now())?,
                ))
            };
            let waits = Vec::from_iter(watch.view.stacks().iter().filter_map(next_check));

            let due =
                Vec::from_iter(waits.iter().filter(|(_, wait)| wait.is_zero()).map(|(name, _)| name.clone()));
            if due.is_empty() {
                let shortest = waits.iter().map(|(_, wait)| *wait).min();
                tokio::select! {
                    () = until_changed(watch, &[Kind::Stack]) => {}
                    () = sleep_until(now + shortest.unwrap_or_default()), if shortest.is_some() => {}
                }
                continue;
            }

            drop(watch);
            stream::iter(due.clone()).for_each_concurrent(CONCURRENT_STACKS, |name| self.check(name)).await;
            last_checks.extend(due.into_iter().map(|name| (name, Instant::now())));
        }
    }

    async fn check(&self, name: StackName) {
        let store = &self.context.store;
        let images = findings::followed(&store.view(), |stack| stack == name.as_str());
        let answers = Answers::get(self.registries, images, Wanted::Digest).await;
        for error in &answers.errors {
            tracing::warn!(stack = %name, "{error}");
        }
        answers.record(store).await;

        let due = due_images(&store.view(), name.as_str(), &answers, self.context.clock.now());
        if due.is_empty() {
            return;
        }
        let mut answers = Answers::get(self.registries, due, Wanted::DigestAndPlatforms).await;

        // The tag may have moved again between the two requests.
        let due = due_images(&store.view(), name.as_str(), &answers, self.context.clock.now());
        answers.found.retain(|(image, _)| due.iter().any(|it| it.service == image.service));

        let updating = store.update_as_leader(&Actor::System, self.context.term, |tx| {
            update(tx, name.as_str(), &answers);
            Ok::<_, Infallible>(())
        });
        if let Err(error) = updating.await {
            tracing::warn!(%error, stack = %name, "cannot begin the update to newer images");
        }
    }
}

/// Returns `None` if the stack asks for no checks, or has a rollout under way.
fn time_to_check(
    view: &Tables,
    stack: &Stack,
    since_last: Option<Duration>,
    now: SystemTime,
) -> Option<Duration> {
    let policy = findings::policy(view, stack).filter(|_| !stack.rollout.is_in_progress())?;
    let Some(since_last) = since_last else { return Some(Duration::ZERO) };

    // An update whose time had come at the last check was held back, and waits for the next one.
    let findings = findings::current(view, stack).into_values();
    let times = findings.filter_map(|(_, finding)| findings::due_at(Some(policy), finding));
    let updates = times
        .filter(|time| *time + since_last > now)
        .map(|time| time.duration_since(now).unwrap_or_default());
    updates.chain([policy.interval.saturating_sub(since_last)]).min()
}

/// The images whose waiting time has ended, and whose registries have just confirmed them.
fn due_images(view: &Tables, name: &str, answers: &Answers, now: SystemTime) -> Vec<Followed> {
    let Some(stack) = view.stacks().by_name(name).filter(|stack| may_update(view, stack)) else {
        return Vec::new();
    };
    let policy = findings::policy(view, stack);
    let current = findings::current(view, stack);

    let is_due = |image: &Followed, digest: &str| {
        current.get(image.service.as_str()).is_some_and(|(_, finding)| {
            finding.digest == digest && findings::due_at(policy, finding).is_some_and(|time| time <= now)
        })
    };
    answers
        .newer()
        .filter(|(image, answer)| is_due(image, &answer.digest))
        .map(|(image, _)| image.clone())
        .collect()
}

/// Nothing is added to a deploy that has failed, or to a change by hand that waits for a decision.
fn may_update(view: &Tables, stack: &Stack) -> bool {
    let source = view.sources().by_stack(stack.id.as_str());
    stack.rollout.state == RolloutState::Deployed
        && !sources::is_recovering(view)
        && source
            .is_none_or(|source| !source.is_busy() && stacks::differences_from_git(view, source).is_empty())
}

/// An update that is refused is not tried again, and the audit log says why.
fn update(tx: &mut Transaction, name: &str, answers: &Answers) {
    if answers.found.is_empty() || tx.stacks().by_name(name).is_none_or(|stack| !may_update(tx, stack)) {
        return;
    }
    let attempt = Attempt::of_managers("stack outdated --update", name);
    let images =
        Vec::from_iter(answers.newer().map(|(image, answer)| format!("{}@{}", image.tag, answer.digest)));

    match answers.apply(&mut tx.trial(), name).and_then(|_| answers.apply(tx, name)) {
        Ok(_) => tx.audit(attempt.entry(tx.now(), Outcome::Done, &images.join(", "))),
        Err(error) => {
            answers.mark_as_tried(tx, name);
            tx.audit(attempt.entry(tx.now(), Outcome::Failed, &error.to_string()));
        }
    }
}
