//! Tasks and containers of several nodes meet on macvlan and plugin networks, with addresses from the swarm.

use std::collections::BTreeSet;
use std::thread;

use e2e::engine_api::clients;
use e2e::{Lab, TIMEOUT, wait};

use super::User;
use super::plugin::Plugin;

const CONFIG: &str = "network create --config-only --subnet 10.99.0.0/24 --ip-range 10.99.0.192/28";
const JOINING: &str = "CreateNetwork CreateEndpoint Join";
const LEAVING: &str = "Leave DeleteEndpoint DeleteNetwork";

#[track_caller]
fn ctl(user: &User<'_>, line: &str) -> String {
    let line = line.replace("IMAGE", &user.lab.web_image());
    user.host.ctl(&Vec::from_iter(line.split(' '))).ok()
}

#[test]
fn the_swarm_gives_the_addresses_of_macvlan_and_plugin_networks() {
    let lab = Lab::new("node-local drivers", 3);
    lab.add_second_network();
    lab.host(3).sh("ip link set eth1 down; ip link set eth1 name lan0 up").ok();
    let client = clients().pop().unwrap();
    let users = [1, 2, 3].map(|number| User { lab: &lab, host: lab.host(number), client: client.clone() });
    let [h1, h2, h3] = &users;
    users.iter().for_each(User::start_daemon);
    h1.host.init(&[]);
    for worker in [h2, h3] {
        worker.host.join(&h1.host.token("worker"), h1.host).ok();
    }
    h1.host.wait_nodes(3);

    let socket = |user: &User<'_>| user.host.folder().join("weave.sock");
    Plugin::serve(h1.host, &socket(h1), |on_manager| {
        Plugin::serve(h2.host, &socket(h2), |on_worker| {
            thread::scope(|scope| {
                scope.spawn(|| each_node_has_its_own_parent(&users));
                a_global_plugin_connects(&users, on_manager, on_worker);
            });
            tasks_keep_their_interfaces_over_a_restart(&users);
            assert_eq!(on_worker.take_changes(), "");

            h2.ok("rm --force guest");
            h1.ok("service rm m early woven");
            ctl(h1, "network rm lan mynet");
            h2.ok("network rm lan-conf");
            assert_eq!(on_worker.take_changes(), LEAVING);
            assert_eq!(on_manager.take_changes(), "AllocateNetwork FreeNetwork");
        });
    });
}

fn each_node_has_its_own_parent([h1, h2, h3]: &[User<'_>; 3]) {
    let create = "network create -d macvlan --scope swarm --config-from lan-conf --attachable lan";
    h1.fails(create, "network lan-conf not found");
    h1.fails("network create -d bridge --scope swarm wide", "the scope swarm with the driver bridge");
    h1.ok(&format!("{CONFIG} -o parent=eth1 lan-conf"));
    ctl(h2, &format!("{CONFIG} -o parent=eth1 lan-conf"));
    ctl(h1, create);

    h1.ok("service create -d --name early --network lan --constraint node.hostname==h3 --restart-condition none IMAGE");
    let error = "node h3: network lan: the node has no config-only network lan-conf: create it with";
    h1.host.wait_tasks("a rejected task", TIMEOUT, "early", |tasks| {
        tasks.iter().any(|task| task.error.contains(error)).then_some(())
    });
    h3.ok("network create --config-only --subnet 10.98.0.0/24 -o parent=lan0 lan-conf");
    h3.fails("run --network lan IMAGE", "has the subnet 10.98.0.0/24, which lan has not");
    h3.ok("network rm lan-conf");
    h3.ok(&format!("{CONFIG} -o parent=lan0 lan-conf"));

    h1.ok("network create -d overlay back");
    // Docker's client would sort the networks by their ids.
    ctl(h1, "service create -d --name m --replicas 6 --network back --network lan -p 8080:80 IMAGE");
    let tasks = h1.host.wait_running("m", 6);
    let on_lan = tasks.iter().flat_map(|task| &task.addresses).filter(|address| address.octets()[1] == 99);
    let addresses = BTreeSet::from_iter(on_lan);
    assert!(
        addresses.len() == 6 && addresses.iter().all(|address| address.octets()[3] >= 192),
        "{addresses:?}"
    );
    let task = h1.lab.enter(tasks.iter().find(|task| task.node == "h3").unwrap());
    assert!(addresses.iter().all(|address| task.reaches(address)));
    let routes = task.sh("ip route").ok();
    assert!(routes.starts_with("default via 10.99.0.1 dev eth1"), "{routes}");
    h1.page("8080");
    h3.fails("network rm lan-conf", "in use by network lan");

    h2.ok("run -d --name guest --hostname guest --network lan --ip 10.99.0.77 IMAGE");
    wait("the names of all tasks", TIMEOUT, || {
        let found = h2.docker("exec guest nslookup -type=a m.");
        if addresses.iter().all(|address| found.stdout.contains(&address.to_string())) {
            Ok(())
        } else {
            Err(found)
        }
    });
    wait("an answer of the container", TIMEOUT, || {
        let page = task.get("guest");
        if page.stdout.contains("hostname=guest") { Ok(()) } else { Err(page) }
    });
}

fn a_global_plugin_connects([h1, h2, _]: &[User<'_>; 3], on_manager: &Plugin<'_>, on_worker: &Plugin<'_>) {
    h1.fails("network create --driver weave --scope local mynet", "has the scope global");
    h1.fails("network create --driver weave -o adds=yes mynet", "vlan=7 that the plugin weave adds");
    assert_eq!(on_manager.take_changes(), "AllocateNetwork FreeNetwork");
    let id = h1.ok("network create --driver weave mynet");

    h2.ok("run -d --name thread --network mynet IMAGE");
    assert_eq!(on_worker.request_of("CreateNetwork")["NetworkID"], id);
    h2.host
        .sh(&format!("busybox ping -c 1 {}", h2.endpoint("thread", "mynet")["IPAddress"].as_str().unwrap()))
        .ok();
    h2.ok(&format!("exec thread ping -c 1 {}", h1.host.addr()));
    h2.ok("rm --force thread");
    assert_eq!(on_worker.take_changes(), format!("{JOINING} {LEAVING}"));

    h1.ok("service create -d --name woven --network mynet --constraint node.hostname==h2 --stop-grace-period 0s IMAGE");
    let task = h1.host.wait_running("woven", 1).remove(0);
    h2.host.sh(&format!("busybox ping -c 1 {}", task.addresses[0])).ok();
    assert!(h1.lab.enter(&task).reaches(h1.host.addr()), "the plugin names no gateway");
    assert_eq!(on_worker.take_changes(), JOINING);
}

fn tasks_keep_their_interfaces_over_a_restart([h1, h2, _]: &[User<'_>; 3]) {
    let on_h2 =
        |service| h1.lab.enter(h1.host.running(service).iter().find(|task| task.node == "h2").unwrap());
    let tasks = ["m", "woven"].map(on_h2);
    let interfaces = || tasks.map(|task| task.sh("ip -o link | cut -d: -f1,2; ip route").ok());
    let before = interfaces();
    h2.host.kill();
    h2.start_daemon();
    h2.ok("run --rm --network lan --entrypoint ping IMAGE -c 1 guest");
    ctl(h2, "network audit");
    assert_eq!(interfaces(), before);
    assert!(tasks[0].reaches("10.99.0.77"));
}
