//! The claims of users' containers to addresses on attachable overlay networks. See `docs/guides/attachable-networks.md`.
//!
//! The owner of the containers makes and releases claims. The session of the swarm's worker [serves](Claims::serve) them: it sends all
//! to a manager whenever they change, or the managers have others. Neither side knows the other.
//!
//! Invariant: the managers are told to free an address only after its claim was released.

mod ledger;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use ipnet::IpNet;
use proto::model::{ContainerAttachment, Network, NetworkId};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use ledger::{Ledger, Membership, Status};

/// The time that a container waits for the managers, as in Docker.
pub const MANAGER_TIMEOUT: Duration = Duration::from_secs(20);
/// The time that a release waits for a manager, so that the next command finds the address and the network free.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(200), Duration::from_secs(5));

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The swarm has no such network, or the node is in no swarm.
    #[error("the swarm has no such network")]
    NotFound,
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Unavailable(String),
}

/// The place that a container wants on a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    pub container: String,
    pub network: NetworkId,
    pub name: String,
    pub hostname: String,
    pub aliases: Vec<String>,
    /// The addresses that a user has chosen, and once the claim is granted all that it has.
    pub addresses: Vec<IpAddr>,
}

/// The addresses for a claim, or the reason for its refusal.
pub type Outcome = Result<Vec<IpNet>, String>;

/// The managers of the swarm, as one session reaches them.
#[compile_once::async_trait]
pub trait Managers: Send + Sync {
    /// Finds an attachable network by its name, its id or the beginning of that.
    async fn find(&self, network: &str) -> Result<Network, Error>;

    /// Replaces all claims of this node, and returns an outcome for each.
    async fn attach(&self, claims: &[Claim]) -> Result<Vec<Outcome>, Error>;
}

/// A handle; all clones share the same claims.
#[derive(Clone)]
pub struct Claims {
    ledger: watch::Sender<Ledger>,
    stop: CancellationToken,
}

impl Claims {
    pub(super) fn new(stop: CancellationToken) -> Self {
        Self { ledger: watch::Sender::default(), stop }
    }

    pub(super) fn join(&self) {
        self.ledger.send_modify(|ledger| ledger.membership = Membership::Member);
    }

    /// Call this when the node has resumed its membership of a swarm, or has found that it has none. Containers that start earlier
    /// wait for that.
    pub fn finish_start(&self) {
        self.ledger.send_modify(|ledger| {
            if ledger.membership == Membership::Unknown {
                ledger.membership = Membership::Outside;
            }
        });
    }

    /// Revokes all claims of a node that leaves its swarm, and returns when their containers have released them.
    pub async fn leave(&self) {
        self.ledger.send_modify(Ledger::leave);
        if self.wait(MANAGER_TIMEOUT, |ledger| ledger.is_empty().then_some(())).await.is_none() {
            tracing::warn!("some containers are still on overlay networks");
        }
        self.until_answered().await;
    }

    /// The networks to which containers have a claim.
    pub fn networks(&self) -> BTreeSet<NetworkId> {
        self.ledger.borrow().claims().map(|claim| claim.network.clone()).collect()
    }

    /// Keeps the managers up to date until the future is dropped. `stored` has the attachments that they have for this node.
    pub async fn serve(
        &self,
        managers: Arc<dyn Managers>,
        mut stored: watch::Receiver<Vec<Arc<ContainerAttachment>>>,
    ) -> Infallible {
        self.ledger.send_modify(|ledger| ledger.managers = Some(managers.clone()));
        let _session = Session(self);
        let mut pauses = RETRY.build();
        loop {
            let is_settled = self.ledger.borrow().is_settled(&stored.borrow_and_update());
            if !is_settled {
                let (version, claims) = self.ledger.borrow().to_send();
                match managers.attach(&claims).await {
                    Ok(outcomes) => {
                        self.ledger.send_modify(|ledger| ledger.answer(version, &claims, outcomes));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot tell the managers which containers are on overlay networks");
                        self.ledger.send_modify(|ledger| ledger.fail(version, &error));
                        backoff::sleep(&mut pauses).await;
                        continue;
                    }
                }
                pauses = RETRY.build();
            }
            tokio::select! {
                () = self.until(|ledger| ledger.has_news().then_some(())) => {}
                Ok(()) = stored.changed() => {}
            }
        }
    }

