//! Judges overlay networks by their free addresses and their keys.

use std::time::Duration;

use proto::model::Network;
use proto::stats::network_summary::Subnet;
use proto::stats::{Condition, ProblemCode, Severity};

use super::snapshot::Snapshot;
use crate::rules::condition::{condition, explained, warning};

/// A step of a key rotation normally takes a moment.
const SLOW_ROTATION: Duration = Duration::from_secs(60);

pub fn judge(snapshot: &Snapshot, network: &Network) -> Condition {
    if let Some(Subnet { cidr, free, .. }) =
        subnets(snapshot, network).into_iter().find(|it| it.free < it.used / 9)
    {
        let reason = format!("{cidr} has {free} addresses left");
        return warning(
            ProblemCode::NetworkNearlyFull,
            "nearly full",
            &reason,
            "Move services to a network with a larger subnet.",
        );
    }
    match keys(snapshot, network).filter(|keys| keys.severity() == Severity::Warning) {
        Some(keys) => keys,
        None if snapshot.tables.network_usage().nodes_on(&network.id).next().is_none() => {
            condition(Severity::Idle, "unused")
        }
        None => condition(Severity::Healthy, "in use"),
    }
}

pub fn subnets(snapshot: &Snapshot, network: &Network) -> Vec<Subnet> {
    let subnets = network.state.iter().flat_map(|state| &state.subnets).map(|subnet| {
        let usage =
            subnet.usage(snapshot.tables.addresses().on_network(&network.id).map(|(address, _)| *address));
        let [used, free] =
            [usage.in_use, usage.available].map(|count| u64::try_from(count).unwrap_or(u64::MAX));
        Subnet { cidr: subnet.net.to_string(), used, free }
    });
    subnets.collect()
}

pub fn keys(snapshot: &Snapshot, network: &Network) -> Option<Condition> {
    let Some(keyring) = snapshot.tables.keyrings().by_network(&network.id) else {
        return network.is_encrypted().then(|| explained(Severity::Idle, "encrypted", "no key yet"));
    };
    let installed = keyring.members.values().filter(|member| member.confirmed >= keyring.epoch).count();
    let reason = format!("key {} on {installed} of {} nodes", keyring.newest(), keyring.members.len());
    Some(match keyring.is_rotating() {
        false => explained(Severity::Healthy, "encrypted", &reason),
        true if keyring.since + SLOW_ROTATION > snapshot.now => {
            explained(Severity::Changing, "rotating key", &reason)
        }
        true => warning(
            ProblemCode::KeyRotationStalled,
            "key rotation waits",
            &reason,
            "Check that the network's nodes are up.",
        ),
    })
}
