use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use identity::{JoinToken, NodeCertificate, PrivateKey, RootCa, Signers, Subject};
use proto::Clock;
use proto::model::{Role, TlsInfo};
use raft_store::{Actor, Store};

use super::*;
use crate::features::ca::issue::{self, SignedCertificate};
use crate::features::ca::issuer::must_renew;
use crate::features::ca::settings::{NextRoot, prepare};
use crate::features::ca::signer::{self, Signer};
use crate::fixtures::{self, node, node_id, put};

const HOUR: Duration = Duration::from_secs(3600);

fn now() -> SystemTime {
    SystemTime::now()
}

async fn change(store: &Store, mut change: impl FnMut(&mut Transaction) + Send) {
    let changed = store.update(&Actor::System, |tx| {
        change(tx);
        Ok::<_, Infallible>(())
    });
    changed.await.unwrap();
}

/// Begins the rotation to `next`.
async fn rotate_to(store: &Store, next: &RootCa) {
    let signers = Signers::anonymous(Clock::system());
    let cluster = Cluster::clone(store.view().cluster().unwrap());
    let next = NextRoot::Own(next.clone());
    let changed = prepare(&cluster, cluster.spec.clone(), Some(next), &signers, now()).await.unwrap();
    put(store, [changed]).await;
}

fn planned(store: &Store) -> Vec<Action> {
    Rotation.plan(&store.view(), &WorkItems::All, now()).actions
}

async fn apply(store: &Store, actions: &[Action]) {
    for action in actions {
        change(store, |tx| Rotation.apply(action, now(), tx)).await;
    }
}

/// The node gets its next certificate.
async fn renew(store: &Store, number: u8) {
    let cluster = Cluster::clone(store.view().cluster().unwrap());
    let subject = Subject { node: node_id(number), role: Role::Worker, cluster: cluster.id.clone() };
    let csr = PrivateKey::generate().unwrap().signing_request().unwrap();
    let signers = Signers::anonymous(Clock::system());
    let signer = Signer::of(&cluster).unwrap();
    let chain = signer.sign(&signers, &csr, &subject, HOUR, now()).await.unwrap();
    let signed = SignedCertificate::new(&cluster, subject, &csr, chain);
    change(store, |tx| assert!(issue::renew(tx, &signed).unwrap())).await;
}

/// The node reports its certificate and the root that it trusts.
async fn report(store: &Store, number: u8) {
    let mut node = Node::clone(store.view().node(&node_id(number)).unwrap());
    let issuer = Issuer::of_chain(&String::from_utf8_lossy(&node.certificate.chain)).unwrap();
    node.description.as_mut().unwrap().tls = Some(TlsInfo {
        trust_root: store.view().cluster().unwrap().root_ca.cert.clone(),
        issuer_subject: issuer.subject,
        issuer_public_key: issuer.public_key,
    });
    put(store, [node]).await;
}

async fn swarm() -> Store {
    let store = fixtures::store().await;
    put(&store, [node(1), node(2)]).await;
    for number in [1, 2] {
        renew(&store, number).await;
        report(&store, number).await;
    }
    store
}

fn request_renewals(numbers: &[u8]) -> Vec<Action> {
    numbers.iter().map(|number| Action::RequestRenewal(node_id(*number))).collect()
}

fn root(store: &Store) -> RootCertificate {
    let cert = store.view().cluster().unwrap().root_ca.cert.clone();
    RootCertificate::from_pem(&String::from_utf8(cert).unwrap()).unwrap()
}

fn certificate(store: &Store, number: u8) -> NodeCertificate {
    let chain = store.view().node(&node_id(number)).unwrap().certificate.chain.clone();
    NodeCertificate::from_pem(&String::from_utf8(chain).unwrap()).unwrap()
}

