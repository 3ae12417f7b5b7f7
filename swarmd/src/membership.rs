//! Makes this node part of a swarm, and ends that: init, join, unlock, restore, leave.
//!
//! One actor carries out these requests, one after the other, so that two clients cannot create two swarms at once. All
//! others read its status.
//!
//! Invariant: a change is on disk before the client gets its answer, and a request that fails leaves the node as it
//! was. The exception is a join that only waits for the other managers; its error says so.

mod change_addr;

use std::sync::Arc;
use std::time::Duration;

use engine::network::Networks;
use identity::UnlockKey;
use proto::local::info_response::State;
use proto::local::{ChangeAddrRequest, InitRequest, JoinRequest};
use proto::model::{NodeId, Role};
use proto::with_causes;
use raft_store::Store;
use raft_store::backup::Backup;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use worker::Worker;

use crate::error::Error;
use crate::manager_availability::ManagerAvailability;
use crate::status::{Status, StatusSource};
use crate::swarm::{Context, Outcome, RestoreSettings, Swarm, remove_swarm_data, start_locked_worker};

/// The number of requests that may wait for the ones before them.
const MAX_QUEUED: usize = 16;

/// The time that a node has to become ready after it has joined a swarm or changed its addresses.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

type Reply<T> = oneshot::Sender<Result<T, Error>>;

enum Command {
    Init(Box<InitRequest>, Reply<NodeId>),
    Join(Box<JoinRequest>, Reply<(NodeId, Role)>),
    Unlock(UnlockKey, Reply<()>),
    ChangeAddr(Box<ChangeAddrRequest>, Reply<()>),
    Restore(Box<(RestoreSettings, Backup)>, Reply<NodeId>),
    Leave { force: bool, reply: Reply<()> },
    Evacuate(Reply<()>),
}

/// Sends requests to the actor.
#[derive(Clone)]
pub struct Membership {
    commands: mpsc::Sender<Command>,
    status: watch::Receiver<Arc<StatusSource>>,
}

impl Membership {
    pub async fn init(&self, request: InitRequest) -> Result<NodeId, Error> {
        self.execute(|reply| Command::Init(Box::new(request), reply)).await
    }

    pub async fn join(&self, request: JoinRequest) -> Result<(NodeId, Role), Error> {
        self.execute(|reply| Command::Join(Box::new(request), reply)).await
    }

    pub async fn unlock(&self, key: UnlockKey) -> Result<(), Error> {
        self.execute(|reply| Command::Unlock(key, reply)).await
    }

    pub async fn change_addr(&self, request: ChangeAddrRequest) -> Result<(), Error> {
        self.execute(|reply| Command::ChangeAddr(Box::new(request), reply)).await
    }

    /// Creates a swarm from the backup.
    pub async fn restore(&self, settings: RestoreSettings, backup: Backup) -> Result<NodeId, Error> {
        self.execute(|reply| Command::Restore(Box::new((settings, backup)), reply)).await
    }

    pub async fn leave(&self, force: bool) -> Result<(), Error> {
        self.execute(|reply| Command::Leave { force, reply }).await
    }

    /// Ends the tasks of a machine that shuts down. The node stays in its swarm.
    pub async fn evacuate(&self) {
        // This fails only if the actor has stopped, and the worker with it.
        let _ = self.execute(Command::Evacuate).await;
    }

    pub fn status(&self) -> Status {
        self.status.borrow().status()
    }

    /// Returns `None` unless a manager runs on this node.
    pub fn swarm_problems(&self) -> Option<manager::Problems> {
        self.status.borrow().swarm_problems()
    }

    /// The replica of the manager on this node.
    pub fn store(&self) -> Result<Store, Error> {
        self.status.borrow().store()
    }

    /// The networks of the node, while it takes part in a swarm.
    pub fn networks(&self) -> Result<Networks, Error> {
        self.status.borrow().networks()
    }

