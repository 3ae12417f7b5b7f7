//! The main use case: a swarm of three machines, an overlay network, and replicas that reach each other.

use std::collections::BTreeSet;

use e2e::{Host, Lab, TIMEOUT, TaskRow, wait};

use super::tasks::{create_replicas, scale, wait_ping};

const NETWORK: &str = "my-multi-host-network";
const PREFIX: &str = "10.0.9.";

fn nodes_of(tasks: &[TaskRow]) -> BTreeSet<&str> {
    tasks.iter().map(|task| task.node.as_str()).collect()
}

/// Waits until the state of the host is the same as `before`.
fn wait_no_trace(host: &Host, before: &BTreeSet<String>) {
    wait(&format!("{} to have no trace", host.name()), TIMEOUT, || {
        let now = host.kernel_state();
        let (more, less): (Vec<_>, Vec<_>) =
            (now.difference(before).collect(), before.difference(&now).collect());
        if now == *before { Ok(()) } else { Err(format!("left over: {more:#?}, missing: {less:#?}")) }
    });
}

fn form_swarm_as_in_the_readme() -> Lab {
    let lab = Lab::new("the commands of the readme", 3);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    let h1 = lab.host(1);

    let output = h1.sh("swarmctl swarm init --advertise-addr 192.168.77.11").ok();
    let join =
        output.lines().map(str::trim).find(|line| line.starts_with("swarmctl swarm join --token SWMTKN-1-"));
    let join = join.unwrap_or_else(|| panic!("init prints no join command: {output}"));
    assert!(join.ends_with(" 192.168.77.11:2377"), "{output}");
    for host in [lab.host(2), lab.host(3)] {
        host.sh(join).ok();
    }
    h1.wait_nodes(3);
    assert_eq!(h1.node("h1").manager_status, "Leader");
    assert_eq!(h1.node("h2").manager_status, "");
    lab
}

#[test]
fn replicas_reach_each_other_on_a_network_that_exists_only_where_they_run() {
    let lab = form_swarm_as_in_the_readme();
    let h1 = lab.host(1);
    let before = Vec::from_iter(lab.hosts().iter().map(|host| (host, host.kernel_state())));
    let wait_no_trace_anywhere = || before.iter().for_each(|(host, state)| wait_no_trace(host, state));

    let network = h1.create_network(NETWORK, "10.0.9.0/24");
    assert!(network.len() == 25 && network.chars().all(|c| c.is_ascii_alphanumeric()), "no id: {network:?}");
    wait_no_trace_anywhere();

    let two = create_two_replicas(&lab);
    let (idle, state) = before.iter().find(|(host, _)| !nodes_of(&two).contains(host.name())).unwrap();
    wait_no_trace(idle, state);
    assert_eq!(idle.files_containing(&network), [""; 0], "{} knows of the network", idle.name());

    let three = scale(&lab, "my-web", 3);
    assert_eq!(nodes_of(&three).len(), 3, "{three:#?}");
    for task in &three {
        let from = lab.enter(task);
        three.iter().for_each(|to| wait_ping(from, to.address(PREFIX)));
    }

    scale(&lab, "my-web", 0);
    wait_no_trace_anywhere();
    h1.sh(&format!("swarmctl service rm my-web; swarmctl network rm {NETWORK}")).ok();
    wait_no_trace_anywhere();
}

/// Checks that the replicas reach each other as soon as `service create` returns.
fn create_two_replicas(lab: &Lab) -> Vec<TaskRow> {
    let h1 = lab.host(1);
    h1.sh(&format!("swarmctl service create --replicas 2 --network {NETWORK} --name my-web $IMG")).ok();

    let tasks = h1.running("my-web");
    assert_eq!(tasks.len(), 2, "{tasks:#?}");
    assert_eq!(nodes_of(&tasks).len(), 2, "two tasks, two nodes: {tasks:#?}");

    let [one, two] = [&tasks[0], &tasks[1]];
    assert_ne!(one.address(PREFIX), two.address(PREFIX));
    assert!(lab.enter(one).reaches(two.address(PREFIX)));
    assert!(lab.enter(two).reaches(one.address(PREFIX)));
    let page = lab.enter(one).get(two.address(PREFIX)).ok();
    assert!(
        page.contains("version=1") && page.contains(&format!("client={}", one.address(PREFIX))),
        "{page}"
    );
    tasks
}

pub fn addresses_of_removed_tasks_are_reused(lab: &Lab) {
    // The subnet has room for one task.
    lab.host(1).create_network("small", "10.2.1.0/30");
    let first = create_replicas(lab, "small-web", 1, "--network small --endpoint-mode dnsrr").remove(0);

    scale(lab, "small-web", 0);
    let second = scale(lab, "small-web", 1).remove(0);
    assert_ne!(second.id, first.id);
    assert_eq!(second.addresses, first.addresses);
}

pub fn tasks_reach_the_outside_except_on_an_internal_network(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("open", "10.2.2.0/24");
    h1.sh("swarmctl network create --driver overlay --subnet 10.2.3.0/24 --internal closed").ok();

    let open = lab.enter(&create_replicas(lab, "open-web", 1, "--network open")[0]);
    open.get("192.168.77.1:5000").ok();

    let closed = create_replicas(lab, "closed-web", 2, "--network closed");
    for task in &closed {
        assert!(!lab.enter(task).reaches("192.168.77.1"), "{} reaches the outside", task.name);
    }
    wait_ping(lab.enter(&closed[0]), closed[1].address("10.2.3."));
    assert!(!open.reaches(closed[0].address("10.2.3.")), "networks reach each other");
}

pub fn network_inspect_has_dockers_format(lab: &Lab) {
    let h1 = lab.host(1);
    let id = h1.create_network("inspected-net", "10.2.5.0/24");
    let tasks = create_replicas(lab, "inspected", 2, "--network inspected-net");

    let shown = h1.inspect("network", &id[..10]);
    for (pointer, value) in [
        ("/Name", serde_json::json!("inspected-net")),
        ("/Id", serde_json::json!(id)),
        ("/Scope", serde_json::json!("swarm")),
        ("/Driver", serde_json::json!("overlay")),
        ("/IPAM/Config/0/Subnet", serde_json::json!("10.2.5.0/24")),
        ("/IPAM/Config/0/Gateway", serde_json::json!("10.2.5.1")),
        ("/Internal", serde_json::json!(false)),
        ("/Attachable", serde_json::json!(false)),
    ] {
        assert_eq!(shown.pointer(pointer), Some(&value), "{pointer} of {shown:#}");
    }
    assert!(
        shown["Created"].is_string() && shown["Options"].is_object() && shown["Labels"].is_object(),
        "{shown:#}"
    );

    let peers: BTreeSet<_> =
        shown["Peers"].as_array().unwrap().iter().map(|peer| peer["IP"].as_str().unwrap()).collect();
    assert_eq!(peers, BTreeSet::from(["192.168.77.11", "192.168.77.12"]));
    let containers = shown["Containers"].as_object().unwrap();
    assert!(!containers.is_empty(), "{shown:#}");
    for container in containers.values() {
        assert!(container["EndpointID"].is_string() && container["MacAddress"].is_string(), "{container:#}");
        let address = container["IPv4Address"].as_str().unwrap();
        let known = tasks.iter().any(|task| address == format!("{}/24", task.address("10.2.5.")));
        assert!(known, "{address} is of no task: {tasks:#?}");
    }
}
