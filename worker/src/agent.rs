//! Keeps a session with one of the swarm's managers.
//!
//! Decides which manager to call and when to try again; `session` runs a session. Assignments go to the supervisor of
//! tasks, the network directory goes to `network`, and task statuses come from `task_statuses`. The loss of a session
//! does not affect tasks.

mod managers;
mod session;

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use proto::model::Node;
use proto::wire::{SessionMessage, WeightedPeer};
use proto::with_causes;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(crate) use session::SessionContext;

use crate::database::Change;
use managers::ManagerList;
use session::{Departure, Session};

/// The longest pause, 2 to 4 s, leaves time to register before the managers miss three heartbeats of a short period.
const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(50), Duration::from_secs(2));

/// The information of a worker's sessions for the rest of the node.
#[derive(Debug, Clone, Default)]
pub struct SessionView {
    /// This node as the managers see it; none before the first session.
    pub node: Option<Node>,
    /// `host:port` of every known manager on another node.
    pub managers: Vec<String>,
    /// The root CA certificates of the swarm as PEM; empty before the first session.
    pub root_ca: Vec<u8>,
    /// The reason why there is no session, in one line.
    pub error: Option<String>,
    /// Every known manager says that this node is not part of the swarm any more.
    pub removed: bool,
    /// The words of the last manager that has said so, unless the node has registered since. They outlast
    /// `error`, which the next unreachable manager replaces.
    pub dismissal: Option<String>,
    /// The node runs on another machine, of which this one is a copy.
    pub is_copy: bool,
    /// `error` says that the node's description is invalid, for example its tunnel address.
    pub is_rejected: bool,
}

/// The manager on the worker's own node, with its addresses as `host:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalManager {
    /// The address that other nodes use. This node may not reach it, for example behind NAT.
    pub advertised: String,
    /// The address at which the worker connects to the manager.
    pub local: String,
}

pub(crate) struct Agent {
    context: SessionContext,
    managers: ManagerList,
    view: watch::Sender<SessionView>,
    /// Set while there is a session.
    departure: Option<Departure>,
    /// The time over which the nodes of a large swarm spread their attempts to register.
    reconnect_window: Duration,
}

impl Agent {
    /// `saved` are the managers of earlier sessions, `configured` the addresses that the node was started with.
    pub fn new(
        context: SessionContext,
        saved: Vec<WeightedPeer>,
        configured: &[String],
        view: watch::Sender<SessionView>,
    ) -> Self {
        let managers = ManagerList::new(context.node.node_id.clone(), saved, configured);
        view.send_modify(|view| view.managers = managers.other_addresses());
        Self { context, managers, view, departure: None, reconnect_window: Duration::ZERO }
    }

    /// Runs until `stop`. If `leaves` is cancelled by then, tells the manager that the node has left the swarm.
    pub async fn run(mut self, stop: CancellationToken, leaves: CancellationToken) {
        let _ = stop.run_until_cancelled(self.keep_session()).await;
        self.context.conditions.compare_clock(None);
        if let Some(departure) = self.departure.filter(|_| leaves.is_cancelled()) {
            departure.announce().await;
        }
    }

    async fn keep_session(&mut self) {
        let mut pauses = RETRY.build();
        let mut dismissals = 0;
        loop {
            if let Some(local) = &*self.context.local_manager.borrow() {
                self.managers.add_local(&local.advertised);
            }
            match self.managers.choose(rand::random()) {
                Some(manager) => {
                    let error = self.run_session(&manager, &mut pauses).await;
                    let has_registered = self.departure.take().is_some();
                    dismissals = if error.is_dismissal() { dismissals + 1 } else { 0 };
                    if error.is_intended() {
                        tracing::info!(manager, "{error}");
                    } else {
                        tracing::warn!(
                            manager,
                            call = error.call(),
                            error = with_causes(&error),
                            "no session with this manager"
                        );
                    }
                    self.view.send_modify(|view| {
                        view.error = Some(error.describe(&manager));
                        if error.is_dismissal() {
                            view.dismissal.clone_from(&view.error);
                        }
                        // The node calls each manager once before it calls one again, so two rounds include a complete
                        // one.
                        view.removed = dismissals >= 2 * self.managers.all().len().max(1);
                        view.is_copy |= error.is_copy();
                        view.is_rejected = error.is_rejection();
                    });
                    // Managers are few, and learn of a demotion through their session.
                    if !has_registered && self.context.local_manager.borrow().is_none() {
                        tokio::time::sleep(self.reconnect_window.mul_f64(rand::random())).await;
                    }
                }
                None => tracing::warn!("this node does not know the address of any manager"),
            }
            backoff::sleep(&mut pauses).await;
        }
    }

    /// Runs one session and returns why it ended.
    async fn run_session(&mut self, manager: &str, pauses: &mut ExponentialBackoff) -> session::Error {
        let Self { context, managers, view, departure, reconnect_window } = self;
        let local = context.local_manager.borrow().clone().filter(|_| managers.is_local_at(manager));
        let (advertised, dialed) = match &local {
            Some(LocalManager { advertised, local }) => (advertised.as_str(), local.as_str()),
            None => (manager, manager),
        };
        let (session, first) = match Box::pin(Session::register(context, advertised, dialed)).await {
            Ok(registered) => registered,
            Err(error) => return error,
        };
        *pauses = RETRY.build();
        *departure = Some(session.departure());
        managers.mark_reachable(manager);
        tracing::info!(manager, "this node has registered with a manager");
        // Lists of managers are saved beside the session, which must not wait for the disk.
        let (lists, mut unsaved) = watch::channel(None);
        let leases = context.leases.connect(session.channel());
        let mut on_message = |message: SessionMessage| {
            update_view(view, &message);
            leases.announce(&message.leases);
            if managers.replace(message.managers) {
                view.send_modify(|view| view.managers = managers.other_addresses());
                lists.send_replace(Some(managers.all().to_vec()));
            }
        };
        let shutdown = context.until_unreported_shutdown(&first);
        on_message(first);
        let saving = async {
            while unsaved.changed().await.is_ok() {
                let list = unsaved.borrow_and_update().clone();
                context.save(list.into_iter().map(Change::Managers).collect()).await;
            }
        };
        tokio::select! {
            ended = Box::pin(session.serve(on_message, reconnect_window)) => match ended {
                Err(error) => error,
                Ok(never) => match never {},
            },
            error = shutdown => error,
            () = saving => std::future::pending().await,
        }
    }
}

fn update_view(view: &watch::Sender<SessionView>, message: &SessionMessage) {
    let node = session::node(message);
    if let Err(error) = &node {
        tracing::warn!(error = with_causes(error), "cannot read the manager's description of this node");
    }
    view.send_modify(|view| {
        view.node = node.ok().or(view.node.take());
        if !message.root_ca.is_empty() {
            view.root_ca.clone_from(&message.root_ca);
        }
        view.error = None;
        view.dismissal = None;
    });
}