    async fn execute<T>(&self, command: impl FnOnce(Reply<T>) -> Command) -> Result<T, Error> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(command(reply)).await.map_err(|_| Error::Stopping)?;
        answer.await.map_err(|_| Error::Stopping)?
    }
}

/// Owns the swarm that this node belongs to, if any.
pub struct Actor {
    context: Arc<Context>,
    swarm: Option<Swarm>,
    /// Runs while the node is locked, and only then.
    locked_worker: Option<Worker>,
    commands: mpsc::Receiver<Command>,
    status: watch::Sender<Arc<StatusSource>>,
}

impl Actor {
    pub fn new(context: Arc<Context>) -> (Self, Membership) {
        let (commands, queue) = mpsc::channel(MAX_QUEUED);
        let (status, reader) = watch::channel(Arc::default());
        let actor = Self { context, swarm: None, locked_worker: None, commands: queue, status };
        (actor, Membership { commands, status: reader })
    }

    /// Runs until `stop`. A step that is interrupted by it is completed after the next start.
    pub async fn run(mut self, stop: CancellationToken) {
        while stop.run_until_cancelled(Box::pin(self.step())).await.is_some() {}
        self.stop_locked_worker().await;
        if let Some(swarm) = self.swarm.take() {
            swarm.stop(ManagerAvailability::Failed(Error::Stopping.to_string())).await;
        }
    }

    async fn step(&mut self) {
        tokio::select! {
            Some(command) = self.commands.recv() => self.handle(command).await,
            () = changed(&mut self.swarm) => self.follow().await,
        }
    }

    /// Starts the node's part in the swarm to which it belonged before, if there is one. Must be called before `run`.
    pub async fn resume(&mut self) {
        Box::pin(self.start()).await;
        // The machine may have got other addresses while the daemon did not run.
        while self.swarm.as_mut().is_some_and(Swarm::follow_machine) {
            self.restart().await;
        }
    }

    /// Stops the node's part in its swarm, and starts it with the record on disk. Tasks keep running.
    async fn restart(&mut self) {
        if let Some(swarm) = self.swarm.take() {
            swarm.stop(ManagerAvailability::Starting).await;
        }
        Box::pin(self.start()).await;
    }

    async fn start(&mut self) {
        self.context.manager_availability.send_replace(ManagerAvailability::Starting);
        match Swarm::resume(&self.context).await {
            Ok(Some(swarm)) => self.swarm.insert(swarm).wait_until_caught_up().await,
            Ok(None) => drop(self.context.manager_availability.send_replace(ManagerAvailability::Absent)),
            Err(Error::Locked) => return self.set_locked(),
            Err(error) => {
                let error = with_causes(&error);
                tracing::error!(error, "cannot resume this node's membership in its swarm");
                self.context.manager_availability.send_replace(ManagerAvailability::Failed(error.clone()));
                self.set_broken(Status { error, ..Status::default() });
                return;
            }
        }
        self.publish();
    }

    /// The node's id is read from its certificate, which is never sealed.
    fn set_locked(&mut self) {
        tracing::warn!("{}", Error::Locked);
        self.context.manager_availability.send_replace(ManagerAvailability::Locked);
        let certificate = self.context.certificates.certificate().ok().flatten();
        let subject = certificate.map(|certificate| certificate.subject().clone());
        if let Some(subject) = &subject {
            match start_locked_worker(&self.context, subject.node.clone()) {
                Ok(worker) => self.locked_worker = Some(worker),
                Err(error) => {
                    tracing::error!(
                        error = with_causes(&error),
                        "the tasks of this node have no name server"
                    );
                }
            }
        }
        let status = Status {
            state: State::Locked,
            error: Error::Locked.to_string(),
            node_id: subject.as_ref().map(|subject| subject.node.clone()),
            cluster_id: subject.map(|subject| subject.cluster),
            ..Status::default()
        };
        let stats = self.locked_worker.as_ref().map(Worker::stats_reader);
        let read = move || {
            let tasks_running = stats.as_ref().map_or(0, |stats| stats().tasks_running as u64);
            Status { tasks_running, ..status.clone() }
        };
        self.status.send_replace(Arc::new(StatusSource::Locked(Box::new(read))));
    }

