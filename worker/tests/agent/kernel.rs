//! A fake kernel: it records the desired state, and can fail and delay removals.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use engine::network::{Kernel, Outcome};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use ipnet::IpNet;
use netdriver::{Action, Change, Desired, Netns, NetworkKey, ResolverSockets, SandboxKey, Scope, Subject};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;

use super::wait::wait_for;

#[derive(Default)]
pub struct FakeKernel {
    state: watch::Sender<Desired>,
    /// While this is true, removals of sandboxes do not end.
    pub delays_removals: watch::Sender<bool>,
    /// The scopes of all reconciliations so far.
    pub reconciliations: watch::Sender<Vec<Scope>>,
    /// The next reconciliation fails with these errors.
    pub faults: Mutex<Vec<(Subject, String)>>,
    /// The addresses of the sandboxes' name servers, in the test's own namespace.
    pub resolvers: watch::Sender<BTreeMap<SandboxKey, SocketAddr>>,
    /// The host's own routes.
    pub routes: watch::Sender<BTreeSet<IpNet>>,
}

impl FakeKernel {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    pub fn state(&self) -> Desired {
        self.state.borrow().clone()
    }

    pub fn set_state(&self, state: Desired) {
        self.state.send_replace(state);
    }

    pub async fn until(&self, what: &str, holds: impl Fn(&Desired) -> bool) {
        wait_for(&self.state, what, |state| holds(state).then_some(())).await;
    }

    fn apply(&self, desired: &Desired, networks: &[NetworkKey], sandboxes: &[SandboxKey]) {
        self.state.send_modify(|state| {
            for key in networks {
                match desired.networks.get(key) {
                    Some(overlay) => _ = state.networks.insert(key.clone(), overlay.clone()),
                    None => _ = state.networks.remove(key),
                }
            }
            for key in sandboxes {
                match desired.sandboxes.get(key) {
                    Some(sandbox) => _ = state.sandboxes.insert(key.clone(), sandbox.clone()),
                    None => _ = state.sandboxes.remove(key),
                }
            }
            let attachments = sandboxes.iter().filter_map(|key| desired.sandboxes.get(key));
            for attachment in attachments.flat_map(|sandbox| &sandbox.attachments) {
                let overlay = desired.networks[&attachment.network].clone();
                state.networks.entry(attachment.network.clone()).or_insert(overlay);
            }
        });
    }
}

#[compile_once::async_trait]
impl Kernel for FakeKernel {
    async fn ensure(&self, desired: &Desired, scope: Scope) -> Outcome {
        self.reconciliations.send_modify(|scopes| scopes.push(scope.clone()));
        let before = self.state();
        let all_except = |spared: &BTreeSet<Netns>| {
            let networks =
                before.networks.keys().filter(|key| !spared.contains(&Netns::Network((*key).clone())));
            let sandboxes =
                before.sandboxes.keys().filter(|key| !spared.contains(&Netns::Sandbox((*key).clone())));
            (
                networks.chain(desired.networks.keys()).cloned().collect(),
                sandboxes.chain(desired.sandboxes.keys()).cloned().collect(),
            )
        };
        let (networks, sandboxes) = match scope {
            Scope::Only { networks, sandboxes } => {
                (networks.into_iter().collect::<Vec<_>>(), sandboxes.into_iter().collect::<Vec<_>>())
            }
            Scope::All => all_except(&BTreeSet::new()),
            Scope::AllExcept(spared) => all_except(&spared),
        };
        if sandboxes.iter().any(|key| !desired.sandboxes.contains_key(key)) {
            let mut delays = self.delays_removals.subscribe();
            delays.wait_for(|delays| !delays).await.unwrap();
        }
        let errors = std::mem::take(&mut *self.faults.lock());
        if errors.is_empty() {
            self.apply(desired, &networks, &sandboxes);
        }
        let change = Action { netns: Netns::Host, change: Change::RemoveRules };
        let changes = if self.state() == before { vec![] } else { vec![change] };
        Outcome { changes, errors, ..Outcome::default() }
    }

    fn existing_netns(&self) -> Result<Vec<Netns>, String> {
        let Desired { networks, sandboxes, .. } = self.state();
        Ok(networks
            .into_keys()
            .map(Netns::Network)
            .chain(sandboxes.into_keys().map(Netns::Sandbox))
            .collect())
    }

    fn sandbox_path(&self, key: &SandboxKey) -> PathBuf {
        format!("/netns/s-{key}").into()
    }

    async fn resolver_sockets(&self, key: &SandboxKey) -> io::Result<ResolverSockets> {
        // A port that is free for UDP may be in use for TCP.
        let (udp, tcp) = loop {
            let udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            match TcpListener::bind(udp.local_addr()?).await {
                Ok(tcp) => break (udp, tcp),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                Err(error) => return Err(error),
            }
        };
        self.resolvers.send_modify(|known| _ = known.insert(key.clone(), udp.local_addr().unwrap()));
        Ok(ResolverSockets { udp, tcp })
    }

    async fn udp_towards(&self, _: &SandboxKey, remote: SocketAddr) -> io::Result<UdpSocket> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        socket.connect(remote).await?;
        Ok(socket)
    }

    async fn tcp_towards(&self, _: &SandboxKey, _: SocketAddr) -> io::Result<TcpSocket> {
        TcpSocket::new_v4()
    }

    async fn routes(&self) -> BTreeSet<IpNet> {
        self.routes.borrow().clone()
    }

    async fn route_changes(&self) -> BoxStream<'static, ()> {
        WatchStream::from_changes(self.routes.subscribe()).map(|_| ()).boxed()
    }
}
