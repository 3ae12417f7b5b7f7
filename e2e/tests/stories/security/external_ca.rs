//! A swarm whose certificates are signed by an external CA.

#[path = "../../../../lib/identity/tests/suite/signer.rs"]
mod signer;

use std::fs;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use e2e::{Host, Lab, TIMEOUT, netns, wait};
use identity::{RootCa, RootCertificate};
use proto::model::Role;
use signer::{Conduct, Signer};

use crate::grpc;

/// The address is in the network between the hosts.
const ADDRESS: &str = "192.168.77.1:8888";
const URL: &str = "https://192.168.77.1:8888/api/v1/cfssl/sign";
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// An external CA that runs until it is dropped.
struct External {
    conduct: mpsc::Sender<Conduct>,
    running: Option<JoinHandle<usize>>,
}

impl External {
    fn start(lab: &Lab, ca: &RootCa, clients: &[&RootCertificate]) -> Self {
        let (ca, namespace) = (ca.clone(), lab.bridge_netns());
        let clients: Vec<RootCertificate> = clients.iter().copied().cloned().collect();
        let (conduct, orders) = mpsc::channel::<Conduct>();
        let (ready, begun) = mpsc::channel();
        let running = std::thread::spawn(move || {
            netns::enter(&namespace);
            // The runtime's threads inherit the namespace from this thread.
            let mut runtime = tokio::runtime::Builder::new_multi_thread();
            let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
            let clients: Vec<&RootCertificate> = clients.iter().collect();
            let signer = runtime.block_on(Signer::start(&ca, &clients, ADDRESS));
            ready.send(()).unwrap();
            while let Ok(order) = orders.recv() {
                signer.conduct(order);
            }
            signer.requests().len()
        });
        begun.recv().unwrap();
        Self { conduct, running: Some(running) }
    }

    fn conduct(&self, conduct: Conduct) {
        self.conduct.send(conduct).unwrap();
    }

    /// Stops the CA and returns how many requests it got.
    fn stop(mut self) -> usize {
        drop(std::mem::replace(&mut self.conduct, mpsc::channel().0));
        self.running.take().unwrap().join().unwrap()
    }
}

/// Creates a root whose key is unknown to the swarm; returns it with the path of its certificate.
fn own_root(lab: &Lab) -> (RootCa, String) {
    let ca = RootCa::generate(SystemTime::now()).unwrap();
    let file = lab.folder().join("ca.pem").display().to_string();
    fs::write(&file, ca.certificate().pem()).unwrap();
    (ca, file)
}

fn root(host: &Host) -> String {
    host.sh("swarmctl swarm ca --consistency=linearizable").ok()
}

