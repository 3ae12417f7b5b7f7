//! The control loop that keeps a certificate for each host name of the routes.
//!
//! `plan` chooses a name's next step, and `issue` copies or signs a certificate. For ACME the loop only
//! stores an order, which `orders` carries out.
//!
//! Invariant: a certificate is served until its successor is issued.

mod issue;
mod plan;

use std::collections::BTreeSet;
use std::time::SystemTime;

use proto::Clock;
use proto::model::{HostCertificate, HostName};
use raft_store::{Change, Object, Tables, Transaction};

use self::plan::{Step, next_step};
use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::rules::routes::acme_secrets;
use crate::rules::routes::settings::wall_time;

pub struct Certificates {
    pub wall_clock: Clock,
}

impl Reconciler for Certificates {
    const NAME: &'static str = "route certificates";

    type Item = HostName;
    /// The host name whose next step is due.
    type Action = HostName;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<HostName> {
        match change.object() {
            Object::Service(_) => {
                let (before, after) = versions(change, Object::as_service);
                let routes = before.into_iter().chain(after).flat_map(|service| &service.spec.routes);
                routes.map(|route| route.host.clone()).collect()
            }
            Object::HostCertificate(certificate) => vec![certificate.id.clone()],
            Object::DataObject(version) if acme_secrets::is_used(view, version) => {
                view.routes().hosts().cloned().collect()
            }
            Object::DataObject(version) => {
                let users = view.routes().iter().filter(|(_, route)| route.secret() == Some(version.name()));
                users.map(|(_, route)| route.host.clone()).collect()
            }
            Object::Cluster(_) | Object::Issuer(_) => view.routes().hosts().cloned().collect(),
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<HostName>, now: SystemTime) -> Plan<HostName, HostName> {
        let hosts: BTreeSet<&HostName> = match items {
            WorkItems::All => {
                view.routes().hosts().chain(view.host_certificates().iter().map(|it| &it.id)).collect()
            }
            WorkItems::Only(hosts) => hosts.iter().collect(),
        };
        let wall_time = wall_time(view, &self.wall_clock, now);
        let to_swarm_time = |time: SystemTime| now + time.duration_since(wall_time).unwrap_or_default();

        let mut plan = Plan::default();
        for host in hosts {
            match next_step(view, host, wall_time) {
                Step::WaitForChange => {}
                Step::WaitUntil(time) => plan.wake_ups.push((to_swarm_time(time), host.clone())),
                Step::Obtain(_) | Step::Cancel | Step::Discard | Step::Remove => {
                    plan.actions.push(host.clone());
                }
            }
        }
        plan
    }

    fn apply(&self, host: &HostName, now: SystemTime, tx: &mut Transaction) {
        let now = wall_time(tx, &self.wall_clock, now);
        let mut certificate = match tx.host_certificates().get(host) {
            Some(stored) => HostCertificate::clone(stored),
            None => HostCertificate::new(host.clone()),
        };

        match next_step(tx, host, now) {
            Step::WaitForChange | Step::WaitUntil(_) => {}
            Step::Obtain(source) => {
                issue::obtain(tx, &mut certificate, source, now);
                save(tx, certificate);
            }
            Step::Cancel => save(tx, HostCertificate { order: None, failure: None, ..certificate }),
            Step::Discard => save(tx, HostCertificate { issued: None, ..certificate }),
            Step::Remove => tx.remove(host),
        }
    }
}

fn save(tx: &mut Transaction, certificate: HostCertificate) {
    if tx.host_certificates().get(&certificate.id).is_some() {
        tx.update(certificate);
    } else {
        tx.create(certificate);
    }
}
