//! A company's CA and name server on the manager's host: a pebble that requires an external account and has
//! ARI, and Knot, which accepts signed updates of the zone `shop.test`.

use std::fs;

use e2e::{Background, Host, Lab};
use serde_json::json;

use crate::networks::routes::wait_output;

pub const DIRECTORY: &str = "https://127.0.0.1:14000/dir";
pub const HMAC_KEY: &str = "dGhlIGtleSBvZiB0aGUgbGFiJ3MgZXh0ZXJuYWwgYWNjb3VudCEh";
pub const TSIG_KEY: &str = "dGhlIGxhYidzIGtleSBmb3IgdXBkYXRlcw==";

/// `scripts/setup` unpacks it.
const PEBBLE: &str = "/usr/local/lib/swarmd-tests/pebble/usr/bin/pebble";

const KNOT_CONFIG: &str = "
server:
  rundir: /srv
  listen: 0.0.0.0@53
database:
  storage: /srv
key:
  - id: swarm
    algorithm: hmac-sha256
    secret: TSIG_KEY
acl:
  - id: update
    key: swarm
    action: update
zone:
  - domain: shop.test
    file: /srv/zone
    acl: update
";

pub struct PrivateCa<'a> {
    host: &'a Host,
    _servers: [Background; 2],
}

impl<'a> PrivateCa<'a> {
    /// The host needs its own folders, because Knot becomes its resolver.
    pub fn start(lab: &'a Lab) -> Self {
        let host = lab.host(1);
        let servers = [start_knot(host), start_pebble(lab, host)];
        wait_output("serial", || host.sh("knotc -c /srv/knot.conf zone-status"));
        wait_output("BEGIN", || {
            host.sh("curl -sk --noproxy '*' https://127.0.0.1:15000/roots/0 | tee root.pem")
        });
        Self { host, _servers: servers }
    }

    pub fn has_revoked(&self, serial: &str) -> bool {
        let url = format!("https://127.0.0.1:15000/cert-status-by-serial/{serial}");
        self.host.sh(&format!("curl -fsk --noproxy '*' {url}")).ok().contains("\"Revoked\"")
    }
}

fn start_knot(host: &Host) -> Background {
    let config = KNOT_CONFIG.replace("TSIG_KEY", TSIG_KEY);
    let address = host.addr();
    let zone = format!("@ 1 SOA ns ops 1 60 60 60 1\n@ 1 NS ns\nns 1 A {address}\nwww 1 A {address}\n");
    fs::write(host.srv().join("knot.conf"), config).unwrap();
    fs::write(host.srv().join("zone"), zone).unwrap();

    // lego finds the address of the zone's name server through the machine's resolver.
    fs::write(host.srv().join("resolv.conf"), format!("nameserver {address}\n")).unwrap();
    host.sh("mount --bind /srv/resolv.conf /etc/resolv.conf").ok();
    host.start_program("knotd", &["-c", "/srv/knot.conf"])
}

fn start_pebble(lab: &Lab, host: &Host) -> Background {
    host.sh(
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1 \
               -addext basicConstraints=CA:FALSE -keyout pebble.key -out pebble.pem",
    )
    .ok();
    let config = json!({ "pebble": {
        "listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80,
        "certificate": "pebble.pem", "privateKey": "pebble.key",
        "externalAccountBindingRequired": true, "externalAccountMACKeys": { "shop": HMAC_KEY },
    }});
    fs::write(lab.folder().join("pebble.json"), config.to_string()).unwrap();

    let script = format!(
        "cd {}; export PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=100
         exec {PEBBLE} -config pebble.json -dnsserver 127.0.0.1:53 >pebble.out",
        lab.folder().display()
    );
    host.start_program("sh", &["-c", &script])
}
