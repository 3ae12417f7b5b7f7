//! Starts and stops the manager on this node when its role changes.
//!
//! After a promotion the node first renews its certificate. Then its manager starts and asks to become a member of the
//! Raft group. At a demotion the leader first removes the member and then changes the role. So when the session says
//! that the node is a worker, its vote is gone: the manager stops, and the certificate is renewed.
//!
//! A manager that cannot run is started again, and one without a vote asks again to become a member, both at growing
//! intervals. The worker is not affected.

use std::time::Duration;

use identity::RootCertificate;
use proto::model::{IssuanceState, Role};
use proto::with_causes;
use raft_store::Store;
use tokio::task::JoinError;
use tokio::time::Instant;

use super::{Swarm, begin, local_manager};
use crate::error::{Error, Removal};
use crate::manager_availability::ManagerAvailability;
use crate::record;
use crate::running_manager::{RunningManager, ask_to_join};

/// A member that has had no leader for this time may have been removed, and asks to be added. Elections take less time.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(5);

/// This node counts as removed after this many answers in a row: a single manager may lag behind.
const MIN_ANSWERS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Continues,
    /// The managers do not know this node any more.
    Removed,
    /// The node runs on another machine, of which this one is a copy.
    Copy,
    /// The record has new addresses, with which the node has to start again.
    Moved,
}

