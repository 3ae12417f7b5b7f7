//! Makes this manager the only one of its swarm, after the others were lost (`swarm init --force-new-cluster`).
//!
//! The others are demoted in the same entry of the store that makes this one the only member
//! (`manager::features::copies::recovery::force_new_cluster`), so no crash leaves a swarm that waits for lost managers.

use manager::features::copies::recovery::force_new_cluster;
use proto::local::{ChangeAddrRequest, InitRequest};
use proto::model::Role;
use raft_store::Store;

use super::addresses::{addresses, with_new_addresses};
use super::{Swarm, begin};
use crate::addr;
use crate::error::Error;
use crate::manager_availability::ManagerAvailability;
use crate::record::{self, Record};
use crate::running_manager::{RunningManager, store_options};

impl Swarm {
    /// Tasks and the worker are not affected. Returns whether the node has new addresses, with which it has to start
    /// again.
    pub async fn force_new_cluster(&mut self, request: &InitRequest) -> Result<bool, Error> {
        if self.role() != Role::Manager {
            return Err(Error::NoManager);
        }
        if self.manager.as_ref().is_some_and(RunningManager::has_leader) && !self.is_only_manager() {
            return Err(Error::HasLeader);
        }
        let locals = addr::locals(&self.context.netdriver).await?;
        let given = ChangeAddrRequest {
            advertise_addr: request.advertise_addr.clone(),
            listen_addr: request.listen_addr.clone(),
            data_path_addr: request.data_path_addr.clone(),
            manager_addr: String::new(),
        };
        let record = with_new_addresses(&self.record, &given, &locals)?;
        let has_moved = addresses(&record) != addresses(&self.record);
        self.joining.shutdown().await;
        if let Some(manager) = self.manager.take() {
            manager.stop(ManagerAvailability::Starting).await;
        }
        let outcome = self.rewrite_group(&record).await;
        match outcome {
            Ok(()) => self.record = record,
            // The group is unchanged, so the old addresses stay.
            Err(_) => drop(record::save(&self.context.settings.data_root, &self.record)),
        }
        // Also after a failure: then the manager runs as before.
        self.open().await;
        outcome?;
        self.wait_until_caught_up().await;
        match self.problem() {
            None => Ok(has_moved),
            Some(reason) => Err(Error::Stopped(reason)),
        }
    }

    /// Writes the record first: once the group has been rewritten, this manager leads, and the user could not repeat
    /// the request. After a crash in between, the manager waits for the others as before, at its new address.
    async fn rewrite_group(&self, record: &Record) -> Result<(), Error> {
        record::save(&self.context.settings.data_root, record)?;
        failpoint::reached("force new cluster: group");
        let node = begin::local_node(&self.context, record, &self.credentials);
        let survivor = node.node_id.clone();
        Store::force_new_cluster(&store_options(&node), move |tx, _| {
            force_new_cluster::demote_other_managers(tx, &survivor);
        })
        .await?;
        tracing::warn!("the other managers were removed: this one is the only manager now");
        Ok(())
    }
}
