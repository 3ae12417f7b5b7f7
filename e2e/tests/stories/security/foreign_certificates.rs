//! A manager is shown certificates of another swarm or another time, and gets Raft messages from a manager
//! that is not a member. It refuses all of them with a clear reason, and the swarm is not disturbed.

use std::error::Error as _;
use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::grpc::raft::{assert_raft_refused, raft_id, refused};
use crate::grpc::{channel, channel_with, credentials, run_on};
use e2e::{Host, Lab, TIMEOUT, wait};
use identity::{Credentials, NodeIdentity, RootCa, RootCertificate, Subject, tls};
use proto::model::{NodeId, Role};
use proto::raft::ProposeRequest;
use proto::raft::raft_client::RaftClient;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tonic::Code;

const HOUR: Duration = Duration::from_secs(3600);

/// Rotates the swarm of `host` to a root whose key the story has.
fn know_root(lab: &Lab, host: &Host) -> RootCa {
    let ca = RootCa::generate(SystemTime::now()).unwrap();
    let [cert, key] = ["cert", "key"].map(|name| lab.folder().join(name).display().to_string());
    fs::write(&cert, ca.certificate().pem()).unwrap();
    fs::write(&key, ca.key().expose_pem()).unwrap();
    host.sh(&format!("swarmctl swarm ca --rotate --ca-cert {cert} --ca-key {key}")).ok();
    ca
}

fn subject(host: &Host) -> Subject {
    credentials(host).current().identity().subject().clone()
}

/// Returns the configuration of a client that shows `identity` to any manager under `root`. The product's own
/// client would not connect to another cluster.
fn careless(identity: &NodeIdentity, root: &RootCertificate) -> Arc<ClientConfig> {
    let mut config = ClientConfig::clone(&tls::anonymous(root).unwrap());
    let chain = CertificateDer::pem_slice_iter(identity.certificate().pem().as_bytes());
    let key = PrivateKeyDer::from_pem_slice(identity.key().expose_pem().as_bytes()).unwrap();
    let shown = CertifiedKey::from_der(chain.map(Result::unwrap).collect(), key, config.crypto_provider());
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(shown.unwrap()));
    Arc::new(config)
}

/// Returns the leader and the objects of the swarm.
fn state(host: &Host) -> String {
    let leader = host.nodes().into_iter().find(|node| node.manager_status == "Leader");
    format!("{:?} {:?}", leader.map(|node| node.hostname), host.object_ids())
}

#[test]
fn certificates_of_another_swarm_and_expired_ones_are_refused() {
    let mut lab = Lab::swarm("certificates of another swarm", 1, 0);
    lab.add_host();
    let (h1, other) = (lab.host(1), lab.host(2));
    other.start();
    other.init("");
    let ca = know_root(&lab, h1);
    let (now, own) = (SystemTime::now(), subject(h1));
    let issue = |ca: &RootCa, subject: &Subject, at| ca.issue(subject, HOUR, at).unwrap();
    let forger = RootCa::generate(now).unwrap();
    let another_cluster = Subject { cluster: "another".into(), ..own.clone() };
    let (unknown, outdated) = ("does not know the root that has issued", "certificate out of date");
    let not_ours = "its certificate was not issued by this swarm's root";
    let cases = [
        (credentials(other).current().identity().clone(), unknown, not_ours),
        (issue(&forger, &own, now), unknown, not_ours),
        (issue(&ca, &another_cluster, now), "is of another swarm", "a certificate of the cluster another"),
        (issue(&ca, &own, now - 2 * HOUR), outdated, "its certificate has expired at 2"),
        (issue(&ca, &own, now + 2 * HOUR), outdated, "its certificate is valid only from 2"),
    ];
    let before = state(h1);
    for (identity, reason, logged) in cases {
        let shown = careless(&identity, ca.certificate());
        let refused = run_on(other, channel_with(shown, h1)).expect_err(reason);
        let error = format!("{refused}: {}", refused.source().unwrap());
        assert!(error.contains("does not let this node in") && error.contains(reason), "{error}");
        wait("the manager's log to contain the reason", TIMEOUT, || {
            let (log, from) = (h1.read_log(), other.addr().to_string());
            let named = log.lines().any(|line| line.contains(&from) && line.contains(logged));
            if named { Ok(()) } else { Err(format!("{logged:?} is not there")) }
        });
    }
    assert!(!h1.has_exited());
    assert_eq!(state(h1), before);
    h1.create_network("afterwards", "10.0.9.0/24");
}

#[test]
fn raft_messages_of_non_members_are_refused() {
    let mut lab = Lab::swarm("raft messages of non-members", 2, 0);
    lab.add_host();
    let (h1, h2, outside) = (lab.host(1), lab.host(2), lab.host(3));
    let ca = know_root(&lab, h1);
    h1.create_network("before", "10.0.8.0/24");
    let before = state(h1);
    let good = |subject: &Subject| {
        let identity = ca.issue(subject, HOUR, SystemTime::now()).unwrap();
        Credentials::new(identity, ca.certificate().clone()).unwrap()
    };
    let second = subject(h2);
    // This certificate is signed with the right key, but the managers do not know its node.
    let unknown = good(&Subject { node: NodeId::from_random(7), ..subject(h1) });
    let member = good(&second);
    let demoted = good(&Subject { role: Role::Worker, ..second });
    run_on(outside, async {
        let ids = [raft_id(&channel(&unknown, h1)).await, raft_id(&channel(&unknown, h2)).await];
        for (to, id) in [h1, h2].into_iter().zip(ids) {
            let stranger = channel(&unknown, to);
            assert_raft_refused(&stranger, id, 7, "does not belong to this group of managers").await;
            // The sender claims to be a member that is at another address.
            assert_raft_refused(&stranger, id, ids[0], "does not run on node").await;
            assert_raft_refused(&channel(&member, to), id, ids[0], "does not run on node").await;
            assert_raft_refused(&channel(&demoted, to), id, ids[1], "a worker may not call").await;
            let propose = RaftClient::new(stranger).propose(ProposeRequest::default()).await;
            let error = refused("Propose", propose, Code::PermissionDenied);
            assert!(error.contains("is not part of this swarm"), "{error}");
        }
    });
    assert!(!h1.has_exited() && !h2.has_exited());
    assert_eq!(state(h1), before);
    h2.create_network("afterwards", "10.0.9.0/24");
}
