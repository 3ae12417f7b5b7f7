//! Keeps this node's leases in step with the managers, and runs its role for each.
//!
//! A role is stopped while its record changes. To the protocol, that is a restart of the daemon.
//!
//! Invariant: only a linearizable answer ends a lease, since a manager that lags may not know it yet.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use lease::Grantor;
use proto::lease::{ListRequest, ListResponse, SavedLease};
use proto::model::LeaseId;
use proto::with_causes;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::record::{self, Record};
use super::{Leases, gate, holder, standby};

const LIST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Invalid(#[from] proto::convert::Error),
    #[error("cannot write the local database")]
    Database(#[from] io::Error),
    #[error(transparent)]
    Fence(#[from] gate::Error),
}

pub struct Keeper {
    leases: Leases,
    roles: BTreeMap<LeaseId, Role>,
}

impl Keeper {
    pub fn new(leases: Leases, saved: Vec<SavedLease>) -> Self {
        let mut roles = BTreeMap::new();
        for saved in saved {
            match Record::try_from(saved) {
                Ok(record) => _ = roles.insert(record.lease.id.clone(), Role::start(&leases, record)),
                Err(error) => tracing::error!(%error, "skipped a saved lease that is invalid"),
            }
        }
        Self { leases, roles }
    }

    pub async fn run(mut self) {
        let stopping = self.leases.stopping.clone();
        let mut session = self.leases.session.subscribe();
        while !stopping.is_cancelled() {
            let has_leases = session
                .borrow_and_update()
                .as_ref()
                .is_some_and(|session| !session.announced.is_empty() || !self.roles.is_empty());
            let is_in_step = !has_leases || self.catch_up().await;

            tokio::select! {
                () = stopping.cancelled() => {}
                _ = session.changed() => {}
                () = sleep(RETRY_PAUSE), if !is_in_step => {}
            }
        }

        for role in self.roles.values_mut() {
            role.join().await;
        }
    }

    async fn catch_up(&mut self) -> bool {
        let listed = self.leases.stopping.run_until_cancelled(Box::pin(self.list())).await;
        let Some(list) = listed.flatten() else { return false };

        let followed = self.follow(list).await;
        if let Err(error) = &followed {
            tracing::warn!(error = with_causes(error), "cannot update this node's leases");
        }
        followed.is_ok()
    }

    async fn list(&self) -> Option<ListResponse> {
        let mut request = ListRequest::default();
        for role in self.roles.values().filter(|role| role.record.lease.holder == self.leases.own) {
            request.volumes.extend(role.record.lease.volumes.iter().map(ToString::to_string));
        }
        let response = timeout(LIST_TIMEOUT, self.leases.manager()?.list(request)).await;
        Some(response.ok()?.ok()?.into_inner())
    }

    /// Old leases go first, so that no task is ever under two.
    async fn follow(&mut self, list: ListResponse) -> Result<(), Error> {
        let records = list.assignments.into_iter().map(Record::try_from).collect::<Result<Vec<_>, _>>()?;

        let mut removed = Ok(());
        for id in Vec::from_iter(self.roles.keys().cloned()) {
            if records.iter().all(|record| record.lease.id != id) {
                removed = removed.and(self.remove(id, &list.moved_volumes).await);
            }
        }
        removed?;

        for record in records {
            if let Some(role) = self.roles.get_mut(&record.lease.id) {
                role.update(&self.leases, record).await?;
            } else {
                let standby = Grantor { is_revoked: record.lease.managers.is_revoked, ..Grantor::default() };
                let record = Record { standby, ..record };
                record.save(&self.leases.database).await?;
                self.roles.insert(record.lease.id.clone(), Role::start(&self.leases, record));
            }
        }
        Ok(())
    }

    /// The record is deleted last, so that a crash leaves no fence without its lease.
    async fn remove(&mut self, id: LeaseId, moved_volumes: &[String]) -> Result<(), Error> {
        let Some(role) = self.roles.get_mut(&id) else { return Ok(()) };
        role.stop().await;

        let lease = &role.record.lease;
        if lease.holder == self.leases.own {
            let moved = moved_volumes.iter().filter_map(|name| lease.volumes.get(name.as_str()));
            let moved = moved.cloned().collect();
            self.leases.gate.supersede(&moved).await?;
            self.leases.gate.release(lease).await?;
        }

        record::delete(&self.leases.database, id.clone()).await?;
        self.roles.remove(&id);
        Ok(())
    }
}

struct Role {
    record: Record,
    end: CancellationToken,
    /// The task returns the last state of [`Record::standby`].
    task: JoinSet<Grantor>,
}

impl Role {
    fn start(leases: &Leases, record: Record) -> Self {
        let end = CancellationToken::new();
        let mut role = Self { record: record.clone(), end: end.clone(), task: JoinSet::new() };
        let leases = leases.clone();

        if record.lease.holder == leases.own {
            leases.gate.require(&record.lease);
            role.task.spawn(async move {
                Box::pin(holder::run(&leases, &record, &end)).await;
                record.standby
            });
        } else {
            role.task.spawn(async move { Box::pin(standby::run(&leases, &record, &end)).await });
        }
        role
    }

    /// Takes over the peer's new addresses, and on a standby the managers' revocation.
    async fn update(&mut self, leases: &Leases, mut new: Record) -> io::Result<()> {
        let must_revoke = new.lease.standby == leases.own
            && new.lease.managers.is_revoked
            && !self.record.standby.is_revoked;
        if !must_revoke && new.grant == self.record.grant {
            return Ok(());
        }

        self.stop().await;
        new.standby = if must_revoke { self.record.standby.revoked() } else { self.record.standby };
        let saved = new.save(&leases.database).await;
        *self = Self::start(leases, if saved.is_ok() { new } else { self.record.clone() });
        saved
    }

    async fn stop(&mut self) {
        self.end.cancel();
        self.join().await;
    }

    async fn join(&mut self) {
        if let Some(ended) = self.task.join_next().await {
            self.record.standby = ended.expect("a role neither panics nor is aborted");
        }
    }
}
