//! Converts a node's part in the WireGuard underlay.

use super::scalar::parse;
use super::{Error, Within};
use crate::model::{WireguardNode, WireguardReport};
use crate::wire;

impl TryFrom<wire::WireguardNode> for WireguardNode {
    type Error = Error;

    fn try_from(node: wire::WireguardNode) -> Result<Self, Error> {
        Ok(Self {
            address: node.address.into(),
            report: node.report.unwrap_or_default().try_into().within("report")?,
        })
    }
}

impl From<&WireguardNode> for wire::WireguardNode {
    fn from(node: &WireguardNode) -> Self {
        Self { address: node.address.into(), report: Some((&node.report).into()) }
    }
}

impl TryFrom<wire::WireguardReport> for WireguardReport {
    type Error = Error;

    fn try_from(report: wire::WireguardReport) -> Result<Self, Error> {
        let wire::WireguardReport { public_key, local, problem, relays, detours, observed } = report;
        let key = (!public_key.is_empty()).then(|| public_key.as_slice().try_into()).transpose();
        let observed = observed.into_iter().map(|(peer, endpoint)| {
            Ok((peer.into(), parse("observed", &endpoint, "an IP address and a port")?))
        });
        Ok(Self {
            public_key: key.map_err(|_| Error::invalid("public_key", public_key.len(), "32 bytes"))?,
            local: (!local.is_empty()).then(|| parse("local", &local, "an IP address")).transpose()?,
            problem,
            relays: relays.into_iter().map(Into::into).collect(),
            detours: detours
                .into_iter()
                .map(|(peer, relay)| (peer.into(), (relay != 0).then(|| relay.into())))
                .collect(),
            observed: observed.collect::<Result<_, Error>>()?,
        })
    }
}

impl From<&WireguardReport> for wire::WireguardReport {
    fn from(report: &WireguardReport) -> Self {
        Self {
            public_key: report.public_key.map(Vec::from).unwrap_or_default(),
            local: report.local.map(|local| local.to_string()).unwrap_or_default(),
            problem: report.problem.clone(),
            relays: report.relays.iter().map(|relay| relay.to_bits()).collect(),
            detours: report
                .detours
                .iter()
                .map(|(peer, relay)| (peer.to_bits(), relay.map_or(0, Into::into)))
                .collect(),
            observed: report
                .observed
                .iter()
                .map(|(peer, endpoint)| (peer.to_bits(), endpoint.to_string()))
                .collect(),
        }
    }
}
