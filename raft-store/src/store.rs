//! The handle through which a manager uses the store.
//!
//! It is the top layer of the crate, and passes each call to its backend: a member of the Raft group or, in
//! tests, a state machine in memory.

pub(crate) mod membership;
#[cfg(any(test, feature = "memory"))]
mod memory;
mod retry;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use compile_once::compile_once;
use proto::Clock;
use proto::model::NodeId;
use proto::raft::raft_server::RaftServer;
use tonic::Extensions;

use self::membership::Membership;
use crate::actor::Actor;
use crate::error::Error;
use crate::ids::{RaftId, Term};
use crate::options::Options;
use crate::raft::leadership::Leadership;
use crate::raft::replicated::Replicated;
use crate::raft::service::Service;
use crate::read::Error as ReadError;
use crate::shared_clock::SharedClock;
use crate::state::change_set::Proposal;
use crate::state::machine::Outcome;
use crate::state::object::Object;
use crate::storage::key::Seal;
use crate::transaction::Transaction;
use crate::update::Error as UpdateError;
use crate::watch::{Feed, View, Watch};
use crate::{host, raft, storage, update};

/// Cheap to clone; all clones are the same store.
#[derive(Clone)]
pub struct Store(Arc<Inner>);

struct Inner {
    feed: Arc<Feed>,
    clock: Clock,
    backend: Backend,
}

enum Backend {
    #[cfg(any(test, feature = "memory"))]
    Memory(Box<memory::Memory>),
    Replicated(Arc<Replicated>),
}

/// Methods that make, open and end a store.
impl Store {
    /// Opens the member in the directory, or makes a new one there. A new member belongs to no group: it must be
    /// bootstrapped, or added by the leader of another group, which then sends it everything.
    ///
    /// # Errors
    /// The files cannot be read, are damaged or were written by a newer version; the error names the file.
    #[compile_once]
    pub async fn open(options: Options) -> Result<Self, Error> {
        let feed = Arc::new(Feed::new(View::default()));
        let replicated = Arc::new(Replicated::open(&options, feed.clone()).await?);
        let clock = replicated.clock.reader();
        Ok(Self(Arc::new(Inner { feed, clock, backend: Backend::Replicated(replicated) })))
    }

    /// Makes this manager the first one of a new swarm with these objects. May be called again if it was
    /// interrupted; does nothing if there is a swarm already.
    ///
    /// # Errors
    /// The store cannot be written, or the objects violate an invariant.
    pub async fn bootstrap(&self, objects: Vec<Object>) -> Result<(), Error> {
        if let Some(replicated) = self.replicated() {
            replicated.initialize().await?;
        }
        let create = |transaction: &mut Transaction| {
            if transaction.cluster().is_none() {
                objects.iter().for_each(|object| transaction.create(object.clone()));
            }
            Ok::<_, std::convert::Infallible>(())
        };
        self.update(&Actor::System, create).await.map_err(|error| Error::Raft(error.to_string()))
    }

    /// Makes a group of this member alone, with all that it has, in place of a group whose other members are lost. The
    /// directory must not be open. `change` is applied together with it and gets the new id of the member.
    ///
    /// # Errors
    /// The files cannot be read, or the directory holds no state. The old group is unchanged.
    pub async fn force_new_cluster(
        options: &Options,
        change: impl FnOnce(&mut Transaction, RaftId) + Send,
    ) -> Result<(), Error> {
        let initial = raft::force_new_cluster::read_surviving_state(
            options,
            &raft::damage::quarantine_dir(&options.dir),
        )?;
        raft::force_new_cluster::create_group(options, initial, change)
    }

    /// Reads the state in `dir`, which must not be open, and the node that the member belongs to. Returns `None` if there
    /// is no member of a group.
    ///
    /// # Errors
    /// The files cannot be read, or `seal` does not open them.
    pub fn inspect(dir: &Path, seal: Option<Arc<dyn Seal>>) -> Result<Option<(NodeId, View)>, Error> {
        let state = storage::hard_state::load(&dir.join("raft-state")).map_err(storage::log::Error::from)?;
        let Some(state) = state else { return Ok(None) };

        let salvaged = raft::force_new_cluster::salvage(dir, seal)?;
        let own = salvaged.members.as_ref().and_then(|members| members.get_node(&state.raft_id));
        Ok(own.map(|own| (own.node_id.as_str().into(), salvaged.initial.state.tables.into())))
    }

