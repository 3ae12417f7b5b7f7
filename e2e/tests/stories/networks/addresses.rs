//! Subnets, addresses and tunnels that the user chooses.

use std::net::IpAddr;

use e2e::{Host, Lab, TIMEOUT, TaskProcess, TaskRow, wait};
use serde_json::json;

use super::tasks::{create_replicas, replace_tasks, tunnel, wait_ping};

/// Returns the IPv4 and IPv6 addresses of a task.
fn addresses(manager: &Host, task: &TaskRow) -> Vec<IpAddr> {
    let shown = manager.inspect("task", &task.id);
    let attachments = shown["NetworksAttachments"].as_array().unwrap().clone();
    let all = attachments.iter().flat_map(|attachment| attachment["Addresses"].as_array().unwrap().clone());
    all.map(|address| address.as_str().unwrap().split('/').next().unwrap().parse().unwrap()).collect()
}

fn create_network(manager: &Host, arguments: &str) {
    manager.sh(&format!("swarmctl network create --driver overlay {arguments}")).ok();
}

fn usage(manager: &Host, network: &str, subnet: &str) -> (u64, u64) {
    let shown = &manager.inspect("network", network)["Status"]["IPAM"]["Subnets"][subnet];
    let number =
        |member: &str| shown[member].as_u64().unwrap_or_else(|| panic!("no {member} of {subnet}: {shown}"));
    (number("IPsInUse"), number("DynamicIPsAvailable"))
}

fn mtu(task: TaskProcess) -> String {
    let link = task.net("ip", &["-o", "link", "show", "eth0"]).ok();
    link.split("mtu ").nth(1).unwrap().split(' ').next().unwrap().to_owned()
}

pub fn tasks_on_two_hosts_reach_each_other_by_ipv4_and_ipv6(lab: &Lab) {
    let h1 = lab.host(1);
    create_network(h1, "--ipv6 dual-net");
    let tasks = create_replicas(lab, "dual-web", 2, "--network dual-net");
    let shown = h1.inspect("network", "dual-net");
    let subnet = shown["IPAM"]["Config"][1]["Subnet"].as_str().unwrap().to_owned();
    assert!(subnet.starts_with("fd") && subnet.ends_with("/64"), "{shown:#}");
    assert_eq!(shown["EnableIPv6"], true);

    for (from, to) in [(&tasks[0], &tasks[1]), (&tasks[1], &tasks[0])] {
        let from = lab.enter(from);
        let to = addresses(h1, to);
        assert!(matches!(to[..], [IpAddr::V4(_), IpAddr::V6(_)]), "{to:?}");
        to.iter().for_each(|address| wait_ping(from, address));
    }

    // In use are the network, broadcast, gateway and service addresses, and those of two tasks.
    let v4 = shown["IPAM"]["Config"][0]["Subnet"].as_str().unwrap();
    assert_eq!(usage(h1, "dual-net", v4), (6, 250));
    assert_eq!(usage(h1, "dual-net", &subnet).0, 5);
}

#[test]
fn a_swarm_runs_over_ipv6_alone() {
    let lab = Lab::new("a swarm over ipv6", 3);
    for (number, host) in (11..).zip(lab.hosts()) {
        // The hosts drop IPv4 packets from each other, but not from the registry.
        host.sh(&format!(
            "ip address add fd77::{number}/64 dev eth0 nodad
             nft add table inet only6
             nft add chain inet only6 in '{{ type filter hook input priority 0; policy accept; }}'
             nft add rule inet only6 in iifname eth0 ip saddr 192.168.77.10-192.168.77.99 drop"
        ))
        .ok();
        host.launch();
    }
    lab.hosts().iter().for_each(Host::wait_ready);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    let output = h1.sh("swarmctl swarm init --advertise-addr fd77::11").ok();
    let join = output
        .lines()
        .map(str::trim)
        .find(|line| line.starts_with("swarmctl swarm join"))
        .unwrap()
        .to_owned();
    assert!(join.ends_with(" [fd77::11]:2377"), "{output}");
    h2.sh(&join).ok();
    h3.sh(&format!("swarmctl swarm join --token {} fd77::11", h1.token("manager"))).ok();
    h1.wait_nodes(3);
    assert_eq!(h1.sh("swarmctl info --format json").objects()[0]["Swarm"]["NodeAddr"], json!("fd77::11"));
    assert_eq!(h1.inspect("node", "h2")["Status"]["Addr"], json!("fd77::12"));
    // A command to the other manager is forwarded to the leader over IPv6 too.
    create_network(h3, "--subnet 10.0.9.0/24 --subnet fd00:9::/64 net");
    let tasks = create_replicas(&lab, "web", 3, "--network net");

    let from = lab.enter(&tasks[0]);
    for other in &tasks[1..] {
        for address in addresses(h1, other) {
            wait_ping(from, address);
        }
    }
    assert_eq!(mtu(from), "1430", "70 bytes less than the underlay");
    let device = tunnel(&lab, h2, "net");
    assert!(device.contains("local fd77::12"), "{device}");
    let peers = h1.inspect("network", "net")["Peers"].clone();
    let mut peers: Vec<&str> =
        peers.as_array().unwrap().iter().map(|peer| peer["IP"].as_str().unwrap()).collect();
    peers.sort_unstable();
    assert_eq!(peers, ["fd77::11", "fd77::12", "fd77::13"]);
}

