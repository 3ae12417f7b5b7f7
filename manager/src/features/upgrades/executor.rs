//! Carries out the stored upgrade on the leader. Each attempt takes one step, for one node or one batch:
//!
//! ```text
//! Planned ──▶ Staged ──▶ Switching ──▶ Upgraded
//!    └───────────────────────┴───────▶ Failed    which stops the upgrade
//! ```
//!
//! All nodes receive and verify their package first. Then `order` chooses one node at a time, which installs it.
//!
//! Every attempt starts from the store, so a new leader continues in the same way as the old one would.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use proto::account::AuditEntry;
use proto::account::audit_entry::Outcome;
use proto::model::{NodeId, Upgrade, UpgradeId};
use proto::printable::{self, abridged_to};
use proto::upgrade::command::Kind as Command;
use proto::upgrade::{Empty, Job, Phase, Source, State, Step, StepState};
use raft_store::{Kind, Store, Tables, Transaction};
use tokio::time::{Instant, sleep};

use super::link::{self, Link, MAX_ERROR_BYTES};
use super::order::{self, Next};
use super::staging::{self, NodeFailure};
use super::{plan, trust};
use crate::infra::operation::{self, Due, Executor, Progress};
use crate::infra::reconcile::LeaderContext;

/// The nodes that receive a package at the same time.
const BATCH: usize = 16;
const POLL_PERIOD: Duration = Duration::from_secs(1);

const SEE_JOURNAL: &str = "see \"journalctl -u swarmd-upgrade -u swarmd\" there";

pub async fn run(context: LeaderContext, link: Link) {
    let store = context.store.clone();
    operation::run(context, Upgrader { store, link }).await;
}

struct Upgrader {
    store: Store,
    link: Link,
}

/// The result of one step.
enum Advance {
    Staged(Vec<NodeId>),
    Chosen(NodeId),
    Upgraded(NodeId),
    Cancelled,
    Complete,
}

enum Failure {
    Node(NodeFailure),
    /// The swarm cannot spare the next node.
    Blocked {
        reason: String,
    },
}

impl Executor for Upgrader {
    const NAME: &'static str = "upgrade";
    const MAX_CONCURRENT: usize = 1;
    const WATCHES: &'static [Kind] = &[Kind::Upgrade];

    type Id = UpgradeId;
    type State = Arc<Upgrade>;
    type Output = Advance;
    type Error = Failure;

    fn list(&self, view: &Tables) -> Vec<(UpgradeId, Due)> {
        Vec::from_iter(view.upgrade().filter(|it| it.is_active()).map(|it| (it.id.clone(), Due::Now)))
    }

    fn load(&self, view: &Tables, id: &UpgradeId) -> Option<Arc<Upgrade>> {
        view.upgrade().filter(|upgrade| upgrade.id == *id && upgrade.is_active()).cloned()
    }

    async fn attempt(&self, upgrade: &Arc<Upgrade>, _: &Progress<'_>) -> Result<Advance, Failure> {
        if let Some(step) = upgrade.switching() {
            let node = step.node();
            return match self.switch(upgrade, step).await {
                Ok(()) => Ok(Advance::Upgraded(node)),
                Err(reason) => Err(Failure::Node(NodeFailure { node, reason })),
            };
        }
        if upgrade.state == State::Cancelling {
            return Ok(self.cancel(upgrade).await);
        }

        let Some((source, nodes)) = next_batch(upgrade, &self.store.view()) else {
            return self.choose(upgrade).await;
        };
        let package = trust::proven_package(&self.store.view(), upgrade, source);
        staging::stage(&self.link, source, package, &nodes).await.map_err(Failure::Node)?;
        Ok(Advance::Staged(nodes))
    }

    fn complete(&self, _: &Arc<Upgrade>, advance: &Advance, tx: &mut Transaction) {
        // An admin may have cancelled since the attempt began.
        let Some(mut upgrade) = tx.upgrade().map(|it| Upgrade::clone(it)) else { return };

        match advance {
            Advance::Staged(nodes) => {
                nodes.iter().for_each(|it| upgrade.set_step(it.as_str(), StepState::Staged));
            }
            Advance::Chosen(_) if upgrade.state == State::Cancelling => return,
            Advance::Chosen(node) => upgrade.set_step(node.as_str(), StepState::Switching),
            Advance::Upgraded(node) => upgrade.set_step(node.as_str(), StepState::Upgraded),
            Advance::Cancelled => upgrade.state = State::Cancelled,
            Advance::Complete => {
                upgrade.state = State::Complete;
                follow_membership(&mut upgrade, tx);
                audit(tx, &upgrade, Outcome::Done, "complete");
            }
        }
        tx.update(upgrade);
    }

    fn fail(&self, _: &Arc<Upgrade>, failure: &Failure, tx: &mut Transaction) {
        let Some(mut upgrade) = tx.upgrade().map(|it| Upgrade::clone(it)) else { return };

        upgrade.state = State::Stopped;
        upgrade.error = match failure {
            Failure::Blocked { reason } => reason.clone(),
            Failure::Node(NodeFailure { node, reason }) => {
                upgrade.set_step(node.as_str(), StepState::Failed);
                format!("{}: {reason}", tx.node(node).map_or(node.as_str(), |node| node.name()))
            }
        };
        audit(tx, &upgrade, Outcome::Failed, &upgrade.error);
        tx.update(upgrade);
    }
}