impl Swarm {
    /// Returns when `follow` may have something to do.
    pub async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.session.changed() => {}
            Ok(()) = self.certificate.changed() => {}
            Ok(()) = self.tunnel_address.changed() => {}
            Ok(()) = self.machine.locals.changed() => {}
            Some(answer) = self.joining.join_next() => self.handle_answer(answer),
            () = manager_changed(&mut self.manager) => {}
            () = self.retry.becomes_due() => {}
        }
    }

    /// Starts or stops the manager as the role says, as far as that is possible now.
    pub async fn follow(&mut self) -> Outcome {
        if self.session.borrow().removed || self.is_removed(Removal::FromSwarm) {
            return Outcome::Removed;
        }
        if self.session.borrow().is_copy {
            return Outcome::Copy;
        }
        self.follow_session();
        if self.follow_machine() {
            return Outcome::Moved;
        }
        self.apply_session();
        let role = self.current_role();
        self.record_managers();
        if let Some(role) = role {
            self.renewal.expect(role);
        }
        match (role.unwrap_or(self.role()), self.role()) {
            (Role::Worker, _) => self.run_no_manager().await,
            (Role::Manager, Role::Manager) => self.run_manager().await,
            // The manager starts once the node has its new certificate.
            (Role::Manager, Role::Worker) => {}
        }
        Outcome::Continues
    }

    /// Applies what the session has received: the certificate, the root and the managers.
    fn apply_session(&mut self) {
        let tls = self.certificate.borrow_and_update().tls_info();
        self.tls.send_if_modified(|current| {
            let changed = *current != tls;
            *current = tls;
            changed
        });
        let session = self.session.borrow_and_update();
        if let Some(certificate) = session.node.as_ref().map(|node| &node.certificate)
            && certificate.state == IssuanceState::Rotate
        {
            self.renewal.replace(&certificate.chain);
        }
        match std::str::from_utf8(&session.root_ca).map(RootCertificate::from_pem) {
            Ok(Ok(root)) => self.renewal.trust(root),
            _ if session.root_ca.is_empty() => {}
            _ => tracing::warn!("the root certificate that the manager has sent is not usable"),
        }
        self.managers.send_if_modified(|managers| {
            let changed = *managers != session.managers;
            managers.clone_from(&session.managers);
            changed
        });
    }

    /// Returns the role that the session reports, unless that may be a demotion which a promotion has overtaken.
    ///
    /// A replica that catches up passes through the node's earlier demotions, and the session can show one even after
    /// the join. Discarding the replica then would cost the group a vote that it has just granted.
    fn current_role(&self) -> Option<Role> {
        let session = self.session.borrow();
        let node = session.node.as_ref()?;
        let may_be_outdated = !self.joining.is_empty() || node.meta.version < self.joined_at_version;
        (node.role == Role::Manager || !may_be_outdated).then_some(node.role)
    }

    /// Lets a worker that has lost its database find a manager, even if the one through which it joined is gone.
    fn record_managers(&mut self) {
        if self.role() == Role::Manager || self.session.borrow().node.is_none() {
            return;
        }

        let joined = self.record.managers.first();
        let mut managers = Vec::from_iter(joined.cloned());
        managers.extend(self.managers.borrow().iter().filter(|addr| Some(*addr) != joined).cloned());
        if managers == self.record.managers {
            return;
        }

        self.record.managers = managers;
        if let Err(error) = record::save(&self.context.settings.data_root, &self.record) {
            tracing::warn!(error = with_causes(&error), "cannot save the addresses of the managers");
        }
    }

    /// Keeps this machine out of the swarm after a restart, also while the other machine is down.
    pub fn mark_as_copy(&mut self) {
        self.record.is_copy = true;
        if let Err(error) = record::save(&self.context.settings.data_root, &self.record) {
            tracing::error!(
                error = with_causes(&error),
                "cannot save that this machine is a copy of another node"
            );
        }
    }

    /// Returns whether enough answers of the other managers say that this node was removed.
    fn is_removed(&self, removal: Removal) -> bool {
        self.removal.is_some_and(|(last, times)| last == removal && times >= MIN_ANSWERS)
    }

    async fn run_manager(&mut self) {
        if self.is_removed(Removal::FromManagers) && self.manager.is_some() {
            self.close_removed().await;
        }
        if let Some(reason) = self.manager.as_ref().and_then(RunningManager::failure) {
            self.close_failed(reason).await;
        }
        if self.manager.is_none() && self.retry.is_due() {
            self.open().await;
        }
        if self.is_listed_elsewhere() {
            return self.announce_address().await;
        }
        let Some(manager) = &self.manager else { return };
        let is_voter = manager.is_voter();
        if is_voter && manager.has_leader() {
            self.idle_since = None;
            self.publish_problem(None);
            return;
        }
        let since = *self.idle_since.get_or_insert_with(Instant::now);
        if is_voter {
            self.retry.delay_until(since + LEADERLESS_TIMEOUT);
        }
        if self.joining.is_empty() && self.retry.is_due() {
            self.start_join();
        }
    }

    pub(super) async fn open(&mut self) {
        failpoint::reached("role: open the replica");
        self.context.manager_availability.send_replace(ManagerAvailability::Starting);
        let managers = self.managers.borrow().clone();
        self.context.peer_port.vacated(&self.credentials).await;
        match begin::open_manager(&self.context, &self.record, &self.credentials, &managers).await {
            Ok(manager) => {
                self.manager = Some(manager);
                self.idle_since = None;
                self.publish_problem(None);
            }
            Err(error) => self.fail(&error),
        }
    }

    /// Stops a manager that was removed while it was away. Its replica does not know that, and neither does the
    /// worker's session with it. The worker then connects to another manager, and learns the node's current role there.
    async fn close_removed(&mut self) {
        self.removal = None;
        self.joined_at_version = 0;
        if let Some(manager) = self.manager.take() {
            self.joining.shutdown().await;
            let error = Error::Stopped("the others do not know this node as a manager any more".into());
            manager.stop(ManagerAvailability::Failed(with_causes(&error))).await;
            self.fail(&error);
        }
    }

    async fn close_failed(&mut self, reason: String) {
        if let Some(manager) = self.manager.take() {
            self.joining.shutdown().await;
            let error = Error::Stopped(reason);
            manager.stop(ManagerAvailability::Failed(with_causes(&error))).await;
            self.fail(&error);
        }
    }

    /// Notes that the manager does not run. It is started again later.
    fn fail(&mut self, error: &Error) {
        let reason = with_causes(error);
        tracing::error!(error = reason, "the manager on this node does not run; it is tried again");
        self.context.manager_availability.send_replace(ManagerAvailability::Failed(reason.clone()));
        self.retry.failed();
        self.publish_problem(Some(reason));
    }

    pub(super) fn start_join(&mut self) {
        failpoint::reached("role: ask to join");
        let (dialer, own) = (self.dialer.clone(), self.record.advertise);
        let mut managers = self.managers.borrow().clone();
        // The replica can know a manager's new address before the worker has saved it.
        for member in self.manager.iter().flat_map(|manager| manager.store().membership().members()) {
            if !managers.contains(&member.addr) {
                managers.push(member.addr);
            }
        }
        self.retry.delay_until(Instant::now() + LEADERLESS_TIMEOUT);
        if managers.iter().any(|addr| *addr != own.to_string()) {
            self.joining.spawn(async move { ask_to_join(&dialer, own, &managers).await });
        }
    }

    pub(super) fn handle_answer(&mut self, answer: Result<Result<u64, Error>, JoinError>) {
        match answer {
            Ok(Ok(node_version)) => {
                self.joined_at_version = node_version;
                self.removal = None;
                self.publish_problem(None);
            }
            Ok(Err(mut error)) => {
                if self.manager.as_ref().is_some_and(|manager| manager.is_voter() && !manager.has_leader()) {
                    error = error.for_leaderless_voter();
                }

                let before = self.removal.filter(|(last, _)| Some(*last) == error.removal());
                let times = before.map_or(0, |(_, times)| times) + 1;
                self.removal = error.removal().map(|removal| (removal, times));
                let reason = with_causes(&error);
                tracing::warn!(
                    error = reason,
                    "this node could not join the managers yet; it will try again"
                );
                self.retry.failed();
                self.publish_problem(Some(reason));
            }
            Err(_) => self.retry.failed(),
        }
    }

    async fn run_no_manager(&mut self) {
        self.joining.shutdown().await;
        match self.manager.take() {
            Some(manager) => manager.stop(ManagerAvailability::Absent).await,
            None if matches!(*self.context.manager_availability.borrow(), ManagerAvailability::Absent) => {
                return;
            }
            None => drop(self.context.manager_availability.send_replace(ManagerAvailability::Absent)),
        }
        self.publish_problem(None);
        failpoint::reached("role: remove the replica");
        if let Err(error) = self.context.certificates.seal(None, 0) {
            tracing::error!(error = with_causes(&error), "cannot unseal this node's key");
        }
        if let Err(error) = Store::discard(&self.context.raft_dir()) {
            tracing::warn!(error = with_causes(&error), "cannot remove the replica after a demotion");
        }
        tracing::info!("this node is no longer a manager");
    }

    fn publish_problem(&self, problem: Option<String>) {
        let store = self.manager.as_ref().map(|manager| manager.store().clone());
        self.local_manager.send_replace(store.is_some().then(|| local_manager(&self.record)));
        let advertise = Some(self.record.advertise);
        self.published.send_modify(|published| {
            (published.advertise, published.store, published.problem) = (advertise, store, problem);
            published.swarm_problems = self.manager.as_ref().map(RunningManager::problems);
        });
    }
}

async fn manager_changed(manager: &mut Option<RunningManager>) {
    match manager {
        Some(manager) => manager.changed().await,
        None => std::future::pending().await,
    }
}
