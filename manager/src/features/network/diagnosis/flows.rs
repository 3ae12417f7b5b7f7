//! Adds up the flows that the nodes have recorded. Only the destination's node reports a flow, so none counts twice.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use proto::capabilities::Capability;
use proto::model::{NetworkId, Node, NodeState, OVERLAY_DRIVER};
use proto::network::{Flow, Flows, FlowsRequest, answer, question};

use super::Diagnosis;
use super::trace::UNEXPECTED_ANSWER;
use crate::error::Error;
use crate::features::network::directory::members;

const CONCURRENCY: usize = 64;
const MAX_FLOWS: usize = 20_000;

/// A node remembers the flows of tasks that have moved away. In a larger swarm, only the network's current nodes are asked.
const MAX_FORMER_NODES: usize = 250;

pub(super) async fn list(diagnosis: &Diagnosis, request: &FlowsRequest) -> Result<Flows, Error> {
    let (view, id) = (diagnosis.store.view(), NetworkId::from(request.network_id.as_str()));
    let is_egress = request.network_id.is_empty();
    if !is_egress
        && view.networks().get(&id).is_none_or(|it| it.spec.ingress || it.spec.driver.name != OVERLAY_DRIVER)
    {
        return Err(Error::Precondition(
            "flows are recorded only on overlay networks, and not on the ingress network".into(),
        ));
    }
    let (current, asks_all) = (members(&view, &id), is_egress || view.nodes().len() <= MAX_FORMER_NODES);
    let nodes = view.nodes().iter().filter(|node| {
        node.status.state != NodeState::Down
            && (current.contains(&node.id) || (asks_all && node.can(Capability::PolicyEnforcement)))
    });
    let questions = Vec::from_iter(nodes.map(|node| ask(diagnosis, node, request)));
    let mut answers = stream::iter(questions).buffer_unordered(CONCURRENCY);
    let (mut sums, mut gaps) = (BTreeMap::new(), Vec::new());
    while let Some(answer) = answers.next().await {
        gaps.extend(answer.gaps);
        answer.flows.into_iter().for_each(|flow| add(&mut sums, flow));
        if sums.len() > MAX_FLOWS {
            gaps.push(format!("there are more than {MAX_FLOWS} flows"));
            break;
        }
    }
    Ok(Flows { flows: sums.into_values().take(MAX_FLOWS).collect(), gaps })
}

async fn ask(diagnosis: &Diagnosis, node: &Node, request: &FlowsRequest) -> Flows {
    let (flows, gap) = match diagnosis.ask(&node.id, "", question::Kind::ListFlows(request.clone())).await {
        Ok(answer::Kind::Flows(Flows { flows, gaps })) => (flows, gaps.into_iter().next()),
        Ok(_) => (Vec::new(), Some(UNEXPECTED_ANSWER.into())),
        Err(reason) => (Vec::new(), Some(reason)),
    };
    let gap = gap.map(|reason| format!("flows of node {} are missing: {reason:.200}", node.name()));
    Flows { flows, gaps: Vec::from_iter(gap) }
}

fn add(sums: &mut BTreeMap<[String; 3], Flow>, flow: Flow) {
    let sum = sums.entry([&flow.destination, &flow.source, &flow.port].map(String::clone)).or_default();
    *sum = Flow {
        connections: sum.connections.saturating_add(flow.connections),
        dropped_packets: sum.dropped_packets.saturating_add(flow.dropped_packets),
        audited_packets: sum.audited_packets.saturating_add(flow.audited_packets),
        ..flow
    };
}
