//! Rotation of the root certificate while the swarm is in use.

use std::fs;
use std::time::SystemTime;

use e2e::{Host, Lab, TIMEOUT, wait};
use identity::{CertificateDir, RootCa};

use crate::grpc;
use crate::services::start_service;

/// Another manager may have begun the rotation, so this one's own copy of the store may not show it yet.
fn root(host: &Host) -> String {
    host.sh("swarmctl swarm ca --consistency=linearizable").ok()
}

/// Waits until the hosts trust only `root` and have certificates that it has signed.
fn wait_root(hosts: &[&Host], root: &str) {
    for host in hosts {
        wait(&format!("{} to trust the new root", host.name()), TIMEOUT, || {
            let (identity, trusted) = grpc::identity(host);
            let sound = trusted.verify(identity.certificate(), SystemTime::now());
            if trusted.pem().trim() == root && sound.is_ok() {
                Ok(())
            } else {
                Err(format!("{sound:?} {}", trusted.pem()))
            }
        });
    }
}

fn leader<'a>(lab: &'a Lab, manager: &Host) -> &'a Host {
    wait("a leader", TIMEOUT, || {
        let nodes = manager.nodes();
        let leader = nodes.iter().find(|node| node.manager_status == "Leader");
        leader.map(|node| lab.host_named(&node.hostname)).ok_or_else(|| format!("{nodes:#?}"))
    })
}

#[test]
fn a_root_rotation_survives_the_leader_and_waits_for_nodes_that_are_down() {
    let mut lab = Lab::swarm("a root rotation", 3, 1);
    lab.add_host();
    let [h1, h2, h3, h4, h5] = [1, 2, 3, 4, 5].map(|number| lab.host(number));
    h1.create_network("net", "10.0.9.0/24");
    let tasks = start_service(&lab, "web", 3, "--replicas 3 --network net $IMG");
    let pids: Vec<_> = tasks.iter().map(|task| lab.enter(task).pid).collect();
    let (first, old_token) = (root(h1), h1.token("worker"));
    assert!(first.starts_with("-----BEGIN CERTIFICATE-----"), "{first}");

    // The rotation waits for the node that is down; new nodes can join meanwhile.
    h4.kill();
    h2.sh("swarmctl swarm ca --rotate --detach").ok();
    let second = root(h3);
    assert_ne!(first, second);
    h5.start();
    h5.join(&old_token, h1).ok();
    // The story must go on before h4 is marked as down, because its task would then be replaced.
    h1.wait_status("h5", "Ready", TIMEOUT);
    assert_eq!(h1.token("worker"), old_token);

    // A root that the user provides replaces the one of the pending rotation, and the rotation survives the
    // leader.
    let given = RootCa::generate(SystemTime::now()).unwrap();
    let [cert, key] =
        ["cert", "key"].map(|name| lab.folder().join(format!("{name}.pem")).display().to_string());
    fs::write(&cert, given.certificate().pem()).unwrap();
    fs::write(&key, given.key().expose_pem()).unwrap();
    h3.sh(&format!("swarmctl swarm ca --rotate --ca-cert {cert} --ca-key {key} --detach")).ok();
    let third = root(h1);
    assert_eq!(third, given.certificate().pem().trim());
    let lost = leader(&lab, h1);
    lost.kill();
    let manager = if lost.name() == "h1" { h2 } else { h1 };
    leader(&lab, manager);
    assert_eq!(root(manager), third);
    lost.start();
    h4.start();
    wait_root(&[h1, h2, h3, h4, h5], &third);
    manager.wait_nodes(5);
    assert!(pids.iter().all(|pid| e2e::resident_kib(*pid).is_some()), "a task was touched");

    // The old tokens are refused, and the new ones work.
    h5.sh("swarmctl swarm leave").ok();
    let refused = h5.join(&old_token, h1).refused();
    assert!(refused.contains("does not match fingerprint"), "{refused}");
    h5.join(&h1.token("worker"), h1).ok();
    h1.create_network("afterwards", "10.0.10.0/24");
}

#[test]
fn a_root_rotation_shows_its_progress_and_refuses_invalid_roots() {
    let lab = Lab::swarm("progress of a root rotation", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let first = root(h1);
    let output = h1.sh("swarmctl swarm ca --rotate --cert-expiry 720h");
    assert!(output.stderr.contains("rotated CA certificates: 2/2 nodes"), "{output}");
    let second = output.ok();
    assert!(second != first && second == root(h1));
    wait_root(&[h1, h2], &second);
    for host in [h1, h2] {
        let certificate = CertificateDir::new(&host.data_root()).certificate().unwrap().unwrap();
        // A certificate is valid from an hour before it was issued.
        assert_eq!(certificate.validity().lifetime().as_secs(), 721 * 3600, "{}", host.name());
    }

    let file = |name: &str, text: &str| {
        let path = lab.folder().join(name).display().to_string();
        fs::write(&path, text).unwrap();
        path
    };
    let [one, other] = [(); 2].map(|()| RootCa::generate(SystemTime::now()).unwrap());
    let cert = file("cert.pem", one.certificate().pem());
    let rotate =
        |cert: &str, key: &str| h1.sh(&format!("swarmctl swarm ca --rotate --ca-cert {cert} --ca-key {key}"));
    let key = file("other-key.pem", other.key().expose_pem());
    assert!(rotate(&cert, &key).refused().contains("does not belong to the CA's private key"));
    let rubbish = file("rubbish.pem", "rubbish");
    assert!(rotate(&cert, &rubbish).refused().contains("not a P-256 private key"));
    assert!(rotate(&rubbish, &key).refused().contains("root certificate is missing"));
    let empty = file("empty.pem", "");
    assert!(rotate(&empty, &empty).refused().contains("the file is empty"));
    let missing = rotate("/no/such/file", &key).refused();
    assert!(missing.contains("cannot read /no/such/file"), "{missing}");
    assert_eq!(root(h1), second, "nothing has changed");
}

#[test]
fn a_snapshot_saved_during_a_root_rotation_can_be_restored_after_it() {
    let lab = Lab::swarm("a snapshot of a root rotation", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h2.kill();
    h1.sh("swarmctl swarm ca --rotate --detach").ok();
    let next = root(h1);
    let file = lab.folder().join("snapshot").display().to_string();
    h1.sh(&format!("swarmctl swarm snapshot save --no-encryption {file}")).ok();
    h2.start();
    wait_root(&[h1, h2], &next);

    // h2 trusts only the new root, so the restored manager must show a certificate of that root.
    h1.sh("swarmctl swarm leave --force").ok();
    h1.sh(&format!("swarmctl swarm snapshot restore --advertise-addr {} {file}", h1.addr())).ok();
    h1.wait_status("h2", "Ready", TIMEOUT);
    assert_eq!(h1.nodes().len(), 2, "the restored manager has taken the place of the lost one");
    wait_root(&[h1, h2], &next);
    h1.create_network("afterwards", "10.0.9.0/24");
}
