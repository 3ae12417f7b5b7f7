//! Creates a swarm from a snapshot, with this node as its only manager.
//!
//! The managers of the old swarm are demoted in the store's first entry (`manager::features::copies::recovery::force_new_cluster`), so no
//! crash leaves a swarm that waits for them.

use std::sync::Arc;
use std::time::SystemTime;

use identity::{Credentials, Signers, UnlockKey};
use manager::features::cluster::FirstNode;
use manager::features::copies::recovery::force_new_cluster;
use manager::manager_certificate;
use netdriver::Netdriver;
use proto::Clock;
use proto::local::RestoreSnapshotRequest;
use proto::model::{Availability, NodeId, Recovery};
use raft_store::Store;
use raft_store::backup::Backup;

use super::{Context, Swarm, begin};
use crate::addr;
use crate::error::Error;
use crate::record::{self, Record};
use crate::running_manager::{RunningManager, bind, open_store, store_options};

impl Swarm {
    /// Restores the swarm in the backup, with this node as a new node.
    pub async fn restore(
        context: &Arc<Context>,
        settings: RestoreSettings,
        backup: Backup,
    ) -> Result<Self, Error> {
        let restored = restore(context, settings, backup).await;
        begin::undo_on_error(context, restored)
    }
}

/// The settings of this node in the swarm that it restores.
pub struct RestoreSettings {
    record: Record,
    availability: Availability,
    /// Set if the volumes and images come back too.
    pub recovery: Option<Recovery>,
}

impl RestoreSettings {
    pub async fn read(request: &RestoreSnapshotRequest, netdriver: &Netdriver) -> Result<Self, Error> {
        let locals = addr::locals(netdriver).await?;
        let record = Record::new(
            [&request.listen_addr, &request.advertise_addr, &request.data_path_addr],
            None,
            &locals,
        )?;
        Ok(Self { record, availability: begin::availability(request.availability)?, recovery: None })
    }
}

async fn restore(context: &Arc<Context>, settings: RestoreSettings, backup: Backup) -> Result<Swarm, Error> {
    let RestoreSettings { record, availability, recovery } = settings;
    let listener = bind(record.listen).await?;
    let (view, now) = (backup.view(), SystemTime::now());
    let cluster = view.cluster().ok_or(raft_store::backup::Error::Empty)?;
    let node = NodeId::from_random(rand::random());
    let signers = Signers::anonymous(Clock::system());
    let (identity, root) = manager_certificate::new_identity(&view, node.clone(), &signers, now).await?;
    let credentials = Credentials::new(identity.clone(), root.clone())?;
    // Comes before the replica, so that no data of a locked swarm is ever on this disk unsealed.
    let unlock_key = cluster.unlock_key.as_ref().and_then(|key| UnlockKey::from_bytes(key.expose()).ok());
    context.certificates.seal(unlock_key, cluster.meta.version)?;
    // The store reads its own copy of the state, so keeping this one would double the memory.
    drop(view);
    let local_node = begin::local_node(context, &record, &credentials);
    let (addr, certificate) = (record.advertise.to_string(), identity.certificate().pem().into());
    let hostname = context.settings.hostname.clone();
    Store::restore(&store_options(&local_node), backup, move |tx, raft_id| {
        let first = FirstNode { id: node, availability, raft_id, addr, certificate };
        match recovery {
            Some(recovery) => manager::features::copies::recovery::begin(tx, first, &hostname, recovery),
            None => force_new_cluster::replace_managers(tx, first, &hostname),
        }
    })?;
    record::save(&context.settings.data_root, &record)?;
    context.certificates.save(&identity, &root)?;
    let store = open_store(&local_node).await?;
    let manager = RunningManager::start(&local_node, store, listener, context.manager_availability.clone());
    let swarm = Swarm::assemble(context, record, credentials, Some(manager), None).await?;
    swarm.wait_until_caught_up().await;
    Ok(swarm)
}