impl Upgrader {
    /// Waits until the swarm can spare the next node.
    async fn choose(&self, upgrade: &Upgrade) -> Result<Advance, Failure> {
        let deadline = Instant::now() + upgrade.timing.timeout();

        while self.store.view().upgrade().is_some_and(|current| current.state == State::Running) {
            let next = order::next(upgrade, &self.store.view(), &self.store.membership().members());
            match next {
                Next::Switch(step) => return Ok(Advance::Chosen(step.node())),
                Next::Finish => return Ok(Advance::Complete),
                Next::Wait { reason } if Instant::now() >= deadline => {
                    return Err(Failure::Blocked { reason });
                }
                Next::Wait { .. } => sleep(POLL_PERIOD).await,
            }
        }
        Ok(self.cancel(upgrade).await)
    }

    /// Repeats the command to install until the node's supervisor has a result.
    async fn switch(&self, upgrade: &Upgrade, step: &Step) -> Result<(), String> {
        let node = step.node();
        let source = upgrade.sources.iter().find(|source| source.name() == step.package);
        let install = Command::Install(Job {
            upgrade_id: upgrade.id.to_string(),
            package: source.map(|source| trust::proven_package(&self.store.view(), upgrade, source)),
            timing: Some(upgrade.timing),
            ..Job::default()
        });

        let mut last_reply = Instant::now();
        while self.store.view().node(&node).is_some() {
            match self.link.call_once(&node, install.clone()).await {
                Ok(reply) => match reply.job.as_ref().and_then(result) {
                    Some(result) => return result,
                    None => last_reply = Instant::now(),
                },
                Err(link::Error::Refused(reason)) => return Err(reason),
                Err(link::Error::Unreachable(_)) if last_reply.elapsed() < upgrade.timing.max_silence() => {}
                Err(link::Error::Unreachable(_)) => {
                    return Err(format!(
                        "neither its new daemon nor its old one has come back; {SEE_JOURNAL}"
                    ));
                }
            }
            sleep(POLL_PERIOD).await;
        }
        Err("it was removed while it switched".into())
    }

    /// A node that misses the command keeps its package until the next upgrade.
    async fn cancel(&self, upgrade: &Upgrade) -> Advance {
        let nodes = Vec::from_iter(upgrade.steps.iter().filter(|it| !it.package.is_empty()).map(Step::node));

        for batch in nodes.chunks(BATCH) {
            let calls =
                Vec::from_iter(batch.iter().map(|it| self.link.call_once(it, Command::Discard(Empty {}))));
            join_all(calls).await;
        }
        Advance::Cancelled
    }
}

/// The next nodes to stage, all of which need the same package.
fn next_batch<'a>(upgrade: &'a Upgrade, view: &Tables) -> Option<(&'a Source, Vec<NodeId>)> {
    upgrade.sources.iter().find_map(|source| {
        let steps = upgrade.steps_in(StepState::Planned).filter(|step| step.package == source.name());
        let nodes =
            Vec::from_iter(steps.map(Step::node).filter(|node| view.node(node).is_some()).take(BATCH));
        (!nodes.is_empty()).then_some((source, nodes))
    })
}

/// Returns `None` while the supervisor is at work.
fn result(job: &Job) -> Option<Result<(), String>> {
    let consequence = match job.phase() {
        Phase::Preparing | Phase::Installing | Phase::Reinstalling | Phase::RollingBack => return None,
        Phase::Upgraded => return Some(Ok(())),
        Phase::Refused => "the node is unchanged",
        Phase::RolledBack => "the node has rolled back to its old release",
        Phase::Stranded => "install a working release by hand",
    };
    Some(Err(format!("{}; {consequence}; {SEE_JOURNAL}", abridged_to(&job.error, MAX_ERROR_BYTES))))
}

/// Drops the nodes that have left since the plan, and names those that have joined.
fn follow_membership(upgrade: &mut Upgrade, view: &Tables) {
    upgrade.steps.retain(|step| view.node(&step.node()).is_some());

    let planned: HashSet<NodeId> = upgrade.steps.iter().map(Step::node).collect();
    for node in view.nodes().iter().filter(|node| !planned.contains(&node.id)) {
        let mut step = plan::new_step(node);
        plan::skip(&mut step, "it has joined during the upgrade: run the command again");
        upgrade.steps.push(step);
    }
}

fn audit(tx: &mut Transaction, upgrade: &Upgrade, outcome: Outcome, detail: &str) {
    tx.audit(AuditEntry {
        time: Some(tx.now().into()),
        who: "swarm".into(),
        action: "swarm upgrade".into(),
        target: upgrade.version.clone(),
        outcome: outcome.into(),
        detail: abridged_to(&printable::cell(detail), MAX_ERROR_BYTES).into(),
        ..AuditEntry::default()
    });
}
