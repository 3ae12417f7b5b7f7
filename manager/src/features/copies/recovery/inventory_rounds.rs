//! The control loop that asks the nodes of a `restored` swarm for their inventories, until all have answered.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::join_all;
use raft_store::{Actor, Tables};

use super::restored::{Decision, follow_up, questions, record};
use crate::features::copies::inventory::survey::{Questions, Survey};
use crate::features::copies::inventory::surveyor::Surveyor;
use crate::features::copies::operations::found;
use crate::features::copies::operations::link::Link;
use crate::infra::reconcile::LeaderContext;
use crate::infra::store_wait::until_found;
use crate::rules::volumes::disks::unlisted_nodes;

/// A node that was ready in the backup cannot answer until it has connected again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn run(context: LeaderContext, surveyor: Surveyor, link: Link) {
    context.term_ended.run_until_cancelled(take_inventories(&context, &surveyor, &link)).await;
    // Only a restore demands inventories, and it begins a new term.
    context.term_ended.cancelled().await;
}

async fn take_inventories(context: &LeaderContext, surveyor: &Surveyor, link: &Link) {
    let store = &context.store;
    while let Round::Ask(questions) = until_found(store, |view| next_round(view)).await {
        let view = store.view();
        let survey = ask(surveyor, &view, &questions).await;
        let due = Vec::from_iter(survey.reports.keys().filter(|node| questions.by_node.contains_key(*node)));
        let side_copies = join_all(due.iter().map(|node| found::list(link, &view, node))).await;

        let written = store.update_as_leader(&Actor::System, context.term, |tx| {
            let decisions = record(tx, &survey);
            for (node, states) in due.iter().zip(&side_copies) {
                if let Some(states) = states {
                    found::forget_missing(tx, node, states);
                    found::record(tx, node, states);
                }
            }
            Ok::<_, Infallible>(decisions)
        });
        match written.await {
            Ok(decisions) => decisions.iter().for_each(log),
            Err(error) => tracing::warn!(%error, "cannot record the volumes that nodes hold"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// A node that misses the second step is asked again in the next round.
async fn ask(surveyor: &Surveyor, view: &Tables, questions: &Questions) -> Survey {
    let first = surveyor.ask(view, questions).await;
    let further = follow_up(view, &first);
    if further.is_empty() { first } else { surveyor.ask(view, &further).await }
}

fn log(decision: &Decision) {
    match decision {
        Decision::Follow { volume, node } => {
            tracing::info!(%volume, node, "tasks follow a volume, since only this node has it after the restore");
        }
        Decision::Ask { volume, facts } => {
            tracing::info!(%volume, reason = facts, "the tasks of a volume stop until a person chooses its copy");
        }
    }
}

enum Round {
    Ask(Box<Questions>),
    AllAnswered,
}

/// Returns `None` while no node that is due can be asked.
fn next_round(view: &Tables) -> Option<Round> {
    if unlisted_nodes(view).next().is_none() {
        return Some(Round::AllAnswered);
    }
    // Nothing can be recorded until the first manager has said what it can store.
    let is_registered = view.nodes().managers().all(|manager| manager.description.is_some());
    let questions = questions(view);
    (is_registered && !questions.is_empty()).then_some(Round::Ask(Box::new(questions)))
}