fn wait_role(host: &Host, role: Role) {
    wait(&format!("{} to be a {role:?}", host.name()), TIMEOUT, || {
        let (identity, _) = grpc::identity(host);
        let found = identity.subject().role;
        if found == role { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

#[test]
fn an_external_ca_signs_joins_role_changes_and_root_rotations() {
    let mut lab = Lab::swarm("an external ca", 2, 0);
    lab.add_host();
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    h3.start();
    let first = RootCertificate::from_pem(&format!("{}\n", root(h1))).unwrap();
    let (ca, file) = own_root(&lab);
    let signer = format!("protocol=cfssl,url={URL}");
    let rotate = format!("swarmctl swarm ca --rotate --ca-cert {file} --external-ca {signer}");

    // No CA is listening, so the rotation is refused.
    let refused = h1.sh(&rotate).refused();
    assert!(refused.contains(&format!("external CA {URL}: cannot connect")), "{refused}");
    assert_eq!(root(h2), first.pem().trim());
    let external = External::start(&lab, &ca, &[&first, ca.certificate()]);
    let output = h2.sh(&rotate);
    assert_eq!(output.ok(), ca.certificate().pem().trim());
    let requests = external.stop();
    assert!(requests >= 3, "one for each node and one for the check: {requests}");

    // While the CA is down, joins are refused with that reason, and leave nothing behind.
    let token = h1.token("worker");
    let refused = h3.join(&token, h1).refused();
    assert!(refused.contains(&format!("external CA {URL}: cannot connect")), "{refused}");
    assert_eq!(h1.nodes().len(), 2);
    h1.create_network("meanwhile", "10.0.9.0/24");
    let external = External::start(&lab, &ca, &[ca.certificate()]);
    external.conduct(Conduct::Role(Role::Manager));
    wait("another request to the CA", TIMEOUT, || {
        let refused = h3.join(&token, h1).refused();
        let is_wrong = refused.contains("\"swarm-worker\" was asked for");
        if is_wrong { Ok(()) } else { Err(refused) }
    });
    assert_eq!(h1.nodes().len(), 2);
    external.conduct(Conduct::Honest);
    h3.join(&token, h2).ok();
    h1.wait_nodes(3);

    // A restarted manager still works without the root's key, and so does a change of role.
    h1.kill();
    h1.start();
    h1.wait_nodes(3);
    h1.sh("swarmctl node promote h3").ok();
    wait_role(h3, Role::Manager);
    h1.sh("swarmctl node demote h3").ok();
    wait_role(h3, Role::Worker);
    let refused = h1.sh("swarmctl swarm update --external-ca-rm").refused();
    assert!(refused.contains("managers do not have the key of the root"), "{refused}");

    // The swarm returns to a root of its own, which the external CA cross-signs.
    let output = h1.sh("swarmctl swarm ca --rotate");
    let own = output.ok();
    assert_ne!(own, ca.certificate().pem().trim());
    external.stop();
    h3.sh("swarmctl swarm leave").ok();
    h3.join(&h2.token("manager"), h2).ok();
    wait_role(h3, Role::Manager);
}

/// Asserts that the external CA has signed the host's certificate, and that the host trusts only its root.
fn assert_signed(host: &Host, ca: &RootCa) {
    let (identity, trusted) = grpc::identity(host);
    assert_eq!(trusted, *ca.certificate(), "{}", host.name());
    trusted.verify(identity.certificate(), SystemTime::now()).unwrap();
}

/// Returns the warnings of `info` about the host's certificate.
fn certificate_warnings(host: &Host) -> Vec<String> {
    let warnings = host.sh("swarmctl info --format json").objects().remove(0)["Warnings"].clone();
    let warnings: Vec<String> = serde_json::from_value(warnings).unwrap();
    warnings.into_iter().filter(|warning| warning.contains("certificate")).collect()
}

#[test]
fn a_new_swarm_can_use_an_external_ca() {
    let lab = Lab::new("a new swarm with an external ca", 3);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    let (ca, file) = own_root(&lab);
    let signer = format!("protocol=cfssl,url={URL},cacert={file}");
    let init = |host: &Host| {
        let advertise = host.addr().to_string();
        host.sh(&format!("swarmctl swarm init --advertise-addr {advertise} --external-ca {signer}"))
    };

    // This CA requires client certificates, and cannot know the root of a swarm that has just been created.
    let strict = External::start(&lab, &ca, &[ca.certificate()]);
    let begun = init(h3);
    assert_eq!(begun.code, 1, "{begun}");
    for words in ["the swarm has begun", "does not know the root", "swarm ca --rotate --ca-cert"] {
        assert!(begun.stderr.contains(words), "{words}: {begun}");
    }
    strict.stop();
    h3.sh("swarmctl swarm leave --force").ok();

    let open = External::start(&lab, &ca, &[]);
    let invitation = init(h1).ok();
    assert_signed(h1, &ca);
    open.stop();
    let strict = External::start(&lab, &ca, &[ca.certificate()]);
    let token = invitation.split_whitespace().find(|word| word.starts_with("SWMTKN-1-")).unwrap();
    h2.join(token, h1).ok();
    h3.join(&h1.token("manager"), h1).ok();
    h1.wait_nodes(3);
    assert_signed(h2, &ca);
    assert_signed(h3, &ca);
    assert!(strict.stop() >= 2);
}

#[test]
fn managers_renew_expired_certificates_at_the_external_ca() {
    let lab = Lab::new("expired certificates and an external ca", 2);
    let (h1, h2) = (lab.host(1), lab.host(2));
    lab.hosts().iter().for_each(Host::start);
    let (ca, file) = own_root(&lab);
    let external = External::start(&lab, &ca, &[]);
    h1.init(&format!("--external-ca protocol=cfssl,url={URL},cacert={file}"));
    h2.join(&h1.token("manager"), h1).ok();
    wait_role(h2, Role::Manager);
    h1.create_network("before", "10.0.9.0/24");
    lab.hosts().iter().for_each(Host::kill);

    external.conduct(Conduct::After(YEAR));
    lab.hosts().iter().for_each(|host| host.launch_with_clock("+365d"));
    lab.hosts().iter().for_each(Host::wait_ready);
    for name in ["h1", "h2"] {
        h1.wait_status(name, "Ready", TIMEOUT);
    }
    h2.create_network("afterwards", "10.0.10.0/24");
    for host in lab.hosts() {
        let (identity, trusted) = grpc::identity(host);
        trusted.verify(identity.certificate(), SystemTime::now() + YEAR).unwrap();
    }
    external.stop();
}

#[test]
fn a_certificate_that_cannot_be_renewed_causes_a_warning() {
    let lab = Lab::swarm("a certificate that cannot be renewed", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let first = RootCertificate::from_pem(&format!("{}\n", root(h1))).unwrap();
    let (ca, file) = own_root(&lab);
    let signer = format!("protocol=cfssl,url={URL}");
    let external = External::start(&lab, &ca, &[&first, ca.certificate()]);
    h1.sh(&format!("swarmctl swarm ca --rotate --ca-cert {file} --external-ca {signer}")).ok();
    external.stop();
    assert_eq!(certificate_warnings(h2), [""; 0]);

    // Another role needs another certificate, which no CA can sign now.
    h1.sh("swarmctl node promote h2").ok();
    let warning = wait("a warning", TIMEOUT, || certificate_warnings(h2).pop().ok_or("none"));
    let reason = format!("external CA {URL}: cannot connect");
    assert!(warning.contains("is valid until 2") && warning.contains(&reason), "{warning}");
    assert_eq!(certificate_warnings(h1), [""; 0]);
    let external = External::start(&lab, &ca, &[ca.certificate()]);
    wait_role(h2, Role::Manager);
    wait("the warning to go", TIMEOUT, || certificate_warnings(h2).pop().map_or(Ok(()), Err));
    external.stop();
}

#[test]
fn invalid_external_cas_are_refused_without_any_change() {
    let lab = Lab::new("invalid external cas", 1);
    let h1 = lab.host(1);
    h1.start();
    let init = |signer: &str| {
        let advertise = h1.addr().to_string();
        h1.sh(&format!("swarmctl swarm init --advertise-addr {advertise} --external-ca {signer}")).refused()
    };
    assert!(init("protocol=acme,url=https://ca").contains("\"acme\" is unknown"));
    assert!(init("protocol=cfssl,url=https://ca").contains("cacert=<file> must name the root"));
    assert!(init("protocol=cfssl,url=https://ca,cacert=/no/such/file").contains("cannot read /no/such/file"));
    assert!(h1.sh("swarmctl swarm ca").refused().contains("not a swarm manager"));

    h1.init("");
    let update = |signer: &str| h1.sh(&format!("swarmctl swarm update --external-ca {signer}")).refused();
    let refused = update("protocol=cfssl,url=http://ca/sign");
    assert!(refused.contains("\"http://ca/sign\": only https is allowed"), "{refused}");
    let rubbish = lab.folder().join("rubbish.pem").display().to_string();
    fs::write(&rubbish, "rubbish").unwrap();
    let refused = update(&format!("protocol=cfssl,url=https://ca/sign,cacert={rubbish}"));
    assert!(refused.contains("neither the swarm's root nor the next one"), "{refused}");
    let refused = h1.sh(&format!("swarmctl swarm ca --rotate --ca-cert {rubbish}")).refused();
    assert!(refused.contains("--ca-key"), "{refused}");
}
