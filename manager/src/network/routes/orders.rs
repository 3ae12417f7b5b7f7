//! Runs the stored ACME orders as [operations](crate::loops::operation) of the leader.
//!
//! `certificates` creates and cancels orders. This module says when an order is due and records how an
//! attempt has ended, and `acme` talks to the CA in between.

mod acme;
mod client;
mod error;
mod stored;

use std::sync::Arc;
use std::time::SystemTime;

use proto::Clock;
use proto::model::{HostCertificate, IssuedCertificate};
use proto::printable::abridged_to;
use raft_store::{Kind, Tables, Transaction};

use self::acme::Acme;
use self::error::Error;
use self::stored::{OrderId, StoredOrder};
use super::retry::{self, FailureKind, Retry};
use super::settings::{cluster_version, wall_time};
use crate::loops::operation::{self, Due, Executor, Progress};
use crate::loops::reconcile::LeaderContext;
use crate::network::directory::Confirmations;

/// A reason may quote the CA.
const MAX_REASON_BYTES: usize = 500;

pub async fn run(context: LeaderContext, confirmations: Arc<Confirmations>) {
    let orders = Orders {
        acme: Acme::new(context.store.clone(), confirmations),
        wall_clock: context.store.wall_clock(),
        swarm_clock: context.clock.clone(),
    };
    operation::run(context, orders).await;
}

struct Orders {
    acme: Acme,
    wall_clock: Clock,
    swarm_clock: Clock,
}

impl Orders {
    fn now(&self, view: &Tables) -> SystemTime {
        wall_time(view, &self.wall_clock, self.swarm_clock.now())
    }

    fn due(&self, view: &Tables, certificate: &HostCertificate) -> Due {
        let Some(failure) = &certificate.failure else { return Due::Now };

        let now = self.now(view);
        match retry::when(failure, cluster_version(view), now) {
            Retry::At(time) => Due::In(time.duration_since(now).unwrap_or_default()),
            // Beside an order, a failure lacks a time only because its backoff is over.
            Retry::Now | Retry::Unscheduled => Due::Now,
        }
    }
}

impl Executor for Orders {
    const NAME: &'static str = "ACME orders";
    const MAX_CONCURRENT: usize = 4;
    const WATCHES: &'static [Kind] = &[Kind::HostCertificate, Kind::Cluster];

    type Id = OrderId;
    type State = StoredOrder;
    type Output = IssuedCertificate;
    type Error = Error;

    fn list(&self, view: &Tables) -> Vec<(OrderId, Due)> {
        // Its failed validations would use up the original swarm's rate limits.
        if view.cluster().is_some_and(|cluster| cluster.is_rehearsal()) {
            return Vec::new();
        }
        view.host_certificates()
            .iter()
            .filter_map(|certificate| Some((OrderId::of(certificate)?, self.due(view, certificate))))
            .collect()
    }

    fn load(&self, view: &Tables, id: &OrderId) -> Option<StoredOrder> {
        StoredOrder::load(view, id)
    }

    async fn attempt(
        &self,
        stored: &StoredOrder,
        progress: &Progress<'_>,
    ) -> Result<IssuedCertificate, Error> {
        progress.save(|tx| stored.end_backoff(tx)).await?;

        let result = Box::pin(self.acme.obtain(stored, progress)).await;
        match &result {
            Ok(_) => tracing::info!(host = %stored.host, "received a certificate"),
            Err(error) => {
                let error = proto::with_causes(error);
                tracing::warn!(host = %stored.host, error, "cannot order a certificate");
            }
        }
        result
    }

    fn complete(&self, stored: &StoredOrder, issued: &IssuedCertificate, tx: &mut Transaction) {
        stored.edit_certificate(tx, |certificate| {
            certificate.issued = Some(issued.clone());
            certificate.order = None;
            certificate.failure = None;
        });
    }

    fn fail(&self, stored: &StoredOrder, error: &Error, tx: &mut Transaction) {
        let now = self.now(tx);
        stored.edit_certificate(tx, |certificate| {
            if error.kind() == FailureKind::Refusal {
                certificate.order = None;
            }

            let failure = certificate.failure.get_or_insert_default();
            let pause = retry::count(failure, error.kind());
            failure.retry_at = Some(now + pause);
            failure.source = stored.order.source();
            failure.reason = abridged_to(&error.to_string(), MAX_REASON_BYTES).into();
            // Settings that have changed during the attempt have not been tried yet.
            failure.cluster_version = stored.cluster.meta.version;
        });
    }
}

#[cfg(test)]
mod tests;
