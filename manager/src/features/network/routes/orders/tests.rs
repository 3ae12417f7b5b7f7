//! The scheduling and recording of orders. No attempt runs here: the stories have a real CA for that.

use std::time::Duration;

use proto::Clock;
use proto::model::{AcmeConfig, CertificateOrder, Cluster, ExternalAccount, Sensitive};
use raft_store::{Actor, Store};

use super::*;
use crate::features::network::routes::fixtures::{CA, HOST, acme, day, issued, order};
use crate::fixtures::{cluster, put};

/// A swarm with one order, whose attempt has begun. Its clocks stand still.
struct Swarm {
    store: Store,
    orders: Orders,
    id: OrderId,
    begun: StoredOrder,
}

impl Swarm {
    async fn new() -> Self {
        let clock = Clock::new(|| day(20));
        let store = Store::in_memory_with_clock(clock.clone());
        configure(&store, CA, "ops@shop.test").await;
        let id = place(&store, order()).await;

        let clocks = Clocks { wall: clock.clone(), swarm: clock };
        let orders = Orders::new(Challenge::Http01, store.clone(), Arc::default(), clocks);
        let begun = orders.load(&store.view(), &id).unwrap();
        Self { store, orders, id, begun }
    }

    async fn write(&self, write: impl Fn(&mut Transaction) + Sync) {
        let written = self.store.update(&Actor::System, |tx| {
            write(tx);
            Ok::<_, ()>(())
        });
        written.await.unwrap();
    }

    async fn fail(&self, error: Error) {
        self.write(|tx| self.orders.fail(&self.begun, &error, tx)).await;
    }

    fn due(&self) -> Option<Due> {
        self.orders.list(&self.store.view()).pop().map(|(_, due)| due)
    }

    fn is_cancelled(&self) -> bool {
        self.orders.load(&self.store.view(), &self.id).is_none()
    }

    fn certificate(&self) -> HostCertificate {
        HostCertificate::clone(self.store.view().host_certificates().get(&self.begun.host).unwrap())
    }
}

async fn configure(store: &Store, directory: &str, email: &str) {
    let mut cluster = store.view().cluster().map_or_else(cluster, |stored| (**stored).clone());
    cluster.spec.acme = AcmeConfig { directory: directory.into(), email: email.into(), ..Default::default() };
    put(store, [cluster]).await;
}

async fn place(store: &Store, order: CertificateOrder) -> OrderId {
    let certificate = HostCertificate { order: Some(order), ..HostCertificate::new(HOST.into()) };
    put(store, [certificate.clone()]).await;
    OrderId::of(&certificate).unwrap()
}

#[tokio::test]
async fn an_order_outlasts_outages_with_growing_pauses() {
    let swarm = Swarm::new().await;
    for seconds in [2, 4, 8] {
        assert_eq!(swarm.due(), Some(Due::Now));
        swarm.fail(Error::Unfinished).await;
        assert_eq!(swarm.due(), Some(Due::In(Duration::from_secs(seconds))));
        swarm.write(|tx| swarm.begun.end_backoff(tx)).await;
    }

    swarm.write(|tx| swarm.orders.complete(&swarm.begun, &issued(acme()), tx)).await;
    assert_eq!(swarm.due(), None);
    assert!(matches!(swarm.certificate(), HostCertificate { issued: Some(_), failure: None, .. }));
}

#[tokio::test]
async fn a_refusal_ends_the_order_and_leaves_its_reason() {
    let swarm = Swarm::new().await;
    swarm.fail(Error::NoHttpChallenge).await;
    assert_eq!(swarm.due(), None);

    let failure = swarm.certificate().failure.unwrap();
    assert_eq!(failure.reason, "the CA offers no HTTP-01 challenge");
    assert_eq!(failure.retry_at, Some(day(20) + Duration::from_secs(60)));
}

#[tokio::test]
async fn settings_that_change_during_an_attempt_are_tried_at_once() {
    let swarm = Swarm::new().await;
    configure(&swarm.store, CA, "admin@shop.test").await;
    assert!(!swarm.is_cancelled());

    swarm.fail(Error::Unfinished).await;
    assert_eq!(swarm.due(), Some(Due::Now));
}

#[tokio::test]
async fn a_rate_limit_holds_until_the_account_changes() {
    let swarm = Swarm::new().await;
    let retry_after = Duration::from_secs(3600);
    swarm.fail(Error::RateLimited { detail: "too many orders".into(), retry_after }).await;

    configure(&swarm.store, CA, "admin@shop.test").await;
    assert_eq!(swarm.due(), Some(Due::In(retry_after)));

    let mut cluster = Cluster::clone(swarm.store.view().cluster().unwrap());
    cluster.spec.acme.external_account =
        Some(ExternalAccount { key_id: "shop".into(), secret: "hmac".into() });
    put(&swarm.store, [cluster]).await;
    assert_eq!(swarm.due(), Some(Due::Now));
}

#[tokio::test]
async fn leaving_the_ca_cancels_the_order() {
    for (directory, email) in [("https://other.test", "ops@shop.test"), (CA, "")] {
        let swarm = Swarm::new().await;
        configure(&swarm.store, directory, email).await;
        assert!(swarm.is_cancelled());
    }
}

#[tokio::test]
async fn a_new_order_for_the_same_name_cancels_the_old_one() {
    let swarm = Swarm::new().await;
    place(&swarm.store, CertificateOrder { key_pem: Sensitive::new("new".into()), ..order() }).await;
    assert!(swarm.is_cancelled());
}

#[tokio::test]
async fn the_backoff_holds_on_a_leader_whose_clock_is_far_behind() {
    let mut swarm = Swarm::new().await;
    swarm.orders.clocks.wall = Clock::new(|| day(1));

    swarm.fail(Error::Unfinished).await;
    assert_eq!(swarm.due(), Some(Due::In(Duration::from_secs(2))));
}

#[tokio::test]
async fn an_order_takes_only_a_slot_of_its_own_challenge() {
    let mut swarm = Swarm::new().await;
    for (uses_dns, own, other) in
        [(false, Challenge::Http01, Challenge::Dns01), (true, Challenge::Dns01, Challenge::Http01)]
    {
        place(&swarm.store, CertificateOrder { uses_dns, ..order() }).await;

        swarm.orders.challenge = own;
        assert_eq!(swarm.due(), Some(Due::Now));
        swarm.orders.challenge = other;
        assert_eq!(swarm.due(), None);
    }
}
