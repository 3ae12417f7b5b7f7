//! A swarm of the last release, which trusts no key yet, comes to trust only its maker's releases.

use e2e::manual::split_around;

use crate::site::Site;
use crate::{FIRST_SWARM, INSTALL, VERSION, built, upgrade};

#[test]
#[ignore = "run by `make machine`"]
fn the_earlier_release_is_upgraded_to_a_signed_one_and_refuses_forgeries() {
    let [_, client, _] = split_around(INSTALL, "Install the client");
    let [_, next_upgrade, _] = split_around(FIRST_SWARM, "Upgrade swarmd");
    let site = Site::boot("machine signatures");
    site.follow(client);
    form_earlier_swarm(&site);

    upgrade::without_interruption(&site, &site.nodes, || {
        // Only the client can refuse this, with the key that it was installed with.
        forgeries_are_refused(&site);
        site.laptop(&format!("swarmctl swarm upgrade --yes swarmd-{VERSION}")).prints("is complete");
        site.laptop("swarmctl swarm release-key ls | grep -F $(tail -n 1 swarmd-*-dev/minisign.pub)").ok();

        site.laptop("rm ~/.local/share/swarmd/release-key").ok();
        forgeries_are_refused(&site);
        assert!(site.nodes.iter().all(|node| upgrade::running_version(node) == VERSION));

        site.follow(next_upgrade);
        site.laptop(&format!("swarmctl swarm upgrade --yes swarmd-{VERSION}")).fails("to downgrade");
    });
}

fn form_earlier_swarm(site: &Site) {
    for node in &site.nodes {
        node.upload(&built("earlier.deb"));
        node.sh("apt-get install --yes ./earlier.deb").ok();
    }

    let manager = site.node(1);
    let address = manager.address();
    let token = manager
        .sh(&format!(
            "swarmctl swarm init --advertise-addr {address} >&2; swarmctl swarm join-token -q worker"
        ))
        .ok();
    for worker in &site.nodes[1..] {
        worker.sh(&format!("swarmctl swarm join --token {token} {address}")).ok();
    }

    let image = site.lab.web_image();
    manager
        .sh(&format!(
            "swarmctl service create --name web --mode global -p 8080:80 --route web.internal:80 {image}"
        ))
        .ok();
    site.laptop(&format!(
        "swarmctl context create node1 --host ssh://root@{address}; swarmctl context use node1"
    ))
    .ok();
}

fn forgeries_are_refused(site: &Site) {
    let upgrade = "swarmctl swarm upgrade --yes changed";
    let change = format!("rm -rf changed; cp -r swarmd-{VERSION} changed; truncate --size +1 changed/*.deb");
    site.laptop(&format!("{change}; (cd changed; sha256sum *.deb >SHA256SUMS); {upgrade}"))
        .fails("does not match its signature");
    site.laptop("swarmctl swarm upgrade --yes foreign").fails("which is not trusted");
}