pub fn a_network_uses_the_settings_of_its_config_only_network(lab: &Lab) {
    let h1 = lab.host(1);
    create_network(
        h1,
        "--config-only --subnet 10.0.9.0/24 --gateway 10.0.9.254 --ip-range 10.0.9.0/29 \
         --aux-address router=10.0.9.2 --opt com.docker.network.driver.mtu=1300 \
         --label tier=back base",
    );
    create_network(h1, "--config-from base --internal --attachable --scope swarm settings-net");
    // Without a virtual address, the tasks get the first addresses.
    let tasks = create_replicas(lab, "settings-web", 2, "--network settings-net --endpoint-mode dnsrr");

    let mut given: Vec<_> = tasks.iter().map(|task| task.address("10.0.9.")).collect();
    given.sort_unstable();
    // The tasks skip the reserved address, and only the rest of the range counts as available.
    assert_eq!(given.iter().map(|address| address.octets()[3]).collect::<Vec<_>>(), [1, 3]);
    assert_eq!(usage(h1, "settings-net", "10.0.9.0/24"), (6, 4));
    let task = lab.enter(&tasks[0]);
    assert_eq!(mtu(task), "1300");
    wait_ping(task, tasks[1].address("10.0.9."));
    assert!(
        task.net("ip", &["route", "show", "default"]).ok().is_empty(),
        "an internal network has no default route"
    );

    let shown = h1.inspect("network", "settings-net");
    for (pointer, expected) in [
        ("/ConfigFrom/Network", json!("base")),
        ("/ConfigOnly", json!(false)),
        ("/Internal", json!(true)),
        ("/Attachable", json!(true)),
        ("/Labels/tier", json!("back")),
        ("/IPAM/Config/0/Gateway", json!("10.0.9.254")),
        ("/IPAM/Config/0/IPRange", json!("10.0.9.0/29")),
        ("/IPAM/Config/0/AuxiliaryAddresses/router", json!("10.0.9.2")),
    ] {
        assert_eq!(shown.pointer(pointer), Some(&expected), "{pointer} of {shown:#}");
    }
    let source = h1.inspect("network", "base");
    assert_eq!((&source["ConfigOnly"], &source["Driver"]), (&json!(true), &json!("null")));
    let refused = h1.sh("swarmctl network rm base").refused();
    assert!(refused.contains("base") && refused.contains("settings-net"), "{refused}");
}

pub fn tasks_in_all_subnets_of_a_network_reach_each_other(lab: &Lab) {
    let h1 = lab.host(1);
    create_network(
        h1,
        "--subnet 10.2.10.0/30 --subnet 10.2.11.0/24 --gateway 10.2.11.9 \
         --opt com.docker.network.driver.overlay.vxlanid_list=5001 split-net",
    );
    let tasks = create_replicas(lab, "split-web", 2, "--network split-net --endpoint-mode dnsrr");

    let mut given = Vec::from_iter(tasks.iter().map(|task| task.addresses[0].to_string()));
    given.sort_unstable();
    assert_eq!(given, ["10.2.10.2", "10.2.11.1"], "the second subnet is used when the first is full");
    assert_eq!(usage(h1, "split-net", "10.2.10.0/30"), (4, 0));

    for task in &tasks {
        let from = lab.enter(task);
        given.iter().for_each(|address| wait_ping(from, address));
        for gateway in ["10.2.10.1", "10.2.11.9"] {
            wait_ping(from, gateway);
        }
    }
    assert!(tunnel(lab, lab.host_named(&tasks[0].node), "split-net").contains("vxlan id 5001"));
}

