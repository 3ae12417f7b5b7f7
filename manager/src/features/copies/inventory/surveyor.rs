//! Sends the questions of a survey to the nodes, each through a tunnel.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use prost::Message as _;
use proto::capabilities::Capability;
use proto::model::{Node, NodeId};
use proto::volume::{self as wire, Report};
use raft_store::Tables;
use tokio::time::timeout;

use super::survey::{self, Questions, Survey};
use crate::infra::nodes::requests::Tunnels;
use crate::rules::availability;

/// The nodes that are asked at the same time.
const PARALLELISM: usize = 64;
/// A node reads the files that the project has changed, and may wait for a file server.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(600);

/// The default one reaches no node.
#[derive(Clone, Default)]
pub struct Surveyor(Option<Arc<Tunnels>>);

impl Surveyor {
    pub fn new(tunnels: Arc<Tunnels>) -> Self {
        Self(Some(tunnels))
    }

    pub async fn ask(&self, view: &Tables, questions: &Questions) -> Survey {
        let mut survey = Survey::default();
        let Some(tunnels) = self.0.as_ref().filter(|_| !questions.is_empty()) else { return survey };

        let calls = Vec::from_iter(
            questions.requests(view).map(|(node, request)| ask(tunnels, node, request).boxed()),
        );
        let mut answers = stream::iter(calls).buffer_unordered(PARALLELISM);
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Ok(report) => _ = survey.reports.insert(node, report),
                Err(reason) => _ = survey.failures.insert(node, reason),
            }
        }
        survey
    }
}

/// An error completes a sentence about the node.
async fn ask(tunnels: &Tunnels, node: &Node, request: wire::Survey) -> (NodeId, Result<Report, String>) {
    let answer = async {
        if !survey::may_answer(node) {
            return Err(availability::condition(node).into());
        }
        if !node.can(Capability::VolumeObjects) {
            return Err("runs an earlier version".into());
        }

        let removes = request.volumes.values().any(|question| question.remove);
        let limit = if removes { REMOVAL_TIMEOUT } else { ANSWER_TIMEOUT };
        match timeout(limit, tunnels.survey(node, request.encode_to_vec())).await {
            Ok(Ok(answer)) => {
                Report::decode(&answer[..]).map_err(|error| format!("gives no valid answer ({error})"))
            }
            Ok(Err(status)) => Err(format!("does not answer ({})", status.message())),
            Err(_elapsed) => Err(format!("has not answered within {} s", limit.as_secs())),
        }
    };
    (node.id.clone(), answer.await)
}
