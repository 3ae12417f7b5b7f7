//! No part of release 0.3 serves or stores a route without the options that it does not know.

use e2e::{Host, Lab, TIMEOUT, wait};

/// The last two routes would get the requests for the page if the first one were skipped.
const CREATE: &str = "swarmctl service create -d --name vault \
    --route a.vault.test/cgi-bin:80,tls=none,allow=192.0.2.1 \
    --route a.vault.test:80,tls=none --route '*.vault.test:80,tls=none' --route open.test:80,tls=none,compress $IMG";

const PROTECTED: &str = "a.vault.test/cgi-bin/index.cgi";

pub fn earlier_managers_refuse_them(lab: &Lab) {
    let manager = lab.host(1);
    manager.sh(CREATE).fails("only the options");
    manager.sh("swarmctl swarm update --proxy-protocol-from 192.0.2.1").fails("upgrade them first");
}

/// `late` still runs the earlier daemon, and joins the upgraded swarm.
pub fn an_earlier_proxy_stays_closed(lab: &Lab, late: &Host, earlier_client: &str) {
    let manager = lab.host(1);
    manager.sh(CREATE).ok();
    manager.wait_running("vault", 1);
    wait_status(lab, manager, PROTECTED, "403");

    manager.sh(&format!("{earlier_client} service ls")).prints("vault");
    assert!(
        !manager.sh(&format!("{earlier_client} service update -d --route a.vault.test:80 vault")).succeeded()
    );

    late.join(&manager.token("worker"), manager).ok();
    wait_status(lab, late, "open.test", "200");
    for url in [PROTECTED, "a.vault.test//cgi-bin/index.cgi", "a.vault.test/%63gi-bin/index.cgi"] {
        wait_status(lab, late, url, "502");
    }

    manager.sh("swarmctl route ls").prints("does not know all options");
    manager.sh("swarmctl service update -d --route-add web.test:80,hsts web").fails("upgrade it first");
    manager.sh(&format!("swarmctl node promote {}", late.name())).fails("upgrade it first");

    // The new daemon first updates the earlier proxy, and then replaces it.
    assert!(late.terminate().success());
    std::thread::scope(|scope| {
        scope.spawn(|| wait_status(lab, late, PROTECTED, "403"));
        late.start();
    });
}

/// Fails at once if the page is served although it should not be.
fn wait_status(lab: &Lab, entry: &Host, url: &str, expected: &str) {
    let curl = "curl -s -m 25 --noproxy '*' --path-as-is -o /dev/null -w %{http_code}";

    wait(&format!("the status {expected} for {url}"), TIMEOUT, || {
        let status = lab.bridge_sh(&format!("{curl} --connect-to ::{}: http://{url}", entry.addr())).stdout;
        if status == expected {
            return Ok(());
        }
        assert_ne!(status, "200", "{} has served {url}", entry.name());
        Err(status)
    });
}