    /// Removes all files that a member, or an interrupted attempt to make a group, has left in `dir` and beside it. The
    /// directory must not be open.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn discard(dir: &Path) -> Result<(), Error> {
        raft::force_new_cluster::remove_unfinished(dir)?;
        raft::damage::remove_quarantined(dir)?;
        raft::force_new_cluster::discard(dir)
    }

    /// Hands the leadership over if this manager leads, and ends the store. Updates that are still waiting return
    /// `Stopped`.
    pub async fn shutdown(&self) {
        self.membership().step_down().await;
        if let Some(replicated) = self.replicated() {
            replicated.shutdown().await;
        }
    }

    /// Seals the data key on disk with `seal` in addition to the present seal: either of them opens it.
    ///
    /// # Errors
    /// The file cannot be written, and is unchanged.
    pub async fn seal_also(&self, seal: Option<Arc<dyn Seal>>) -> Result<(), Error> {
        self.with_key(move |key| key.add_envelope(seal)).await
    }

    /// Seals the data key on disk with `seal` and nothing else. A seal comes with a new data key: everything is written
    /// with it from now on, and older files are replaced in the background.
    ///
    /// # Errors
    /// The file cannot be written, and is unchanged.
    pub async fn seal_only(&self, seal: Option<Arc<dyn Seal>>) -> Result<(), Error> {
        self.with_key(move |key| key.replace_envelopes(seal)).await?;
        if let Some(replicated) = self.replicated() {
            replicated.rekeying.notify_one();
        }
        Ok(())
    }

    /// Returns whether files that were encrypted with earlier data keys are still being replaced.
    pub fn is_rekeying(&self) -> bool {
        self.replicated().is_some_and(|replicated| replicated.key.is_changing())
    }

    /// `None` for a store in memory.
    pub(crate) fn replicated(&self) -> Option<&Arc<Replicated>> {
        match &self.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(_) => None,
            Backend::Replicated(replicated) => Some(replicated),
        }
    }

    async fn with_key(
        &self,
        change: impl FnOnce(&storage::key::DataKey) -> Result<(), storage::key::Error> + Send + 'static,
    ) -> Result<(), Error> {
        let Some(replicated) = self.replicated() else { return Ok(()) };
        let key = replicated.key.clone();
        let changing = tokio::task::spawn_blocking(move || change(&key));
        Ok(changing.await.map_err(|error| Error::Raft(error.to_string()))??)
    }

    /// Waits until the store has stopped by itself because its disk failed, and returns the reason. The store must then
    /// be opened again.
    pub async fn failed(&self) -> String {
        let Some(replicated) = self.replicated() else { return std::future::pending().await };
        let mut failed = replicated.failed.clone();
        let reason = failed.wait_for(Option::is_some).await.map(|reason| reason.clone());
        match reason {
            Ok(reason) => reason.unwrap_or_default(),
            Err(_) => std::future::pending().await,
        }
    }

    /// Says what to do if the disk is full. The store continues to answer reads.
    pub fn space_problem(&self) -> Option<String> {
        let replicated = self.replicated()?;
        replicated.log.is_disk_full().then(|| {
            format!(
                "No space left on the disk of this manager: {}",
                update::full_disk_remedy(&replicated.dir)
            )
        })
    }
}

/// Methods that read and write.
impl Store {
    pub fn view(&self) -> View {
        self.0.feed.view()
    }

    pub fn watch(&self) -> Watch {
        self.0.feed.watch()
    }

    /// Returns a watch that leaves out the commits that only create secrets and configs. Nothing follows from those
    /// until a service names them, and waking a dozen consumers would be a large part of their cost.
    pub fn watch_except_new_data(&self) -> Watch {
        self.0.feed.watch_except_new_data()
    }

    /// Waits until the view includes `index`: a read after it sees that write.
    pub async fn applied(&self, index: u64) {
        self.0.feed.applied(index).await;
    }

