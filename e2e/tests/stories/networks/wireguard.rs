//! The WireGuard underlay. The ignored stories need a kernel that has it, and run in a guest.

use std::time::Instant;

use e2e::{Host, Lab, Nat, TIMEOUT, TaskProcess, wait};

use super::overlay_check::wait_verdict;
use super::tasks::{addresses, create, launch_observed, metrics, wait_until};
use crate::data::peers::{create_db, move_db};

/// A guest can be too slow for the default heartbeat.
pub const SLOW: &str = "--dispatcher-heartbeat 15s";

#[test]
fn in_a_guest() {
    e2e::guest::run_ignored("wireguard::");
}

#[track_caller]
fn wait_paths(lab: &Lab, expected: &[&str]) {
    wait(&format!("the paths {expected:?}"), TIMEOUT, || {
        let paths = lab.host(1).sh("swarmctl node ls --format '{{.Paths}}'").ok();
        if paths.lines().eq(expected.iter().copied()) { Ok(()) } else { Err(paths) }
    });
}

/// Waits until the interface has this MTU, and a packet of that size is answered.
#[track_caller]
pub fn wait_reaches(from: TaskProcess, to: TaskProcess, mtu: u32) {
    let script = format!(
        "ip link show eth0 | grep 'mtu {mtu} ' && ping -nc1 -W1 -Mdo -s{} {}",
        mtu - 28,
        addresses(to)[0]
    );
    wait("a full packet to pass", TIMEOUT, || {
        let output = from.net("sh", &["-c", &script]);
        output.succeeded().then_some(()).ok_or(output)
    });
}

/// Gives the host a firewall that drops the matching packets.
pub fn block(host: &Host, packets: &str) {
    host.sh(&format!(
        "nft 'table inet wall {{ chain input {{ type filter hook input priority 0; {packets} drop; }}; }}'"
    ))
    .ok();
}

fn has_wireguard(host: &Host) -> bool {
    host.sh("ip link").ok().contains("swarm_wg") || host.sh("nft list tables").ok().contains("wireguard")
}

pub fn show(host: &Host, what: &str) -> String {
    host.sh(&format!("wg show swarm_wg {what}")).ok()
}