    /// Leaves the tasks running.
    async fn stop_locked_worker(&mut self) {
        if let Some(worker) = self.locked_worker.take() {
            worker.stop().await;
        }
    }

    async fn unlock(&mut self, key: &UnlockKey) -> Result<(), Error> {
        if !self.status.borrow().is_locked() {
            return Err(if self.swarm.is_some() { Error::NotLocked } else { Error::NotAMember });
        }
        self.context.certificates.unlock(key)?;
        self.stop_locked_worker().await;
        self.resume().await;

        let source = self.status.borrow();
        if source.is_locked() {
            // The node's key file is damaged, so only the store could check the key.
            return Err(Error::WrongUnlockKey);
        }
        tracing::info!("this manager was unlocked");
        if source.has_idle_data() { Err(Error::Unresumed(source.status().error)) } else { Ok(()) }
    }

    async fn follow(&mut self) {
        let Some(swarm) = &mut self.swarm else { return };
        let error = match swarm.follow().await {
            Outcome::Continues => return,
            Outcome::Moved => return self.restart().await,
            Outcome::Removed => Error::Removed,
            Outcome::Copy => {
                swarm.mark_as_copy();
                Error::Copy(swarm.node_id())
            }
        };
        self.end_refused(&error).await;
    }

    /// Waits until the managers list this node as ready, with its description. The error says what is missing.
    async fn wait_until_ready(&mut self) -> Result<(), String> {
        self.wait_until_ready_unless(|_| None).await
    }

