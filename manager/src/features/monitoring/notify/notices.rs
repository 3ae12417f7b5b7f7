//! Derives the events that are worth a message although nothing is wrong: deployed commits and newer images.
//!
//! Invariant: a target gets each notice once, and none from before it was added.

use std::collections::BTreeSet;
use std::time::SystemTime;

use proto::model::{RolloutState, Source, Stack, SyncState, short_commit, short_digest};
use proto::notify::Notice;
use proto::printable::abridged_to;
use raft_store::Tables;

use crate::features::delivery::images::findings;

const MAX_WARNING_BYTES: usize = 1000;

pub struct Listed {
    key: String,
    time: SystemTime,
    notice: Notice,
}

pub fn list(view: &Tables) -> Vec<Listed> {
    let commits = view.sources().iter().filter_map(|source| of_source(source));
    commits.chain(view.stacks().iter().flat_map(|stack| of_images(view, stack))).collect()
}

/// Returns the notices that are new to a target, and makes `noticed` the keys of those that it now knows.
pub fn take_new(listed: Vec<Listed>, added_at: SystemTime, noticed: &mut Vec<String>) -> Vec<Notice> {
    let known = BTreeSet::from_iter(std::mem::take(noticed));
    let mut new = Vec::new();

    for Listed { key, notice, .. } in listed.into_iter().filter(|listed| listed.time >= added_at) {
        if !known.contains(&key) {
            new.push(notice);
        }
        noticed.push(key);
    }
    new
}

/// The first of several failures in a row begins a problem, which is announced as such.
fn of_source(source: &Source) -> Option<Listed> {
    let sync = source.last_sync.as_ref()?;
    let commit = short_commit(&sync.commit);

    let (code, text) = match (sync.state, &source.failure) {
        (SyncState::Deployed, _) => {
            let warnings = String::from_iter(sync.warnings().map(|warning| format!("; warning: {warning}")));
            (
                "commit_deployed",
                format!("commit {commit} is deployed{}", abridged_to(&warnings, MAX_WARNING_BYTES)),
            )
        }
        (SyncState::Failed, Some(failure)) if failure.count > 1 => {
            ("commit_failed", format!("commit {commit} has failed too: {}", failure.reason))
        }
        _ => return None,
    };
    let notice = Notice { code: code.into(), stack: source.stack().into(), text };
    Some(Listed { key: format!("{}/{}", source.id, sync.request), time: sync.since, notice })
}

/// A digest stays listed after its update, so that a rollback does not announce it again.
fn of_images(view: &Tables, stack: &Stack) -> Vec<Listed> {
    let Some(policy) = findings::policy(view, stack) else { return Vec::new() };
    let advice = match policy.delay {
        Some(delay) => format!("; it is deployed after {}", proto::units::duration(delay)),
        None => format!("; \"swarmctl stack outdated --update {}\" deploys it", stack.id),
    };

    let mut listed = Vec::new();
    for (service, finding) in &stack.newer_images {
        let tag = finding.replaces.split('@').next().unwrap_or_default();
        let digest = short_digest(&finding.digest);
        let mut add = |code: &str, text| {
            let notice = Notice { code: code.into(), stack: stack.id.to_string(), text };
            listed.push(Listed { key: format!("{code}/{service}@{digest}"), time: finding.seen_at, notice });
        };

        let advice = if finding.is_tried { "" } else { &advice };
        add("newer_image", format!("{tag} of service {service} has moved to {digest}{advice}"));
        if is_deployed(view, stack, service, &format!("{tag}@{}", finding.digest)) {
            add("image_deployed", format!("service {service} runs {digest} of {tag}"));
        }
    }
    listed
}

/// Any revision counts, so that a later rollout does not announce the digest again.
fn is_deployed(view: &Tables, stack: &Stack, service: &str, image: &str) -> bool {
    let deployed = stack.history.iter().filter(|status| status.state == RolloutState::Deployed);
    let revisions = deployed.filter_map(|status| view.revisions().get(&stack.revision_id(status.number)));

    let mut declared = revisions.flat_map(|revision| &revision.spec.services);
    declared.any(|it| it.name() == service && it.spec.task.container.image == image)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_target_gets_each_notice_once_and_none_from_before_it_was_added() {
        let at = |second| SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        let mut noticed = Vec::new();
        let mut take = |seconds: &[u64]| {
            let listed = seconds.iter().map(|second| Listed {
                key: second.to_string(),
                time: at(*second),
                notice: Notice { text: second.to_string(), ..Notice::default() },
            });
            Vec::from_iter(take_new(listed.collect(), at(10), &mut noticed).into_iter().map(|it| it.text))
        };

        assert_eq!(take(&[9, 10]), ["10"]);
        assert_eq!(take(&[9, 10, 11]), ["11"]);
        assert_eq!(take(&[11]), [""; 0]);
        assert_eq!(noticed, ["11"]);
    }
}
