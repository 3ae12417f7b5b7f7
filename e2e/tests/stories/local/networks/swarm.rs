//! Tasks and containers of several nodes meet on macvlan and plugin networks, with addresses from the swarm.

use std::collections::BTreeSet;
use std::thread;

use e2e::{Lab, TIMEOUT, wait};

use super::User;
use super::plugin::Plugin;

const CONFIG: &str = "network create --config-only --subnet 10.99.0.0/24 --ip-range 10.99.0.192/28";
const JOINING: &str = "CreateNetwork CreateEndpoint Join";
const LEAVING: &str = "Leave DeleteEndpoint DeleteNetwork";

#[test]
fn the_swarm_gives_the_addresses_of_macvlan_and_plugin_networks() {
    let lab = Lab::new("node-local drivers", 3);
    lab.add_second_network();
    lab.host(3).sh("ip link set eth1 down; ip link set eth1 name lan0 up").ok();
    let users = [1, 2, 3].map(|number| User { lab: &lab, host: lab.host(number) });
    let [h1, h2, h3] = &users;
    users.iter().for_each(User::start_daemon);
    h1.host.init("");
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

            h2.sh("docker rm --force guest").ok();
            h1.sh("docker service rm m early woven").ok();
            h1.sh("swarmctl network rm lan mynet").ok();
            h2.sh("docker network rm lan-conf").ok();
            assert_eq!(on_worker.take_changes(), LEAVING);
            assert_eq!(on_manager.take_changes(), "AllocateNetwork FreeNetwork");
        });
    });
}

fn each_node_has_its_own_parent([h1, h2, h3]: &[User<'_>; 3]) {
    let create = "network create -d macvlan --scope swarm --config-from lan-conf --attachable lan";
    h1.sh(&format!("docker {create}")).fails("network lan-conf not found");
    h1.sh("docker network create -d host --scope swarm wide").fails("the scope swarm with the driver host");
    h1.sh(&format!("docker {CONFIG} -o parent=eth1 lan-conf")).ok();
    h2.sh(&format!("swarmctl {CONFIG} -o parent=eth1 lan-conf")).ok();
    h1.sh(&format!("swarmctl {create}")).ok();

    h1.sh("docker service create -d --name early --network lan --constraint node.hostname==h3 \
        --restart-condition none $IMG")
        .ok();
    let error = "node h3: network lan: the node has no config-only network lan-conf: create it with";
    h1.host.wait_tasks("a rejected task", TIMEOUT, "early", |tasks| {
        tasks.iter().any(|task| task.error.contains(error)).then_some(())
    });
    h3.sh("docker network create --config-only --subnet 10.98.0.0/24 -o parent=lan0 lan-conf").ok();
    h3.sh("docker run --network lan $IMG").fails("has the subnet 10.98.0.0/24, which lan has not");
    h3.sh("docker network rm lan-conf").ok();
    h3.sh(&format!("docker {CONFIG} -o parent=lan0 lan-conf")).ok();

    h1.sh("docker network create -d overlay back").ok();
    // Docker's client would sort the networks by their ids.
    h1.sh("swarmctl service create -d --name m --replicas 3 --network back --network lan \
        -p 8080:80 $IMG")
        .ok();
    let tasks = h1.host.wait_running("m", 3);
    let on_lan = tasks.iter().flat_map(|task| &task.addresses).filter(|address| address.octets()[1] == 99);
    let addresses = BTreeSet::from_iter(on_lan);
    assert!(
        addresses.len() == 3 && addresses.iter().all(|address| address.octets()[3] >= 192),
        "{addresses:?}"
    );
    let task = h1.lab.enter(tasks.iter().find(|task| task.node == "h3").unwrap());
    assert!(addresses.iter().all(|address| task.reaches(address)));
    let routes = task.sh("ip route").ok();
    assert!(routes.starts_with("default via 10.99.0.1 dev eth1"), "{routes}");
    h1.page("8080");
    h3.sh("docker network rm lan-conf").fails("in use by network lan");

    h2.sh("docker run -d --name guest --hostname guest --network lan --ip 10.99.0.77 $IMG").ok();
    wait("the names of all tasks", TIMEOUT, || {
        let found = h2.sh("docker exec guest nslookup -type=a m.");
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
    h1.sh("docker network create --driver weave --scope local mynet").fails("has the scope global");
    h1.sh("docker network create --driver weave -o adds=yes mynet")
        .fails("vlan=7 that the plugin weave adds");
    assert_eq!(on_manager.take_changes(), "AllocateNetwork FreeNetwork");
    let id = h1.sh("docker network create --driver weave mynet").ok();

    h2.sh("docker run -d --name thread --network mynet $IMG").ok();
    assert_eq!(on_worker.request_of("CreateNetwork")["NetworkID"], id);
    h2.host
        .sh(&format!("busybox ping -c 1 {}", h2.endpoint("thread", "mynet")["IPAddress"].as_str().unwrap()))
        .ok();
    h2.sh(&format!("docker exec thread ping -c 1 {}", h1.host.addr())).ok();
    h2.sh("docker rm --force thread").ok();
    assert_eq!(on_worker.take_changes(), format!("{JOINING} {LEAVING}"));

    h1.sh("docker service create -d --name woven --network mynet --constraint node.hostname==h2 \
        --stop-grace-period 0s $IMG")
        .ok();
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
    h2.sh("docker run --rm --network lan --entrypoint ping $IMG -c 1 guest").ok();
    h2.sh("swarmctl network audit").ok();
    assert_eq!(interfaces(), before);
    assert!(tasks[0].reaches("10.99.0.77"));
}
