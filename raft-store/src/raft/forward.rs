//! Sends batches of proposals to the leader.

use proto::raft as wire;
use proto::raft::raft_client::RaftClient;

use super::proposal_batch::{Attempt, PendingProposal};
use super::transport::never_sent;
use crate::host::PeerChannel;
use crate::state::codec::violation::get_outcome;

pub(crate) async fn send(mut client: RaftClient<PeerChannel>, batch: Vec<PendingProposal>) {
    let mut proposals = batch.iter().map(|waiting| waiting.command.bytes.clone());
    let Some(proposal) = proposals.next() else { return };
    let request = wire::ProposeRequest { proposal, more: proposals.collect() };
    match client.propose(request).await {
        Ok(response) => {
            let mut first = response.into_inner();
            let more = std::mem::take(&mut first.more);
            for (waiting, response) in batch.into_iter().zip(std::iter::once(first).chain(more)) {
                let _ = waiting.answer.send(attempt(response));
            }
        }
        Err(status) => {
            tracing::debug!(%status, "forwarded proposals were not answered");
            let never = never_sent(&status);
            for waiting in batch {
                let _ = waiting.answer.send(if never { Attempt::Refused(None) } else { Attempt::Unknown });
            }
        }
    }
}

fn attempt(response: wire::ProposeResponse) -> Attempt {
    match get_outcome(response) {
        Ok(Some(outcome)) => Attempt::Answered(outcome),
        Ok(None) => Attempt::Refused(None),
        Err(_) => Attempt::Unknown,
    }
}
