//! Tasks reach the outside over IPv6. The namespace of the lab's bridge is the outside.

use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use e2e::{Lab, TaskProcess, netns};

use super::tasks::{create, launch_observed, metrics, replace_tasks, wait_until};

const OUTSIDE: &str = "[2001:db8:99::1]:9000";

fn connect(task: TaskProcess, to: &str) -> Result<(), ErrorKind> {
    let stream =
        task.in_netns(|| TcpStream::connect_timeout(&to.parse().unwrap(), Duration::from_millis(900)));
    stream.map(drop).map_err(|error| error.kind())
}

#[test]
fn tasks_follow_their_host_from_ipv4_to_both_families_and_to_ipv6_alone() {
    let lab = Lab::new("ipv6 egress", 1);
    let host = lab.host(1);
    lab.bridge_sh("ip address add 2001:db8:77::1/64 dev br0 nodad; ip address add 2001:db8:99::1/128 dev lo")
        .ok();
    let server = netns::run_in(&lab.bridge_netns(), || TcpListener::bind("[::]:9000")).unwrap();
    host.sh("ip address add 2001:db8:77::11/64 dev eth0 nodad").ok();
    launch_observed(host);
    host.wait_ready();
    host.sh("swarmctl swarm init --underlay plain --advertise-addr 2001:db8:77::11").ok();
    host.create_network("net", "10.0.9.0/24");
    let web = create(&lab, "web", "h1", "--network net -p 8080:80");
    assert!(connect(web, OUTSIDE).is_err());

    host.sh("ip -6 route add default via 2001:db8:77::1").ok();
    wait_until("a running task to get IPv6", || connect(web, OUTSIDE).is_ok());
    assert_eq!(server.accept().unwrap().1.ip().to_string(), "2001:db8:77::11");
    host.sh(&format!("swarmctl network trace web {OUTSIDE}")).prints("outside the swarm");
    wait_until("the task's own published port", || connect(web, "[2001:db8:77::11]:8080").is_ok());

    metrics(host).prints("\nswarm_ipv6_egress 1");

    let limited = create(
        &lab,
        "limited",
        "h1",
        "--allow-egress 2001:db8:99::/64 --constraint engine.labels.swarm.ipv6-egress==true",
    );
    wait_until("the allowed subnet", || connect(limited, OUTSIDE).is_ok());
    assert!(connect(limited, "[2001:db8:77::1]:9000").is_err());
    lab.bridge_sh("ip route add fd73:7761:726d:1::/64 via 2001:db8:77::11").ok();
    let own = web.net("sh", &["-c", "ip -6 -j address show eth1 | jq -r '.[0].addr_info[0].local'"]).ok();
    assert!(!lab.bridge_sh(&format!("ping -c1 -W1 {own}")).succeeded());

    lab.expect_repairs();
    host.sh("ip -4 address flush dev eth0; nft flush ruleset").ok();
    wait_until("IPv4 to fail at once, each time", || {
        (0..20).all(|_| connect(web, "192.0.2.1:80") == Err(ErrorKind::ConnectionRefused))
    });
    let web = lab.enter(&replace_tasks(&lab, "web", "--force")[0]);
    wait_until("a new task to have IPv6", || connect(web, OUTSIDE).is_ok());

    host.sh("swarmctl service rm web limited").ok();
    wait_until("the gateway to go", || !host.sh("nft list tables").ok().contains("swarmd_gateway"));
}
