//! Turns the reports of an overlay check into a verdict for each subject. Pure.
//!
//! Invariant: each lost direction is a fault of exactly one subject, which is the one that causes it if possible.

use std::collections::BTreeMap;

use proto::network::peer_report::Received;
use proto::network::{ClosedPort, OverlayVerdict, PeerReport};

use super::{Part, Participant, Reports};

/// One end of a path, with its report about the other end.
#[derive(Clone, Copy)]
struct End<'a> {
    participant: &'a Participant<'a>,
    report: &'a PeerReport,
    /// The number of peers from which packets have arrived.
    peers_heard: usize,
}

impl<'a> End<'a> {
    fn new(own: &'a Participant<'a>, other: &Participant<'_>, reports: &'a [Reports]) -> Option<Self> {
        let reports = reports[own.number as usize].as_ref().ok()?;
        Some(Self {
            participant: own,
            report: reports.iter().find(|report| report.number == other.number)?,
            peers_heard: reports.iter().filter(|report| report.received() != Received::Nothing).count(),
        })
    }

    fn name(&self) -> &'a str {
        self.participant.node.name()
    }
}

/// `reports` is indexed by the participants' numbers.
pub(super) fn of(participants: &[Participant<'_>], reports: &[Reports], port: u16) -> Vec<OverlayVerdict> {
    let subjects = participants.iter().filter(|participant| participant.part == Part::Subject);
    subjects.map(|subject| judge(subject, participants, reports, port)).collect()
}

fn judge(
    subject: &Participant<'_>,
    all: &[Participant<'_>],
    reports: &[Reports],
    port: u16,
) -> OverlayVerdict {
    let mut verdict = OverlayVerdict { node_id: subject.node.id.to_string(), ..OverlayVerdict::default() };
    if let Err(reason) = &reports[subject.number as usize] {
        verdict.faults.push(format!("{} cannot test overlay traffic: {reason:.500}", subject.node.name()));
        return verdict;
    }

    // One rule usually closes the paths to all peers, and is named once.
    let mut faults_by_cause = BTreeMap::new();
    for peer in all.iter().filter(|peer| subject.probes(peer)) {
        let name = peer.node.name();
        let Some((near, far)) = End::new(subject, peer, reports).zip(End::new(peer, subject, reports)) else {
            let reason = reports[peer.number as usize].as_ref().err().map_or("no report", String::as_str);
            verdict.warnings.push(format!("overlay traffic with {name} was not tested: {reason:.500}"));
            continue;
        };

        for (from, to) in [(near, far), (far, near)] {
            match to.report.received() {
                Received::FullPackets => {}
                Received::SmallPackets => verdict.warnings.push(large_packets_lost(from, to)),
                Received::Nothing => {
                    let Loss { culprit, port, cause } = explain(from, to, port);
                    if culprit == subject.number || peer.part == Part::Witness {
                        let fault =
                            format!("{port}/udp is closed from {} to {}: {cause}", from.name(), to.name());
                        faults_by_cause.entry(cause).or_insert(fault);
                    }
                }
            }
        }
        if [near, far].iter().all(|end| end.report.received() != Received::Nothing) {
            verdict.reached.push(name.to_owned());
        }
    }

    verdict.faults.extend(faults_by_cause.into_values());
    verdict.reached.sort();
    verdict
}

fn large_packets_lost(from: End<'_>, to: End<'_>) -> String {
    format!(
        "only small packets pass from {} to {}, so large transfers will stall: set \"swarmd --mtu\" on both to the \
         MTU of the path between them",
        from.name(),
        to.name()
    )
}

struct Loss {
    /// The number of the participant on whose side the packets are lost.
    culprit: u32,
    port: u32,
    cause: String,
}

fn explain(from: End<'_>, to: End<'_>, vxlan_port: u16) -> Loss {
    let rules = [(from, "outgoing", &from.report.outgoing), (to, "incoming", &to.report.incoming)];
    for (end, direction, closed) in rules {
        if let Some(ClosedPort { port, rule, command }) = closed {
            let node = end.name();
            let cause =
                format!("{node} drops {direction} packets ({rule:.500}); run on {node}: {command:.500}");
            return Loss { culprit: end.participant.number, port: *port, cause };
        }
    }

    // A receiver that hears other nodes has its port open.
    let culprit = if to.peers_heard > 0 { from } else { to }.participant.number;
    let receiver = to.participant.node;
    if receiver.wireguard.is_some() {
        let cause = "open it in any firewall or security group in front of the managers".to_owned();
        return Loss { culprit, port: ethernet::wireguard::PORT.into(), cause };
    }

    let cause = match (from.participant.node.vtep(), receiver.vtep()) {
        (Some(source), Some(destination)) if source.is_ipv4() != destination.is_ipv4() => {
            "one uses IPv4 and the other IPv6: change one with \"swarmctl swarm change-addr\"".to_owned()
        }
        (_, destination) => format!(
            "no rule on either node explains it, so open it in any firewall or security group in front of {}; \
             behind a NAT router, run \"swarmctl swarm update --underlay wireguard\"",
            destination.map_or_else(|| to.name().to_owned(), |address| address.to_string())
        ),
    };
    Loss { culprit, port: vxlan_port.into(), cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    /// Judges the subjects 0 and 1 and the witness 2. `edit` changes what a node reports about a peer.
    fn verdicts(edit: impl Fn(u32, &mut PeerReport)) -> Vec<OverlayVerdict> {
        let nodes = [1, 2, 3].map(fixtures::node);
        let parts = nodes.iter().zip([Part::Subject, Part::Subject, Part::Witness]);
        let all =
            Vec::from_iter((0..).zip(parts).map(|(number, (node, part))| Participant { number, node, part }));

        let report = |own, number| {
            let mut report =
                PeerReport { number, received: Received::FullPackets.into(), ..Default::default() };
            edit(own, &mut report);
            report
        };
        let reports = [0, 1, 2].map(|own| Ok((0..3).filter(|n| *n != own).map(|n| report(own, n)).collect()));
        of(&all, &reports, 4789)
    }

    fn are_faulty(is_lost: impl Fn(u32, u32) -> bool) -> Vec<bool> {
        let verdicts = verdicts(|to, report| {
            if is_lost(report.number, to) {
                report.set_received(Received::Nothing);
            }
        });
        verdicts.iter().map(|verdict| !verdict.faults.is_empty()).collect()
    }

    #[test]
    fn a_loss_fails_the_subject_on_whose_side_it_happens() {
        assert_eq!(are_faulty(|_, _| false), [false, false]);
        assert_eq!(are_faulty(|_, to| to == 1), [false, true]);
        assert_eq!(are_faulty(|from, _| from == 0), [true, false]);
        assert_eq!(are_faulty(|from, to| from == 1 || to == 1), [false, true]);
        assert_eq!(are_faulty(|_, to| to == 2), [true, true]);
    }

    #[test]
    fn a_rule_is_named_once_with_its_command() {
        let closed =
            ClosedPort { port: 4789, rule: "policy drop".into(), command: "ufw allow 4789/udp".into() };
        let verdicts = verdicts(|own, report| {
            if own == 0 {
                report.set_received(Received::Nothing);
                report.incoming = Some(closed.clone());
            }
        });

        assert!(matches!(&verdicts[0].faults[..], [fault] if fault.ends_with(": ufw allow 4789/udp")));
        assert_eq!(verdicts[1].reached.len(), 1);
    }

    #[test]
    fn lost_large_packets_are_a_warning() {
        let verdict = verdicts(|_, report| report.set_received(Received::SmallPackets)).remove(0);
        assert!(verdict.faults.is_empty() && verdict.warnings[0].contains("--mtu"), "{verdict:?}");
    }
}
