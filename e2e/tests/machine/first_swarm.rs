//! *Your first swarm*, from bare servers to the upgrade.

use e2e::machine::Guest;
use e2e::manual::split_around;

use crate::site::Site;
use crate::{FIRST_SWARM, INSTALL, VERSION, built, upgrade};

#[test]
#[ignore = "run by `make machine`"]
fn the_tutorial_works_as_printed() {
    let [_, client, _] = split_around(INSTALL, "Install the client");
    let [tutorial, good_upgrade, clean_up] = split_around(FIRST_SWARM, "Upgrade swarmd");
    let site = Site::boot("machine first swarm");
    site.follow(client);
    site.follow(tutorial);

    reinstall_as(&site, site.node(2), "tar");
    site.node(3).upload(&built("dependencies.rpm"));
    site.node(3).sh("rpm --install dependencies.rpm").ok();
    reinstall_as(&site, site.node(3), "rpm");
    add_route_and_spread_tasks(&site);

    upgrade::without_interruption(&site, &site.nodes, || {
        upgrade::a_broken_release_stops_at_the_first_node(&site, &site.nodes);
        site.follow(good_upgrade);
    });
    for node in &site.nodes {
        assert_ne!(upgrade::running_version(node), VERSION, "{}", node.name());
    }
    assert_eq!(site.node(1).sh("dpkg --verify swarmd").ok(), "");
    site.node(3).sh("rpm --verify swarmd").ok();

    site.follow(clean_up);
}

/// Replaces the .deb by another format. The node keeps its data, and so its place in the swarm.
fn reinstall_as(site: &Site, node: &Guest, format: &str) {
    let files = format!("swarmd-{VERSION}/{{install.sh,SHA256SUMS*,minisign.pub,*-amd64.{format}*}}");
    site.laptop(&format!("scp {files} root@{}:", node.address())).ok();

    node.sh(&format!("dpkg --remove swarmd; ./install.sh --format {format}")).ok();
    node.wait("all managers", "test $(swarmctl node ls | grep -cE 'Ready .*(Leader|Reachable)') = 3");
}

fn add_route_and_spread_tasks(site: &Site) {
    site.laptop("swarmctl service update --force --replicas 3 --replicas-max-per-node 1 --route-add web.internal:80 web").ok();
    for node in &site.nodes {
        node.wait("one container", "test $(pgrep --count containerd-shim) = 1");
    }
}
