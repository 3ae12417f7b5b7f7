//! Addresses that move between hosts or between tasks, with the real keepalived.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use e2e::{Lab, TIMEOUT, wait};

use super::published_ports::get_within;
use super::tasks::{SILENCE, create, wait_ping};
use super::without_managers::wait_served_by;

const FLOATING: Ipv4Addr = Ipv4Addr::new(192, 168, 77, 100);

#[test]
fn keepalived_moves_an_address_in_front_of_published_ports() {
    let mut lab = Lab::swarm("keepalived", 1, 2);
    lab.add_host();
    let [h1, h2, h3, outside] = [1, 2, 3, 4].map(|number| lab.host(number));
    h1.sh(
        "swarmctl service create -d --name web --mode global --hostname '{{.Node.Hostname}}' -p 8080:80 $IMG",
    )
    .ok();
    h1.wait_running("web", 3);

    let _running = [(h2, 150), (h3, 100)].map(|(host, priority)| {
        let config = host.folder().join("keepalived.conf");
        fs::write(&config, guide_config(priority)).unwrap();
        let pid_file = |name| format!("--{name}={}/keepalived-{name}", host.folder().display());
        let files = [format!("--use-file={}", config.display()), pid_file("pid"), pid_file("vrrp_pid")];
        host.start_program("keepalived", &["-nlP", &files[0], &files[1], &files[2]])
    });
    let request = || outside.in_netns(|| get_within(SILENCE, SocketAddr::from((FLOATING, 8080)), "/"));
    h2.wait_output("ip -br address show eth0", &FLOATING.to_string());
    wait_served_by(&["h1", "h2", "h3"], request);

    // The kernel would now choose the floating address, whose mask is narrower.
    assert!(h2.terminate().success());
    h2.start();
    h1.wait_nodes(3);
    assert_eq!(h1.inspect("node", "h2")["Status"]["Addr"], h2.addr().to_string());

    h2.power_off();
    wait_served_by(&["h1", "h3"], request);
    h1.wait_status("h2", "Down", TIMEOUT);
}

/// The guide's configuration, with the lab's address.
fn guide_config(priority: u8) -> String {
    let guide = include_str!("../../../../docs/guides/floating-addresses.md");
    let config = guide.split("```").find_map(|block| block.strip_prefix("text\n")).unwrap();
    config
        .replace("192.0.2.100/24", &format!("{FLOATING}/25"))
        .replace("priority 100", &format!("priority {priority}"))
}

#[test]
fn joining_asks_which_address_stays() {
    let lab = Lab::new("floating join", 2);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    lab.hosts().iter().for_each(e2e::Host::start);
    h1.init("");
    h2.sh(&format!("ip address add {FLOATING}/25 dev eth0")).ok();

    let join = format!("swarmctl swarm join --token {} {}", h1.token("manager"), h1.addr());
    h2.sh(&join).fails("may be a floating address");
    h2.sh(&format!("{join} --advertise-addr {}", h2.addr())).ok();
    h1.wait_nodes(2);
    assert_eq!(h1.inspect("node", "h2")["Status"]["Addr"], h2.addr().to_string());
}

#[test]
fn keepalived_moves_an_address_between_tasks() {
    let lab = Lab::swarm("floating tasks", 1, 2);
    let h1 = lab.host(1);
    h1.sh("swarmctl network create -d overlay --opt multicast --subnet 10.0.9.0/24 --aux-address vip=10.0.9.200 lan")
        .ok();
    let client = create(&lab, "client", "h1", "--network lan");
    let image = lab.keepalived_image();
    for (node, priority) in [("h2", 150), ("h3", 100)] {
        let config = format!(
            "vrrp_instance vip {{\n interface eth0\n virtual_router_id 7\n priority {priority}\n advert_int 0.3\n version 3\n \
             virtual_ipaddress {{\n 10.0.9.200/24\n }}\n}}\n"
        );
        fs::write(lab.folder().join(format!("{node}.conf")), config).unwrap();
        h1.sh(&format!(
            "swarmctl config create {node} {node}.conf
             swarmctl service create -d --name on-{node} --hostname {node} --constraint node.hostname=={node} --network lan \
                 --cap-add NET_ADMIN --config src={node},target=/keepalived.conf {image}"
        ))
        .ok();
    }

    let holder = |expected: &str| {
        wait(&format!("{expected} to hold the address"), TIMEOUT, || {
            match client.in_netns(|| get_within(SILENCE, ([10, 0, 9, 200], 80).into(), "/")) {
                Ok(page) if page.contains(&format!("hostname={expected}")) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    };
    holder("h2");
    h1.wait_running("on-h3", 1);
    wait_ping(client, "10.0.9.200");
    h1.sh("swarmctl network trace client 10.0.9.200").prints("is a floating address");

    lab.host(2).power_off();
    holder("h3");
}