    /// Also gives up once `obstacle` returns a reason.
    async fn wait_until_ready_unless(
        &mut self,
        obstacle: fn(&Swarm) -> Option<String>,
    ) -> Result<(), String> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            self.follow().await;
            let Some(swarm) = &mut self.swarm else { return Err(self.status.borrow().status().error) };
            obstacle(swarm).or_else(|| swarm.problem()).or_else(|| swarm.rejection()).map_or(Ok(()), Err)?;
            let Some(reason) = swarm.unready_reason() else { return Ok(()) };
            timeout_at(deadline, swarm.changed()).await.map_err(|_| reason)?;
        }
    }

    /// Ends all tasks: their addresses may have been given to others.
    async fn end_refused(&mut self, error: &Error) {
        let Some(swarm) = self.swarm.take() else { return };
        let is_removed = matches!(error, Error::Removed);
        let error = with_causes(error);
        tracing::error!("{error}");
        self.set_broken(Status { error, is_removed, node_id: Some(swarm.node_id()), ..Status::default() });
        if let Err(error) = swarm.end().await {
            tracing::error!(
                error = with_causes(&error),
                "cannot remove all containers and networks of the swarm from this node"
            );
        }
    }

    fn set_broken(&self, status: Status) {
        let status = Status { state: State::Error, ..status };
        self.status.send_replace(Arc::new(StatusSource::Broken(Box::new(status))));
    }

    async fn handle(&mut self, command: Command) {
        // A client that has gone does not change what was done.
        match command {
            Command::Init(request, reply) => drop(reply.send(self.init(*request).await)),
            Command::Join(request, reply) => drop(reply.send(self.join(*request).await)),
            Command::Unlock(key, reply) => drop(reply.send(self.unlock(&key).await)),
            Command::ChangeAddr(request, reply) => drop(reply.send(self.change_addr(&request).await)),
            Command::Restore(what, reply) => drop(reply.send(self.restore(*what).await)),
            Command::Leave { force, reply } => drop(reply.send(self.leave(force).await)),
            Command::Evacuate(reply) => {
                if let Some(worker) = self.swarm.as_ref().map(Swarm::worker).or(self.locked_worker.as_ref()) {
                    worker.evacuate().await;
                }
                drop(reply.send(Ok(())));
            }
        }
    }

    async fn init(&mut self, request: InitRequest) -> Result<NodeId, Error> {
        if request.force_new_cluster {
            return self.force_new_cluster(&request).await;
        }
        self.check_not_member()?;
        let started = Swarm::init(&self.context, request).await;
        self.finish_new_swarm(started).await
    }

    async fn force_new_cluster(&mut self, request: &InitRequest) -> Result<NodeId, Error> {
        let is_locked = self.status.borrow().is_locked();
        let none = if is_locked { Error::Locked } else { Error::NotAMember };
        let swarm = self.swarm.as_mut().ok_or(none)?;
        let (node, has_moved) = (swarm.node_id(), swarm.force_new_cluster(request).await);
        self.publish();
        if has_moved? {
            self.restart().await;
            self.wait_until_ready().await.map_err(|reason| Error::NotYetReady { reason })?;
        }
        Ok(node)
    }

    /// Waits until the first node of a swarm is ready, and removes the swarm if it does not become so.
    async fn finish_new_swarm(&mut self, started: Result<Swarm, Error>) -> Result<NodeId, Error> {
        let node = self.finish(started)?.node_id();
        let Err(reason) = self.wait_until_ready().await else { return Ok(node) };
        self.leave(true).await?;
        Err(Error::Undone { reason })
    }

    async fn join(&mut self, request: JoinRequest) -> Result<(NodeId, Role), Error> {
        self.check_not_member()?;
        let started = Swarm::join(&self.context, request).await;
        let swarm = self.finish(started)?;
        if let Some(reason) = swarm.problem() {
            return Err(Error::NotYetManager { reason });
        }
        let joined = (swarm.node_id(), swarm.role());
        self.wait_until_ready().await.map_err(|reason| Error::NotYetReady { reason })?;
        Ok(joined)
    }

    async fn restore(&mut self, (settings, backup): (RestoreSettings, Backup)) -> Result<NodeId, Error> {
        self.check_not_member()?;
        let started = Swarm::restore(&self.context, settings, backup).await;
        self.finish_new_swarm(started).await
    }

    async fn leave(&mut self, force: bool) -> Result<(), Error> {
        let broken = self.status.borrow().has_idle_data();
        match &self.swarm {
            Some(swarm) if !force => swarm.check_may_leave().await?,
            None if !broken => return Err(Error::NotAMember),
            None if self.status.borrow().is_locked() && !force => return Err(Error::Locked),
            _ => {}
        }
        self.stop_locked_worker().await;
        let left = match self.swarm.take() {
            Some(swarm) => swarm.leave().await,
            None => crate::swarm::discard(&self.context).await,
        };
        self.context.manager_availability.send_replace(ManagerAvailability::Absent);
        self.publish();
        left
    }

    fn check_not_member(&self) -> Result<(), Error> {
        let broken = self.status.borrow().has_idle_data();
        if self.swarm.is_some() || broken {
            return Err(Error::AlreadyAMember);
        }
        // An init, join or leave that was interrupted may have left a replica.
        remove_swarm_data(&self.context)?;
        self.status.send_replace(Arc::new(StatusSource::Pending));
        Ok(())
    }

    fn finish(&mut self, started: Result<Swarm, Error>) -> Result<&Swarm, Error> {
        let result = started.map(|swarm| &*self.swarm.insert(swarm));
        let source = result.as_ref().map(|swarm| swarm.status_source()).unwrap_or_default();
        self.status.send_replace(Arc::new(source));
        result
    }

    fn publish(&self) {
        let source = self.swarm.as_ref().map(Swarm::status_source).unwrap_or_default();
        self.status.send_replace(Arc::new(source));
    }
}

/// Returns when `Swarm::follow` has something to do. Without a swarm it never returns.
async fn changed(swarm: &mut Option<Swarm>) {
    match swarm {
        Some(swarm) => swarm.changed().await,
        None => std::future::pending().await,
    }
}
