//! Follows the clients of the engine as they come and go. The kernel keeps what a client has made until the next one of the
//! same owner has finished its adoption.

use std::sync::atomic::Ordering;

use netdriver::SandboxKey;
use proto::model::NodeId;
use tokio::sync::oneshot;

use super::backends::SavedBackends;
use super::{Reconciler, Running};
use crate::network::desired_state::Underlay;
use crate::network::directory_cache::writer::CacheWriter;
use crate::network::probing::Watchlist;
use crate::owner::Owner;

/// The node's part in a swarm, which overlay networks need.
pub struct Membership {
    pub node: NodeId,
    /// The underlay of the last session, if there was one.
    pub underlay: Option<Underlay>,
    pub cache: CacheWriter,
}

pub(in crate::network) enum ClientChange {
    Join(Box<Membership>),
    /// The client of the owner has stopped.
    Release(Owner, oneshot::Sender<()>),
}

impl Reconciler {
    /// A reconciliation that is under way is cancelled, since its result would belong to the earlier client. The next one
    /// makes up for it.
    pub(super) async fn change_client(&mut self, change: ClientChange, running: &mut Running) {
        if let Some((cancelled, _)) = running.take() {
            self.cancel(cancelled);
        }
        match change {
            ClientChange::Join(membership) => {
                self.reset_overlays(*membership);
                self.desired.has_unknown_attachment = self.kernel.is_in_mesh().await;
            }
            ClientChange::Release(owner, reply) => {
                self.release(owner).await;
                let _ = reply.send(());
            }
        }
    }

    pub(super) fn finish_adoption(&mut self, owner: Owner) {
        self.desired.adopted.insert(owner);
        self.dirty.all = true;
        if owner == Owner::User {
            self.cover_users();
        }
    }

    async fn release(&mut self, owner: Owner) {
        self.retry();
        self.desired.forget(owner);
        let is_other = |key: &SandboxKey| !owner.has(key.as_str());
        self.sandboxes.retain(is_other);
        self.attaching.retain(|key, _| is_other(key));
        self.detaching.retain(|key, _| is_other(key));
        self.clearing.remove(&owner);
        self.dirty.sandboxes.retain(is_other);
        self.dirty.networks.retain(|network| !owner.has(network.as_str()));
        if !self.desired.is_any_adopted() {
            self.dirty.all = false;
            self.audits.clear();
        }
        if owner == Owner::SwarmTask {
            self.cache.flush(&self.desired.directory).await;
            self.reset_overlays(Membership {
                node: "".into(),
                underlay: None,
                cache: CacheWriter::disabled(),
            });
        }
    }

    fn reset_overlays(&mut self, Membership { node, underlay, mut cache }: Membership) {
        self.desired.reset_overlays(node, underlay);
        self.in_kernel.clear();
        self.applied.clear();
        self.deferred = None;
        self.saved_backends = SavedBackends::Unused;
        self.watchlist.send_modify(Watchlist::clear);
        self.zones.clear();
        self.confirmations.clear();
        self.mended.store(0, Ordering::Relaxed);
        for (network, saved) in cache.take_saved() {
            // The earlier client had configured the kernel at least by what it had saved.
            self.in_kernel.insert(network.clone(), saved.endpoints.clone());
            self.desired.directory.restore(network.clone(), saved);
            self.publish_zone(&network);
        }
        self.cache = cache;
    }
}