pub fn a_service_of_one_replica_gets_the_addresses_that_it_requests(lab: &Lab) {
    let h1 = lab.host(1);
    create_network(h1, "--subnet 10.2.6.0/24 --subnet fd00:9::/64 chosen-net");
    let network = "name=chosen-net,ip=10.2.6.2,ip6=fd00:9::77,alias=db";
    let create = format!("swarmctl service create -d --restart-delay 0s --network {network} --name db $IMG");
    // The service's virtual address is chosen first, and must not be the one that its task requests.
    h1.sh(&create).ok();
    let expected: Vec<IpAddr> = vec!["10.2.6.2".parse().unwrap(), "fd00:9::77".parse().unwrap()];
    let first = h1.wait_running("db", 1).remove(0);
    assert_eq!(addresses(h1, &first), expected);
    let shown = lab.enter(&first).net("ip", &["-o", "address", "show", "eth0"]).ok();
    assert!(shown.contains("10.2.6.2/24") && shown.contains("fd00:9::77/64"), "{shown}");
    let config = h1.inspect("service", "db")["Spec"]["TaskTemplate"]["Networks"][0].clone();
    assert_eq!(config["Aliases"][0], json!("db"));

    // After an update, and after a program that ends by itself, the next task has the same addresses.
    let second = replace_tasks(lab, "db", "--env-add A=1").remove(0);
    assert_eq!(addresses(h1, &second), expected);
    h1.sh(&format!("kill -KILL {}", lab.enter(&second).pid)).ok();
    let third = h1.wait_tasks("another task", TIMEOUT, "db", |tasks| {
        tasks.iter().find(|task| task.running() && task.id != second.id).cloned()
    });
    assert_eq!(addresses(h1, &third), expected);

    // Other tasks reach it there, and cannot get these addresses.
    let others = create_replicas(lab, "chosen-web", 1, "--network chosen-net");
    let task = lab.enter(&others[0]);
    expected.iter().for_each(|address| wait_ping(task, address));
    for (arguments, says) in [
        ("swarmctl service scale db=2", "10.2.6.2"),
        ("swarmctl service update --update-order start-first db", "start-first"),
        ("swarmctl service create --name x --network name=chosen-net,ip=10.2.6.2 $IMG", "db"),
        ("swarmctl service create --name x --network name=chosen-net,ip=10.2.7.2 $IMG", "10.2.7.2"),
    ] {
        let refused = h1.sh(arguments).refused();
        assert!(refused.contains(says), "{refused}");
    }
}

#[test]
fn subnets_come_from_the_swarms_pool_and_avoid_the_nodes_routes() {
    let lab = Lab::new("pools of the swarm", 2);
    lab.host(2).sh("ip route add 192.168.78.0/24 via 192.168.77.1").ok();
    lab.hosts().iter().for_each(Host::start);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.init("--default-addr-pool 192.168.76.0/22 --default-addr-pool-mask-length 24");
    h2.join(&h1.token("worker"), h1).ok();
    h1.wait_nodes(2);
    let labels = h1.inspect("node", "h2")["Description"]["Engine"]["Labels"].clone();
    let routes = labels["swarm.routes"].as_str().unwrap_or_default();
    assert!(routes.contains("192.168.78.0/24") && routes.contains("192.168.77.0/24"), "{labels}");

    for (name, expected) in [("a", "192.168.76.0/24"), ("b", "192.168.79.0/24")] {
        create_network(h1, name);
        wait(&format!("network {name} to get {expected}"), TIMEOUT, || {
            let shown = h1.inspect("network", name);
            if shown["IPAM"]["Config"][0]["Subnet"] == expected { Ok(()) } else { Err(shown) }
        });
    }

    // The pool is used up, and the tasks say so.
    create_network(h1, "c");
    h1.sh("swarmctl service create --detach --network c --name waits $IMG").ok();
    let error = h1.wait_tasks("a task that says why it waits", TIMEOUT, "waits", |tasks| {
        tasks.iter().map(|task| task.error.clone()).find(|error| !error.is_empty())
    });
    assert!(error.contains("192.168.76.0/22") && error.contains("network c"), "{error}");
}
