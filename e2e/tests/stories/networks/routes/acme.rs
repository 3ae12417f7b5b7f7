//! Certificates from a real ACME server, pebble. It runs on the last host, and validates each name at that host.

mod lifecycle;
mod private_ca;

use e2e::{Background, Host, Lab, TIMEOUT, wait};
use serde_json::json;

use super::{curl, wait_output, wait_proxies};

pub struct Ca<'a> {
    lab: &'a Lab,
    host: &'a Host,
    _dns: Background,
}

impl<'a> Ca<'a> {
    pub fn new(lab: &'a Lab) -> Self {
        let host = lab.hosts().last().unwrap();
        let address = host.addr().to_string();
        lab.host(1).sh(&format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pebble -addext subjectAltName=IP:{address} \
               -addext basicConstraints=CA:FALSE -keyout pebble.key -out pebble.pem
             swarmctl swarm update --acme-directory https://{address}:14000/dir --acme-directory-ca pebble.pem"
        )).ok();
        let dns = ["-defaultIPv4", &address, "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01="];
        Self { lab, host, _dns: host.start_program("pebble-challtestsrv", &dns) }
    }

    /// Each start makes a new root, and forgets all accounts.
    pub fn start(&self, lifetime_seconds: u32) -> Background {
        let folder = self.lab.folder();
        let config = json!({ "pebble": {
            "listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80, "tlsPort": 443,
            "certificate": folder.join("pebble.pem"), "privateKey": folder.join("pebble.key"),
            "certificateValidityPeriod": lifetime_seconds,
        }});
        std::fs::write(folder.join("pebble.json"), config.to_string()).unwrap();
        let pebble =
            "PEBBLE_VA_NOSLEEP=1 exec pebble -config pebble.json -dnsserver 127.0.0.1:8053 >pebble.out";
        let process = self.host.start_program("sh", &["-c", &format!("cd {}; {pebble}", folder.display())]);
        wait_output("BEGIN", || {
            self.host.sh("curl -sk --noproxy '*' https://127.0.0.1:15000/roots/0 | tee root.pem")
        });
        process
    }

    fn logged(&self, text: &str) -> usize {
        self.host.sh("cat pebble.out").ok().matches(text).count()
    }
}

fn serial(lab: &Lab, entry: &Host) -> Result<String, String> {
    let output = curl(lab, entry, "-w %{certs} https://shop.example.com");
    output.stdout.lines().find(|line| line.starts_with("Serial Number")).map(Into::into).ok_or(output.stderr)
}

#[test]
fn a_certificate_is_issued_and_renewed_once_the_ca_is_up() {
    let lab = Lab::swarm("acme", 1, 1);
    let (h1, ca) = (lab.host(1), Ca::new(&lab));
    h1.sh("swarmctl service create -d --name shop --route shop.example.com:80 $IMG 2>&1")
        .prints("--acme-email");
    h1.sh("swarmctl swarm update --acme-email ops").fails("--acme-email");
    h1.sh("swarmctl swarm update --acme-email ops@example.com").ok();
    wait_output("cannot reach the CA", || h1.sh("swarmctl route ls"));

    let _pebble = ca.start(12);
    let first = wait("a certificate", TIMEOUT, || serial(&lab, h1));
    let wrong_dns = json!({ "host": "lost.example.com.", "addresses": ["192.168.77.1"] });
    ca.host.sh(&format!("curl -s --noproxy '*' -d '{wrong_dns}' http://127.0.0.1:8055/add-a")).ok();
    h1.sh("swarmctl service update -d --route-add lost.example.com:80 shop").ok();
    wait_output("connection refused; next attempt at", || h1.sh("swarmctl route ls"));
    wait("the renewal", TIMEOUT, || (serial(&lab, h1)? != first).then_some(()).ok_or(first.clone()));
}

#[test]
fn the_next_leader_finishes_the_same_order() {
    let lab = Lab::swarm("acme without the leader", 3, 1);
    let (h1, ca) = (lab.host(1), Ca::new(&lab));
    let _pebble = ca.start(3600);
    h1.sh("swarmctl service create -d --name shop --route shop.example.com:80 $IMG").ok();
    h1.wait_running("shop", 1);
    wait_proxies(ca.host, 1);
    let leader = h1.nodes().into_iter().find(|node| node.manager_status == "Leader").unwrap();
    let leader = lab.host_named(&leader.hostname);

    // The order waits until this entry node has confirmed the challenge.
    ca.host.freeze();
    h1.sh("swarmctl swarm update --acme-email ops@example.com").ok();
    wait("the order", TIMEOUT, || (ca.logged("POST /authZ") > 0).then_some(()).ok_or("none"));
    leader.kill();
    ca.host.resume();
    let issued = wait("a certificate", TIMEOUT, || serial(&lab, ca.host));
    leader.start();
    for entry in lab.hosts() {
        assert_eq!(wait("the certificate", TIMEOUT, || serial(&lab, entry)), issued);
    }
    assert_eq!([ca.logged("Added order"), ca.logged("Issued certificate")], [1, 1]);
}
