//! Replacing the certificates that need no ACME: the ones from secrets, and the ones from the internal CA.

use std::fs;
use std::time::{Duration, SystemTime};

use e2e::{Lab, Output};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
};

use super::{curl, wait_output};

const DAY: Duration = Duration::from_secs(24 * 3600);

const STACK: &str = r#"
services:
  web:
    image: ${IMG}
    deploy: { replicas: 0 }
    x-swarmd:
      routes: ["${NAME}:80,tls=secret:pem", "wiki.internal:80"]
secrets:
  pem:
    file: ${FILE}.pem
"#;

#[test]
fn a_site_stays_trusted_while_its_certificate_is_replaced() {
    let lab = Lab::swarm("own certificates", 1, 0);
    fs::write(lab.folder().join("compose.yaml"), STACK).unwrap();
    write_certificates(&lab);

    a_rollback_keeps_the_valid_certificate(&lab);
    an_unusable_version_is_refused(&lab);
    a_missing_chain_is_reported(&lab);
    the_internal_ca_rotates_in_two_steps(&lab);
    a_stack_renews_only_its_own_names(&lab);
}

fn authority(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn write_certificates(lab: &Lab) {
    let new_key = || KeyPair::generate().unwrap();
    let write = |name: &str, pem: String| fs::write(lab.folder().join(format!("{name}.pem")), pem).unwrap();

    let root = CertifiedIssuer::self_signed(authority("Root"), new_key()).unwrap();
    let intermediate = CertifiedIssuer::signed_by(authority("Intermediate"), new_key(), &root).unwrap();
    let chain = intermediate.pem();
    let leaf = |host: &str, edit: fn(&mut CertificateParams)| {
        let key = new_key();
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        edit(&mut params);
        key.serialize_pem() + &params.signed_by(&key, &intermediate).unwrap().pem()
    };

    write("root", root.pem());
    write("good", leaf("shop.test", |_| {}) + &chain);
    write("expired", leaf("shop.test", |it| it.not_after = (SystemTime::now() - DAY).into()) + &chain);
    write("early", leaf("shop.test", |it| it.not_before = (SystemTime::now() + DAY).into()) + &chain);
    let for_clients =
        leaf("shop.test", |it| it.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth));
    write("client", for_clients + &chain);
    write("alone", leaf("shop.test", |_| {}));
    write("wrong-key", new_key().serialize_pem() + &chain);
    write("store", leaf("store.test", |_| {}));
    write("store-next", leaf("store.test", |_| {}));
}

fn deploy(lab: &Lab, name: &str, file: &str) -> Output {
    lab.host(1).sh(&format!("NAME={name} FILE={file} swarmctl stack deploy -c compose.yaml shop"))
}

#[track_caller]
fn assert_warns(output: &Output, warning: &str) {
    assert!(output.succeeded() && output.stderr.contains(warning), "expected {warning:?}: {output}");
}

/// The stack has no task, so the proxy itself answers a client that trusts the certificate.
fn wait_trusted(lab: &Lab, name: &str) {
    wait_output("no ready task", || curl(lab, lab.host(1), &format!("https://{name}")));
}

fn a_rollback_keeps_the_valid_certificate(lab: &Lab) {
    let h1 = lab.host(1);
    assert_warns(&deploy(lab, "shop.test", "expired"), "expired at");
    deploy(lab, "shop.test", "good").ok();
    wait_trusted(lab, "shop.test");

    assert_warns(&h1.sh("swarmctl stack rollback shop"), "expired at");
    wait_output("expired at", || h1.sh("swarmctl route ls; swarmctl status"));
    wait_trusted(lab, "shop.test");
    deploy(lab, "shop.test", "good").ok();
}

fn an_unusable_version_is_refused(lab: &Lab) {
    let h1 = lab.host(1);
    for (file, reason) in [
        ("expired", "expired at"),
        ("early", "not valid before"),
        ("client", "not for servers"),
        ("alone", "lacks the intermediate certificate"),
        ("wrong-key", "belongs to the private key"),
        ("store", "not among the certificate's alternative names"),
    ] {
        h1.sh(&format!("swarmctl secret update shop_pem {file}.pem")).fails(reason);
        deploy(lab, "shop.test", file).fails(reason);
    }
    wait_trusted(lab, "shop.test");
    h1.sh("swarmctl route renew shop.test").fails("secret update shop_pem");
}

/// The deploy changes the name and the certificate together.
fn a_missing_chain_is_reported(lab: &Lab) {
    let h1 = lab.host(1);
    let warning = "the chain lacks the certificate of \"Intermediate\"";

    assert_warns(&deploy(lab, "store.test", "store"), warning);
    assert_warns(&h1.sh("swarmctl secret update shop_pem store-next.pem"), warning);
    wait_output(warning, || h1.sh("swarmctl route ls; swarmctl status"));

    assert_warns(&h1.sh("swarmctl swarm update --default-certificate secret:shop_pem"), warning);
    h1.sh("swarmctl swarm update --default-certificate none").ok();
}

fn the_internal_ca_rotates_in_two_steps(lab: &Lab) {
    let h1 = lab.host(1);
    h1.sh("swarmctl route revoke wiki.internal").fails("route ca --prepare");
    h1.sh("swarmctl route ca --rotate").fails("route ca --prepare");

    let former = h1.sh("swarmctl route ca | tee root.pem").ok();
    let both = h1.sh("swarmctl route ca --prepare").ok();
    assert_eq!(h1.sh("swarmctl route ca --prepare").ok(), both);
    wait_trusted(lab, "wiki.internal");

    let next = h1.sh("swarmctl route ca --rotate >root.pem; cat root.pem").ok();
    assert_eq!(both, format!("{former}\n{next}"));
    wait_trusted(lab, "wiki.internal");
}

fn a_stack_renews_only_its_own_names(lab: &Lab) {
    let h1 = lab.host(1);
    let as_operator_of = |stack: &str, command: &str| {
        let token = h1.sh(&format!("swarmctl token create --role operator --stack {stack}")).ok();
        h1.sh(&format!("SWARMCTL_HOST=https://{} SWARMCTL_TOKEN={token} swarmctl route {command}", h1.addr()))
    };

    as_operator_of("shop", "renew wiki.internal 2>&1").prints("wiki.internal: renewed");
    as_operator_of("shop", "renew --all").fails("stack shop");
    as_operator_of("blog", "renew Wiki.Internal.").fails("stack blog");
}
