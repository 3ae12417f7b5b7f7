//! Takes part in an overlay check. See `docs/internals/adding-nodes.md`.

use engine::network::Networks;
use netdriver::{ClosedPort, OverlayProbe, PeerReport, Received};
use proto::network::{self as wire, answer, peer_report};
use proto::with_causes;

use super::messages::{NO_TUNNEL_ADDRESS, parse_address};
use crate::wireguard_peer;

pub async fn probe(networks: &Networks, question: wire::ProbeOverlay) -> Result<answer::Kind, String> {
    let underlay = networks.underlay().ok_or(NO_TUNNEL_ADDRESS)?;
    let number = |number| u8::try_from(number).map_err(|error| with_causes(&error));
    let peers = question.peers.iter().map(|peer| Ok((number(peer.number)?, parse_address(&peer.vtep)?)));
    let sources = question.peers.iter().flat_map(|peer| &peer.sources).map(|text| parse_address(text));
    let probe = OverlayProbe {
        vni: question.vni,
        local: underlay.local,
        port: underlay.port,
        number: number(question.number)?,
        peers: peers.collect::<Result<_, String>>()?,
        sources: sources.collect::<Result<_, _>>()?,
        wireguard_peers: question.wireguard_peers.into_iter().filter_map(wireguard_peer::parse).collect(),
    };

    let reports = networks.kernel().probe_overlay(&probe).await?;
    Ok(answer::Kind::OverlayProbed(wire::OverlayProbed { peers: reports.into_iter().map(to_wire).collect() }))
}

fn to_wire(report: PeerReport) -> wire::PeerReport {
    let closed = |ClosedPort { port, rule, command }| wire::ClosedPort { port: port.into(), rule, command };
    let received = match report.received {
        Received::Nothing => peer_report::Received::Nothing,
        Received::SmallPackets => peer_report::Received::SmallPackets,
        Received::FullPackets => peer_report::Received::FullPackets,
    };

    wire::PeerReport {
        number: report.number.into(),
        received: received.into(),
        incoming: report.incoming.map(closed),
        outgoing: report.outgoing.map(closed),
    }
}
