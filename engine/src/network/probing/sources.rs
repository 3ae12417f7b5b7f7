//! The sockets from which one network is probed.
//!
//! Answers must find their way back, and a node has an address only on the ingress network. Elsewhere, the probes
//! come from its longest-running tasks, which the other nodes surely know.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use netdriver::{ProbeSocket, SandboxKey};
use proto::model::TaskId;
use tokio::time::Instant;

use super::Watched;
use crate::endpoints::{EndpointChange, NetworkEndpoints};
use crate::kernel::Kernel;

/// The second source repeats unanswered probes, in case the first is fenced or has a firewall of its own.
const MAX_SOURCES: usize = 2;
const REOPEN_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Sources {
    /// The ready tasks and containers of this node, the oldest first.
    local: Vec<TaskId>,
    /// The endpoints from which `local` was derived.
    known: NetworkEndpoints,
    active: Vec<Source>,
}

struct Source {
    /// `None` for the host.
    sandbox: Option<SandboxKey>,
    /// For IPv4, and for IPv6.
    sockets: [Socket; 2],
}

#[derive(Default)]
enum Socket {
    #[default]
    Unopened,
    Open(ProbeSocket),
    Failed(Instant),
}

impl Sources {
    pub fn is_empty(&self) -> bool {
        self.active.is_empty()
    }

    pub fn follow(&mut self, watched: &Watched) {
        for EndpointChange { task, old, new } in watched.endpoints.changes_since(&self.known) {
            let [was_source, is_source] =
                [old, new].map(|endpoint| endpoint.is_some_and(|it| it.ready && it.node == watched.own));
            match (was_source, is_source) {
                (false, true) => self.local.push(task.clone()),
                (true, false) => self.local.retain(|other| other != task),
                _ => {}
            }
        }
        self.known = watched.endpoints.clone();

        let sandboxes = self.local.iter().take(MAX_SOURCES).map(|task| Some(task.as_str().into()));
        let wanted: Vec<_> = if watched.from_host { vec![None] } else { sandboxes.collect() };
        self.active.retain(|source| wanted.contains(&source.sandbox));
        for sandbox in wanted {
            if self.active.iter().all(|source| source.sandbox != sandbox) {
                self.active.push(Source { sandbox, sockets: Default::default() });
            }
        }
    }

    /// The addresses that have answered since the last call.
    pub fn answers(&self) -> impl Iterator<Item = IpAddr> {
        let sockets = self.active.iter().flat_map(|source| &source.sockets);
        sockets.flat_map(|socket| {
            std::iter::from_fn(
                move || if let Socket::Open(open) = socket { open.next_answer() } else { None },
            )
        })
    }

    /// Returns whether a probe has left. `attempt` counts the unanswered ones before it.
    pub async fn send(&mut self, kernel: &dyn Kernel, to: IpAddr, attempt: usize) -> bool {
        let count = self.active.len();
        for offset in 0..count {
            if self.active[(attempt + offset) % count].send(kernel, to).await {
                return true;
            }
        }
        false
    }
}

impl Source {
    async fn send(&mut self, kernel: &dyn Kernel, to: IpAddr) -> bool {
        let socket = &mut self.sockets[usize::from(to.is_ipv6())];
        let is_due = match socket {
            Socket::Unopened => true,
            Socket::Open(_) => false,
            Socket::Failed(at) => at.elapsed() >= REOPEN_PAUSE,
        };
        if is_due {
            let opened = kernel.probe_socket(self.sandbox.as_ref(), to.is_ipv6()).await;
            *socket = opened.map_or_else(|error| failed(&error), Socket::Open);
        }

        let Socket::Open(open) = socket else { return false };
        let Err(error) = open.send(to) else { return true };
        // The socket may be tied to a device or a namespace that was replaced.
        if error.kind() != io::ErrorKind::WouldBlock {
            *socket = failed(&error);
        }
        false
    }
}

fn failed(error: &io::Error) -> Socket {
    tracing::debug!(%error, "cannot send probes");
    Socket::Failed(Instant::now())
}