    /// Waits until the view includes everything that was committed, on any manager, when this was called.
    ///
    /// # Errors
    /// No majority of the managers can be reached, or this manager does not receive the entries that it lacks.
    #[compile_once]
    pub async fn linearize(&self) -> Result<(), ReadError> {
        match &self.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(memory) => memory.linearize(),
            Backend::Replicated(replicated) => raft::read_index::linearize(replicated, &self.0.feed).await,
        }
    }

    /// Runs `change` on a view and commits what it wrote, from any manager. Once it returns, `view` includes the
    /// change. The closure runs again if objects that it wrote changed meanwhile.
    ///
    /// # Errors
    /// See [`UpdateError`]. Nothing was changed, except perhaps after `Unknown` and `Stopped`.
    pub async fn update<T: Send, E>(
        &self,
        actor: &Actor,
        change: impl FnMut(&mut Transaction) -> Result<T, E> + Send,
    ) -> Result<T, UpdateError<E>> {
        retry::update(self, actor, None, host::random, change).await
    }

    /// Makes the change of a request that has an id once, however often and on whichever managers this is called, as
    /// long as the group remembers it (8192 proposals). Later calls return as the first one did; the closure must write
    /// the same each time.
    ///
    /// # Errors
    /// See [`UpdateError`].
    pub async fn update_once<T: Send, E>(
        &self,
        actor: &Actor,
        request: u128,
        change: impl FnMut(&mut Transaction) -> Result<T, E> + Send,
    ) -> Result<T, UpdateError<E>> {
        // A proposal that was refused is never applied, so the next attempt needs another id, and the same one in every
        // call.
        let mut next = request;
        let ids = move || {
            let id = next;
            next = next.wrapping_add(1);
            id
        };
        retry::update(self, actor, None, ids, change).await
    }

    /// Does the same as `update`, but only while this manager leads in `term`.
    ///
    /// # Errors
    /// See [`UpdateError`].
    pub async fn update_as_leader<T: Send, E>(
        &self,
        actor: &Actor,
        term: Term,
        change: impl FnMut(&mut Transaction) -> Result<T, E> + Send,
    ) -> Result<T, UpdateError<E>> {
        retry::update(self, actor, Some(term), host::random, change).await
    }

    /// Returns the term that this member is in.
    pub(crate) fn term(&self) -> Term {
        match &self.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(memory) => memory.leadership.borrow().leading.unwrap_or_default(),
            Backend::Replicated(replicated) => replicated.term(),
        }
    }

    /// Returns the clock with which changes are stamped. All managers have the same time, whatever their machines show.
    pub fn clock(&self) -> Clock {
        self.0.clock.clone()
    }

    /// Returns the clock of this machine, for times that count outside the swarm, such as the end of a certificate.
    pub fn wall_clock(&self) -> Clock {
        self.shared_clock().map_or_else(|| self.clock(), SharedClock::wall)
    }

    /// Returns how far [`clock`](Self::clock) is ahead of this machine's, if that is more than clocks usually differ.
    pub fn clock_lead(&self) -> Option<Duration> {
        self.shared_clock()?.lead()
    }

    /// Sets the clock forward to the newest change. A manager that leads without having followed another one since its
    /// start does not have the time of the others yet.
    pub fn advance_clock(&self) {
        let Some(clock) = self.shared_clock() else { return };
        let view = self.view();
        let nodes = view.nodes().iter().map(|node| node.meta.updated_at);
        let services = view.services().iter().map(|service| service.meta.updated_at);
        let tasks = view.tasks().iter().map(|task| task.meta.updated_at);
        let backups = view.backups().iter().map(|backup| backup.meta.updated_at);
        let timeline = view.timeline().map(|timeline| timeline.seen_until);
        if let Some(newest) = nodes.chain(services).chain(tasks).chain(backups).chain(timeline).max() {
            clock.advance_to(newest);
        }
    }

    fn shared_clock(&self) -> Option<&SharedClock> {
        match &self.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(memory) => memory.clock.as_ref(),
            Backend::Replicated(replicated) => Some(&replicated.clock),
        }
    }

    pub(crate) fn now(&self) -> SystemTime {
        self.0.clock.now()
    }

    #[compile_once]
    pub(crate) async fn propose(&self, proposal: Proposal) -> Result<Outcome, update::Failure> {
        match &self.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(memory) => memory.propose(proposal, &self.0.feed),
            Backend::Replicated(replicated) => replicated.propose(proposal).await,
        }
    }
}

/// Methods about the group of managers.
impl Store {
    pub fn leadership(&self) -> tokio::sync::watch::Receiver<Leadership> {
        match &self.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(memory) => memory.leadership.subscribe(),
            Backend::Replicated(replicated) => replicated.leadership.clone(),
        }
    }

    /// Returns this manager's node while a write of its log does not return.
    pub fn stalled_node(&self) -> Option<NodeId> {
        match &self.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(_) => None,
            Backend::Replicated(member) => {
                member.log.is_disk_stalled().then(|| member.address.node_id.as_str().into())
            }
        }
    }

    /// Returns the id of this member.
    pub fn raft_id(&self) -> RaftId {
        match &self.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(_) => memory::RAFT_ID,
            Backend::Replicated(replicated) => replicated.raft_id,
        }
    }

    pub fn membership(&self) -> Membership {
        Membership::of(self.clone())
    }

    /// Returns the gRPC service for the other members. A layer around it must refuse clients that are not managers.
    /// `caller` finds the node that sent a request by its extensions, so that no member can speak for another one.
    pub fn raft_service(
        &self,
        caller: impl Fn(&Extensions) -> Option<NodeId> + Send + Sync + 'static,
    ) -> RaftServer<Service> {
        let member = self.replicated().cloned();
        RaftServer::new(Service { member, caller: Arc::new(caller) })
            .max_decoding_message_size(raft::transport::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(raft::transport::MAX_MESSAGE_BYTES)
    }
}
