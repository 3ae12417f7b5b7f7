//! Finds the certificates of the swarm's CA that are about to expire. `routes::status` judges those of routes.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_seconds;
use identity::{NodeCertificate, RootCertificate, Validity};
use parking_lot::Mutex;
use proto::model::{Cluster, Node, NodeId, Role};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::rules::condition::{critical, warning};

const ROOT_NOTICE: Duration = Duration::from_secs(30 * 24 * 3600);

pub(super) fn of_root(cluster: &Cluster, now: SystemTime) -> Option<Condition> {
    let root = RootCertificate::from_pem(str::from_utf8(&cluster.root_ca.cert).ok()?).ok()?;
    let end = root.expiry().filter(|end| *end <= now + ROOT_NOTICE)?;

    let remedy = "Replace the root: `swarmctl swarm ca --rotate`";
    Some(expiring(ProblemCode::RootCertificateExpiring, "the root certificate", end, now, remedy))
}

/// Caches the validity of each node's certificate, with the version of the node that it was read from.
#[derive(Default)]
pub(super) struct NodeCertificates(Mutex<HashMap<NodeId, (u64, Option<Validity>)>>);

impl NodeCertificates {
    /// A node renews before the last fifth of the lifetime, so one that has reached the last tenth cannot.
    pub fn problem(&self, tables: &Tables, node: &Node, now: SystemTime) -> Option<Condition> {
        // A manager can sign a certificate for itself, which the store does not record.
        if node.role == Role::Manager {
            return None;
        }

        let validity = self.validity(tables, node)?;
        // Certificates are backdated, which would count for much in a short lifetime.
        let lifetime = validity.lifetime().min(tables.cluster()?.spec.ca.node_cert_expiry);
        if now + lifetime / 10 < validity.not_after {
            return None;
        }

        let remedy = "Start the node if it is off. `swarmctl info` there says why it does not renew.";
        Some(expiring(
            ProblemCode::NodeCertificateExpiring,
            "its certificate",
            validity.not_after,
            now,
            remedy,
        ))
    }

    fn validity(&self, tables: &Tables, node: &Node) -> Option<Validity> {
        let mut known = self.0.lock();
        if let Some((_, validity)) = known.get(&node.id).filter(|(version, _)| *version == node.meta.version)
        {
            return *validity;
        }
        if known.len() > tables.nodes().len() {
            known.retain(|id, _| tables.node(id).is_some());
        }

        let certificate = NodeCertificate::from_pem(&String::from_utf8_lossy(&node.certificate.chain));
        let validity = certificate.ok().map(|certificate| certificate.validity());
        known.insert(node.id.clone(), (node.meta.version, validity));
        validity
    }
}

fn expiring(code: ProblemCode, subject: &str, end: SystemTime, now: SystemTime, remedy: &str) -> Condition {
    let time = format_rfc3339_seconds(end.max(SystemTime::UNIX_EPOCH));
    if end < now {
        critical(code, "certificate expired", &format!("{subject} expired at {time}"), remedy)
    } else {
        warning(code, "certificate expires", &format!("{subject} expires at {time}"), remedy)
    }
}
