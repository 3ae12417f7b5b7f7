//! Checks that overlay traffic passes between some nodes and the rest of the swarm, without any task.
//!
//! This module chooses the participants and asks them to probe, and `verdict` interprets their reports. See
//! `docs/internals/adding-nodes.md`.

mod verdict;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use proto::capabilities::Capability;
use proto::model::{MAX_VNI, Node, NodeId, NodeState};
use proto::network::{CheckOverlayResponse, OverlayPeer, PeerReport, ProbeOverlay, answer, question};
use raft_store::Tables;
use tokio::time::{Instant, sleep};

use super::Diagnosis;
use super::trace::UNEXPECTED_ANSWER;
use crate::error::Error;
use crate::features::network::underlay::peers;

const MAX_SUBJECTS: usize = 32;
const MAX_WITNESSES: usize = 8;
/// A node that has just joined or restarted becomes able to probe within this time.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
const SETTLE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The caller has asked about this node.
    Subject,
    /// The node stands for the rest of the swarm.
    Witness,
}

struct Participant<'a> {
    number: u32,
    node: &'a Node,
    part: Part,
}

/// A participant's reports about its peers, or the reason why it has sent none.
type Reports = Result<Vec<PeerReport>, String>;

impl Participant<'_> {
    fn probes(&self, other: &Self) -> bool {
        let pair = [self, other];
        // WireGuard needs no path between workers, since managers relay.
        let needs_path = pair.iter().any(|end| end.node.wireguard.is_none() || end.node.manager.is_some());
        self.number != other.number && needs_path && pair.iter().any(|end| end.part == Part::Subject)
    }
}

pub(super) async fn check(diagnosis: &Diagnosis, ids: Vec<String>) -> Result<CheckOverlayResponse, Error> {
    if !(1..=MAX_SUBJECTS).contains(&ids.len()) {
        return Err(Error::Refused {
            field: "node_ids".into(),
            reason: format!("name 1 to {MAX_SUBJECTS} nodes"),
        });
    }
    let subjects: BTreeSet<NodeId> = ids.into_iter().map(NodeId::from).collect();
    join_all(subjects.iter().map(|id| settle(diagnosis, id))).await;

    let view = diagnosis.store.view();
    let participants = participants(&view, &subjects)?;
    let vni = unused_vni(&view);
    let probes =
        participants.iter().map(|own| ask(diagnosis, own.node, probe(&view, vni, own, &participants)));
    let reports = join_all(probes).await;

    let port = view.cluster().map_or(0, |cluster| cluster.vxlan_port);
    Ok(CheckOverlayResponse { nodes: verdict::of(&participants, &reports, port) })
}

/// Waits until a node can probe, since all participants must do so at the same time. A node is ready slightly
/// before it takes questions. If it never does, the real probe reports why.
async fn settle(diagnosis: &Diagnosis, id: &NodeId) {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    while Instant::now() < deadline {
        let view = diagnosis.store.view();
        let without_peers = ProbeOverlay { vni: unused_vni(&view), ..ProbeOverlay::default() };
        if let Some(node) = view.node(id).filter(|node| can_probe(node))
            && ask(diagnosis, node, without_peers).await.is_ok()
        {
            return;
        }
        sleep(SETTLE_INTERVAL).await;
    }
}

fn can_probe(node: &Node) -> bool {
    node.status.state == NodeState::Ready
        && node.has_reported(Capability::OverlayCheck)
        && node.wireguard.as_ref().is_none_or(|wireguard| wireguard.report.public_key.is_some())
}

fn participants<'a>(tables: &'a Tables, subjects: &BTreeSet<NodeId>) -> Result<Vec<Participant<'a>>, Error> {
    let mut chosen = Vec::new();
    for id in subjects {
        let node = tables.node(id).ok_or_else(|| Error::NotFound { kind: "node", name: id.to_string() })?;
        chosen.push((node, Part::Subject));
    }

    let mut others = Vec::from_iter(tables.nodes().iter().filter(|node| !subjects.contains(&node.id)));
    others.sort_by_key(|node| node.manager.is_none());
    let witnesses = others.into_iter().filter(|node| can_probe(node)).take(MAX_WITNESSES);
    chosen.extend(witnesses.map(|node| (node, Part::Witness)));

    Ok((0..).zip(chosen).map(|(number, (node, part))| Participant { number, node, part }).collect())
}

/// The allocator counts upwards, so it does not take this identifier during the probe.
fn unused_vni(tables: &Tables) -> u32 {
    loop {
        let vni = rand::random_range(MAX_VNI / 2..MAX_VNI);
        if tables.networks().iter().all(|network| network.vni() != Some(vni)) {
            return vni;
        }
    }
}

fn probe(tables: &Tables, vni: u32, own: &Participant<'_>, all: &[Participant<'_>]) -> ProbeOverlay {
    let mut probe = ProbeOverlay { vni, number: own.number, ..ProbeOverlay::default() };
    for other in all.iter().filter(|other| own.probes(other)) {
        probe.peers.extend(other.node.vtep().map(|vtep| OverlayPeer {
            number: other.number,
            vtep: vtep.to_string(),
            sources: other.node.tunnel_sources(),
        }));
        probe.wireguard_peers.extend(peers::peer(tables, own.node, other.node));
    }
    probe
}

async fn ask(diagnosis: &Diagnosis, node: &Node, probe: ProbeOverlay) -> Reports {
    node.require(Capability::OverlayCheck)?;
    match diagnosis.ask(&node.id, "", question::Kind::ProbeOverlay(probe)).await? {
        answer::Kind::OverlayProbed(probed) => Ok(probed.peers),
        _ => Err(UNEXPECTED_ANSWER.into()),
    }
}