#[test]
fn a_swarm_gets_the_underlay_or_is_told_that_a_kernel_lacks_it() {
    let lab = Lab::new("wireguard kernel", 1);
    let host = lab.host(1);
    host.start();
    host.sh("swarmctl swarm init --underlay tinc").fails("wireguard");
    if host.sh("ip link add probe type wireguard && ip link delete probe").succeeded() {
        host.init("--underlay WireGuard");
        return wait_paths(&lab, &["direct"]);
    }
    host.sh("swarmctl swarm init --underlay WireGuard").fails("this machine's kernel lacks WireGuard");
    host.init("");
    host.sh(r#"api() { curl -sS --unix-socket "${DOCKER_HOST#unix://}" "$@"; }
               api --json '{"Labels": {"swarmd.underlay": "wireguard"}}' \
                   "localhost/swarm/update?version=$(api localhost/swarm | jq .Version.Index)""#)
        .prints("its kernel lacks WireGuard");
    host.sh("swarmctl swarm update --underlay wireguard")
        .fails("node h1 cannot use the WireGuard underlay: its kernel lacks");
}

#[test]
#[ignore = "needs WireGuard"]
fn machines_in_two_homes_join_a_manager_in_a_cloud() {
    let lab = Lab::new("wireguard homes", 4);
    let [cloud, desk, cellar, away] = [1, 2, 3, 4].map(|number| lab.host(number));
    lab.move_home(&[desk, cellar], 101, Nat::Cone);
    let other_home = lab.move_home(&[away], 102, Nat::Symmetric);
    away.sh("ip link set eth0 mtu 1460").ok();
    lab.hosts().iter().for_each(launch_observed);
    lab.form(1, &format!("--underlay wireguard {SLOW}"));
    wait_until("a tunnel to the manager alone", || show(desk, "peers") == show(cloud, "public-key"));
    wait_verdict(cloud, "h4", |verdict| verdict.reached == ["h1"]);
    cloud.create_network("net", "10.0.9.0/24");
    let [one, two] =
        [("one", "h2"), ("two", "h3")].map(|(name, node)| create(&lab, name, node, "--network net"));
    let far = create(&lab, "far", "h4", "--network net -p 8080:80");

    wait_paths(&lab, &["direct", "h4 via h1", "h4 via h1", "h2 via h1, h3 via h1"]);
    wait_reaches(one, two, 1330);
    wait_reaches(one, far, 1330);
    metrics(away).prints(r#"swarm_wireguard_peers{path="relayed"} 2"#);
    assert!(show(desk, "endpoints").contains("192.168.1.13:2377"));
    cloud.sh("swarmctl network trace one far:80").prints("to h4 via h1, from behind NAT at 192.168.77.101");
    for entry in [cloud, desk] {
        wait_until("the mesh", || entry.sh("curl -fm5 127.0.0.1:8080").succeeded());
    }

    other_home.reconnect(103, Nat::Symmetric);
    let changed = Instant::now();
    wait_reaches(one, far, 1330);
    eprintln!("back {:.1?} after a change of address", changed.elapsed());

    other_home.reconnect(104, Nat::Cone);
    wait_paths(&lab, &["direct"; 4]);
    wait_reaches(two, far, 1330);

    // Under emulation, a relay may win against the direct tunnel, so only the data is checked.
    create_db(cloud, "h2");
    move_db(cloud, "h4");

    // A laptop gets another lease. Its neighbour must find it in the LAN again.
    cellar
        .sh("ip address flush dev eth0 scope global; ip address add 192.168.1.50/24 dev eth0
               ip route replace default via 192.168.1.1")
        .ok();
    let changed = Instant::now();
    wait_reaches(one, two, 1330);
    wait_reaches(far, two, 1330);
    eprintln!("back {:.1?} after a change of its own address", changed.elapsed());
    wait_until("the new LAN address", || show(desk, "endpoints").contains("192.168.1.50:2377"));

    // The package's removal runs this.
    cellar.terminate();
    cellar.launch_with_more(&["shutdown"]);
    assert!(cellar.wait_exit().success() && !has_wireguard(cellar));

    // Only a ping through the tunnel can tell a stopped daemon from a dead machine.
    away.kill();
    cloud.wait_status("h4", "Disconnected", TIMEOUT);
    wait_reaches(one, far, 1330);
    away.sh("ip link set eth0 down").ok();
    let died = Instant::now();
    cloud.wait_status("h4", "Down", TIMEOUT);
    eprintln!("down {:.1?} after the machine died", died.elapsed());
}

#[test]
#[ignore = "needs WireGuard"]
fn a_running_swarm_switches_over_and_back() {
    let lab = Lab::swarm_with("wireguard switch", 1, 2, SLOW);
    let [manager, left, right] = [1, 2, 3].map(|number| lab.host(number));
    manager.sh("swarmctl network create --driver overlay --opt encrypted net").ok();
    let [one, two] =
        [("one", "h2"), ("two", "h3")].map(|(name, node)| create(&lab, name, node, "--network net"));
    let other_program = manager.bind_udp(("0.0.0.0", 2377));
    manager.sh("swarmctl swarm update --underlay wireguard").ok();
    let switched = Instant::now();
    wait_reaches(one, two, 1336);
    eprintln!("switched within {:.1?}", switched.elapsed());
    wait_until("the port to be named", || {
        manager.sh("swarmctl node ls").ok().contains("UDP port 2377 is in use")
    });
    drop(other_program);
    wait_paths(&lab, &["direct"; 3]);
    wait_until("the manager to have no tunnel", || show(manager, "peers").is_empty());
    wait_verdict(manager, "h2", |verdict| verdict.reached == ["h1"]);
    wait_until("the tunnel of the check to go", || show(manager, "peers").is_empty());

    let key = show(left, "private-key");
    left.kill();
    left.start();
    lab.expect_repairs();
    // The manager forwards while a firewall separates the two.
    block(left, &format!("ip saddr {}", right.addr()));
    wait_paths(&lab, &["direct", "h3 via h1", "h2 via h1"]);
    wait_reaches(one, two, 1336);
    assert_eq!(show(left, "private-key"), key);

    left.sh("nft flush ruleset; ip link delete swarm_wg").ok();
    wait_paths(&lab, &["direct"; 3]);
    wait_reaches(one, two, 1336);
    left.sh("nft list table inet swarmd_wireguard").prints("udp dport 4789 drop");

    manager.sh("swarmctl swarm update --underlay plain").ok();
    wait_reaches(one, two, 1416);
    for host in lab.hosts() {
        wait_until("WireGuard to go", || !has_wireguard(host));
    }
}

#[test]
#[ignore = "needs WireGuard"]
fn a_node_drops_a_dead_machine_without_a_manager() {
    let lab = Lab::swarm_with("wireguard without managers", 1, 1, &format!("--underlay wireguard {SLOW}"));
    lab.host(1).create_network("net", "10.0.9.0/24");
    super::without_managers::lose_the_managers_machine(&lab);
}