#[tokio::test]
async fn the_old_root_is_dropped_when_no_node_needs_it() {
    let store = swarm().await;
    assert!(planned(&store).is_empty());
    let (old, next) = (root(&store), RootCa::generate(now()).unwrap());
    let tokens = store.view().cluster().unwrap().root_ca.join_tokens.clone();
    rotate_to(&store, &next).await;
    assert_eq!(planned(&store), request_renewals(&[1, 2]));
    apply(&store, &planned(&store)).await;
    assert!(planned(&store).is_empty(), "the renewals were requested");

    renew(&store, 1).await;
    assert!(planned(&store).is_empty(), "it has its new certificate");
    for root in [&old, next.certificate()] {
        root.verify(&certificate(&store, 1), now()).unwrap();
    }
    report(&store, 1).await;
    assert!(planned(&store).is_empty(), "the other one has not renewed");
    apply(&store, &[Action::ReplaceRoot(next.certificate().pem().into())]).await;
    assert_eq!(root(&store), old, "not all nodes have reported their new certificate");

    renew(&store, 2).await;
    report(&store, 2).await;
    assert_eq!(planned(&store), [Action::ReplaceRoot(next.certificate().pem().into())]);
    apply(&store, &planned(&store)).await;
    assert!(planned(&store).is_empty());
    assert_eq!(root(&store), *next.certificate());
    let state = store.view().cluster().unwrap().root_ca.clone();
    assert_eq!(state.rotation, None);
    assert!(state.join_tokens.worker != tokens.worker && state.join_tokens.manager != tokens.manager);
    let token: JoinToken = state.join_tokens.worker.expose().parse().unwrap();
    assert_eq!(token.root_digest(), next.certificate().digest());
    // A node that was off just then still trusts the old root, and accepts others by it until it has reported the new
    // one.
    renew(&store, 1).await;
    for root in [&old, next.certificate()] {
        root.verify(&certificate(&store, 1), now()).unwrap();
    }
    report(&store, 1).await;
    assert!(planned(&store).is_empty());
    report(&store, 2).await;
    assert_eq!(planned(&store), [Action::DropBridges]);
    apply(&store, &planned(&store)).await;
    assert!(planned(&store).is_empty());
    renew(&store, 1).await;
    next.certificate().verify(&certificate(&store, 1), now()).unwrap();
    old.verify(&certificate(&store, 1), now()).unwrap_err();
}

#[tokio::test]
async fn a_node_that_was_off_during_several_rotations_accepts_later_certificates() {
    let store = swarm().await;
    let mut roots = vec![root(&store)];
    let accepted = |roots: &[RootCertificate]| {
        for root in roots {
            root.verify(&certificate(&store, 1), now()).unwrap();
            root.verify_server(&certificate(&store, 1), node_id(1).as_str(), now()).unwrap();
        }
    };
    for _ in 0..2 * MAX_BRIDGES {
        rotate_to(&store, &RootCa::generate(now()).unwrap()).await;
        apply(&store, &planned(&store)).await;
        for number in [2, 1] {
            renew(&store, number).await;
            report(&store, number).await;
        }
        accepted(&roots);
        apply(&store, &planned(&store)).await;
        roots.push(root(&store));
        roots.drain(..roots.len().saturating_sub(MAX_BRIDGES + 1));
        renew(&store, 1).await;
        accepted(&roots);
    }
}

#[tokio::test]
async fn a_new_rotation_replaces_the_one_under_way() {
    let store = swarm().await;
    let old = store.view().cluster().unwrap().root_ca.clone();
    let (second, third) = (RootCa::generate(now()).unwrap(), RootCa::generate(now()).unwrap());
    rotate_to(&store, &second).await;
    apply(&store, &planned(&store)).await;
    renew(&store, 1).await;
    report(&store, 1).await;

    rotate_to(&store, &third).await;
    assert_eq!(planned(&store), request_renewals(&[1]), "the renewal of the other node was requested before");
    apply(&store, &planned(&store)).await;
    for number in [1, 2] {
        renew(&store, number).await;
        report(&store, number).await;
        root(&store).verify(&certificate(&store, number), now()).unwrap();
    }
    apply(&store, &planned(&store)).await;
    assert_eq!(root(&store), *third.certificate());

    // Back to the first root is a rotation like any other. Back to the current one ends the rotation.
    let first = signer::current_root_ca(&Cluster { root_ca: old, ..fixtures::cluster() }).unwrap().unwrap();
    rotate_to(&store, &first).await;
    assert_eq!(planned(&store).len(), 2);
    rotate_to(&store, &third).await;
    assert!(planned(&store).is_empty() && root(&store) == *third.certificate());
}

#[tokio::test]
async fn a_node_that_lost_its_new_certificate_must_renew_again() {
    let store = swarm().await;
    rotate_to(&store, &RootCa::generate(now()).unwrap()).await;
    apply(&store, &planned(&store)).await;
    renew(&store, 1).await;
    // The node comes back and reports the old certificate.
    let view = store.view();
    assert!(must_renew(&view, view.node(&node_id(1)).unwrap()));
    report(&store, 1).await;
    let view = store.view();
    assert!(!must_renew(&view, view.node(&node_id(1)).unwrap()));
}
