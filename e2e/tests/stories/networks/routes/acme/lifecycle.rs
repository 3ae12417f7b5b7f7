//! The life of certificates from a company's CA: an external account, DNS challenges, renewal and revocation.

use std::{env, fs};

use e2e::{Host, Lab, Output, TIMEOUT, wait};

use super::private_ca::{DIRECTORY, HMAC_KEY, PrivateCa, TSIG_KEY};
use crate::networks::routes::wait_output;

/// Runs the real lego, and keeps its account, so that the story can revoke without the swarm.
const RECORDING_LEGO: &str = r#"#!/bin/sh -e
echo "$@" >>/srv/arguments
PATH=${PATH#*:} lego "$@"
[ ! -e certificates/_.shop.test.crt ] || cp -rLT . /srv/lego
"#;

#[test]
fn a_wildcard_is_ordered_over_dns_and_can_be_renewed_and_revoked() {
    let lab = Lab::with_own_folders("acme over dns", 1);
    let h1 = lab.host(1);
    let ca = PrivateCa::start(&lab);
    fs::write(h1.srv().join("script"), RECORDING_LEGO).unwrap();
    h1.sh("install -D /srv/script /srv/bin/lego").ok();
    launch_with_recording_lego(h1);
    lab.form(1, "");

    h1.sh(&format!("swarmctl swarm update --acme-directory {DIRECTORY} --acme-directory-ca pebble.pem")).ok();
    h1.sh("swarmctl swarm update --acme-email ops@shop.test
           swarmctl service create -d --name shop --replicas 0 --route www.shop.test:80,tls=acme \
             --route shop.test:80,tls=acme-dns --route '*.shop.test:80,tls=acme-dns' $IMG 2>&1")
        .prints("--acme-dns-add");

    the_ca_asks_for_an_external_account(h1);
    a_corrected_secret_is_tried_at_once(h1);
    the_settings_guard_their_secrets(h1);
    a_revocation_by_the_ca_is_noticed(h1);
    a_revocation_includes_the_predecessors(h1, &ca);
    a_failed_order_does_not_hold_up_a_revocation(h1, &ca);

    // A registration that was not saved leaves an unused account with the CA.
    let accounts = if env::var_os("SWARMD_REPEAT_STEPS").is_some() { "2" } else { "1" };
    assert_eq!(h1.sh("grep -c 'accounts in memory' pebble.out").ok(), accounts);
    // Only the name server may have had a key on disk.
    fs::remove_file(h1.srv().join("knot.conf")).unwrap();
    for key in [HMAC_KEY, TSIG_KEY] {
        assert_eq!(h1.files_containing(key), [""; 0]);
        assert!(!h1.sh("cat /srv/arguments").ok().contains(key));
    }

    drop(ca);
    h1.sh("swarmctl route revoke www.shop.test").fails("not revoked yet: cannot reach the CA");
}

fn launch_with_recording_lego(h1: &Host) {
    h1.launch_with_env(&[("PATH", &format!("/srv/bin:{}", env::var("PATH").unwrap()))]);
}

#[derive(Default)]
struct Served {
    serial: String,
    public_key: String,
}

/// Waits until `name` has a trusted certificate with another key than `former`.
fn successor(host: &Host, name: &str, former: &Served) -> Served {
    let script = format!(
        "openssl s_client -connect 127.0.0.1:443 -servername {name} -verify_hostname {name} \
           -CAfile root.pem -verify_return_error </dev/null >served.pem
         openssl x509 -in served.pem -noout -serial -pubkey"
    );
    wait(&format!("a new certificate for {name}"), TIMEOUT, || {
        let output = host.sh(&script);
        match output.stdout.trim_start_matches("serial=").split_once('\n') {
            Some((serial, key)) if key != former.public_key => {
                Ok(Served { serial: serial.into(), public_key: key.into() })
            }
            _ => Err(format!("{output}\n{}", host.sh("swarmctl route ls"))),
        }
    })
}

fn served(host: &Host, name: &str) -> Served {
    successor(host, name, &Served::default())
}

fn the_ca_asks_for_an_external_account(h1: &Host) {
    wait_output("--acme-eab", || h1.sh("swarmctl route ls"));

    let bind = "swarmctl swarm update --acme-eab kid=shop,secret=hmac";
    h1.sh(bind).fails("\"hmac\" was not found");
    h1.sh(&format!("echo {HMAC_KEY} | swarmctl secret create hmac -; {bind}")).ok();
    served(h1, "www.shop.test");
}

fn write_credentials(h1: &Host, verb: &str, key: &str) -> Output {
    h1.sh(&format!(
        "printf 'RFC2136_%s\\r\\n' NAMESERVER=127.0.0.1 POLLING_INTERVAL=1 TSIG_ALGORITHM=hmac-sha256. \
           TSIG_KEY=swarm TSIG_SECRET={key} | swarmctl secret {verb} dns -"
    ))
}

fn a_corrected_secret_is_tried_at_once(h1: &Host) {
    write_credentials(h1, "create", "d3Jvbmcga2V5").ok();
    for (provider, reason) in [("rfc", "lacks the DNS provider"), ("rfc2136", "bad authentication")] {
        let setting = format!("provider={provider},secret=dns,zone=shop.test,resolver=127.0.0.1:53");
        h1.sh(&format!("swarmctl swarm update --acme-dns-add {setting}; swarmctl info")).prints(&setting);
        wait_output(reason, || h1.sh("swarmctl route ls"));
    }

    write_credentials(h1, "update", TSIG_KEY).ok();
    served(h1, "shop.test");
    served(h1, "any.shop.test");
}

fn the_settings_guard_their_secrets(h1: &Host) {
    h1.sh("docker swarm update --task-history-limit 3").ok();
    h1.sh("swarmctl secret rm dns").fails("in use for ordering certificates");
    h1.sh("swarmctl secret prune --force").ok();
    h1.sh("echo token | swarmctl secret update dns -").fails("line 1 is not NAME=value");
    h1.sh("echo 'not a key' | swarmctl secret update hmac -").fails("Base64");

    h1.sh(&format!(
        "export SWARMCTL_TOKEN=$(swarmctl token create --role operator) SWARMCTL_HOST=https://{}
         echo TOKEN=mine | swarmctl secret update dns -",
        h1.addr()
    ))
    .fails("role admin");
}

fn a_revocation_by_the_ca_is_noticed(h1: &Host) {
    let revoked = served(h1, "any.shop.test");
    h1.sh(&format!(
        "LEGO_CA_CERTIFICATES=pebble.pem lego --path /srv/lego --server {DIRECTORY} --email swarm --eab \
           --domains '*.shop.test' revoke"
    ))
    .ok();

    // pebble asks for a pause of six hours, but a new leader asks at once.
    h1.terminate();
    launch_with_recording_lego(h1);
    h1.wait_ready();
    successor(h1, "any.shop.test", &revoked);
}

fn a_revocation_includes_the_predecessors(h1: &Host, ca: &PrivateCa<'_>) {
    let first = served(h1, "www.shop.test");
    h1.sh("swarmctl route renew https://WWW.shop.test 2>&1").prints("www.shop.test: renewed");
    let second = successor(h1, "www.shop.test", &first);
    assert!(!ca.has_revoked(&first.serial));

    let wildcard = served(h1, "any.shop.test");
    let without_route = served(h1, "shop.test");
    h1.sh("swarmctl service update -d --route-rm shop.test shop; swarmctl route revoke --all").ok();
    for leaked in [&first, &second, &wildcard, &without_route] {
        assert!(ca.has_revoked(&leaked.serial));
    }
    assert!(!ca.has_revoked(&successor(h1, "www.shop.test", &second).serial));
}

fn a_failed_order_does_not_hold_up_a_revocation(h1: &Host, ca: &PrivateCa<'_>) {
    let leaked = served(h1, "any.shop.test");
    h1.sh("swarmctl swarm update --acme-dns-add provider=rfc,secret=dns,zone=shop.test,resolver=127.0.0.1")
        .ok();

    h1.sh("swarmctl route revoke '*.shop.test'").fails("revoked, but has no successor yet");
    assert!(ca.has_revoked(&leaked.serial));
    wait_output("revoked", || h1.sh("swarmctl route ls --format '{{.State}}'"));
}