    /// Returns whether a manager can be asked at once.
    pub(crate) fn has_session(&self) -> bool {
        self.ledger.borrow().managers.is_some()
    }

    pub(crate) async fn find(&self, network: &str) -> Result<Network, Error> {
        let found = async {
            let managers = self.until(|ledger| match ledger.membership {
                Membership::Outside => Some(Err(Error::NotFound)),
                _ => ledger.managers.clone().map(Ok),
            });
            managers.await?.find(network).await
        };
        self.limited(MANAGER_TIMEOUT, found).await.unwrap_or_else(|| Err(no_manager()))
    }

    /// Returns the container's addresses. After an error there is no claim.
    pub(crate) async fn claim(&self, claim: Claim) -> Result<Vec<IpNet>, Error> {
        let (container, network) = (claim.container.clone(), claim.network.clone());
        self.ledger.send_modify(|ledger| ledger.add(claim));
        let answered = self.wait(MANAGER_TIMEOUT, |ledger| match ledger.status(&container, &network) {
            Some(Status::Pending) => None,
            Some(Status::Granted(addresses)) => Some(Ok(addresses.clone())),
            Some(Status::Refused(error)) => Some(Err(error.clone())),
            None => Some(Err(Error::NotFound)),
        });
        let granted = answered.await.unwrap_or_else(|| Err(no_manager()));
        if granted.is_err() {
            self.ledger.send_modify(|ledger| ledger.remove(&container, &network));
        }
        granted
    }

    /// Takes over a claim that was granted to an earlier process. All of them must be restored before the first session.
    pub(crate) fn restore(&self, claim: Claim, addresses: Vec<IpNet>) {
        self.ledger.send_modify(|ledger| ledger.restore(claim, addresses));
    }

    pub(crate) fn rename(&self, container: &str, name: &str) {
        self.ledger.send_if_modified(|ledger| ledger.rename(container, name));
    }

    /// Call this when the kernel no longer has the addresses. Without a session, the next one frees them.
    pub(crate) async fn release(&self, container: &str, network: &NetworkId) {
        self.ledger.send_modify(|ledger| ledger.remove(container, network));
        self.until_answered().await;
    }

    /// Waits for a short time until the managers know all changes so far, if there is a session.
    async fn until_answered(&self) {
        let version = self.ledger.borrow().version;
        let is_over = |ledger: &Ledger| ledger.managers.is_none() || ledger.answered >= version;
        self.wait(RELEASE_TIMEOUT, |ledger| is_over(ledger).then_some(())).await;
    }

    /// The networks that the container has to leave, since its claims are void, each with the reason.
    pub(crate) fn revoked(&self, container: &str) -> Vec<(NetworkId, Error)> {
        let ledger = self.ledger.borrow();
        let revoked = ledger.revoked().filter(|(claim, _)| claim.container == container);
        revoked.map(|(claim, reason)| (claim.network.clone(), reason.clone())).collect()
    }

    /// Waits until containers have [revoked](Self::revoked) claims, and returns their ids. None when the engine stops.
    pub(crate) async fn next_revoked(&self) -> Option<BTreeSet<String>> {
        let containers = |ledger: &Ledger| {
            let containers = BTreeSet::from_iter(ledger.revoked().map(|(claim, _)| claim.container.clone()));
            (!containers.is_empty()).then_some(containers)
        };
        self.stop.run_until_cancelled(self.until(containers)).await
    }

    async fn wait<T>(&self, limit: Duration, find: impl FnMut(&Ledger) -> Option<T>) -> Option<T> {
        self.limited(limit, self.until(find)).await
    }

    async fn limited<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        self.stop.run_until_cancelled(timeout(limit, work)).await?.ok()
    }

    async fn until<T>(&self, mut find: impl FnMut(&Ledger) -> Option<T>) -> T {
        let mut ledger = self.ledger.subscribe();
        loop {
            let found = find(&ledger.borrow_and_update());
            match found {
                Some(found) => return found,
                None => ledger.changed().await.expect("the sender lives as long as self"),
            }
        }
    }
}

/// Takes the managers out of the ledger when their session ends.
struct Session<'a>(&'a Claims);

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.0.ledger.send_modify(|ledger| ledger.managers = None);
    }
}

pub(crate) fn no_manager() -> Error {
    Error::Unavailable(format!("no answer from the managers within {MANAGER_TIMEOUT:?}: see \"docker info\""))
}
